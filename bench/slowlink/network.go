// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"margay.dev/bench/internal/tun"
	"margay.dev/internal/netem"
)

// routes sends locally created packets ("iif lo") to the device, before the local table can deliver
// them. That table delivers the packets that the device returns.
const routes = `link set lo up
link set slow0 mtu 1500 txqueuelen 16384 up
rule add pref 2 lookup local
rule del pref 0
rule add pref 1 iif lo lookup 100
route add 127.0.0.0/8 dev slow0 src 127.0.0.1 table 100
`

// divertLoopback routes 127.0.0.0/8 through a new device. The namespace must be unused.
func divertLoopback(ctx context.Context) (*os.File, error) {
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return nil, err
	}
	if len(addresses) > 0 {
		return nil, errors.New("this network namespace is in use: run the command under `unshare -n`")
	}
	device, err := tun.Open("slow0")
	if err != nil {
		return nil, fmt.Errorf("create a TUN device: %w", err)
	}
	for _, setting := range [][2]string{
		{"ipv4/conf/slow0/route_localnet", "1"},
		{"ipv4/conf/slow0/accept_local", "1"},
		{"ipv4/conf/slow0/rp_filter", "0"},
		{"ipv4/conf/all/rp_filter", "0"},
		{"ipv6/conf/all/disable_ipv6", "1"}, // "localhost" would bypass the link as ::1
	} {
		err := os.WriteFile("/proc/sys/net/"+setting[0], []byte(setting[1]), 0)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, errors.Join(err, device.Close())
		}
	}
	ip := exec.CommandContext(ctx, "ip", "-batch", "-")
	ip.Stdin = strings.NewReader(routes)
	if printed, err := ip.CombinedOutput(); err != nil {
		return nil, errors.Join(fmt.Errorf("set the routes: %w: %s", err, printed), device.Close())
	}
	return device, nil
}

// direction identifies the traffic to or from one server port.
type direction struct {
	port    [2]byte
	inbound bool
}

// network gives each server port its own link, which all clients of that port share.
type network struct {
	paths   map[direction]chan []byte
	packets int // valid once relay has returned
	dropped atomic.Int64
}

// directionOf classifies an IPv4 packet. A server is a port that receives before it sends.
func (n *network) directionOf(packet []byte) direction {
	const tcp, udp = 6, 17
	header := int(packet[0]&15) * 4
	hasPorts := packet[9] == tcp || packet[9] == udp
	if !hasPorts || len(packet) < header+4 {
		return direction{}
	}
	source := [2]byte(packet[header:])
	if n.paths[direction{port: source, inbound: true}] != nil {
		return direction{port: source}
	}
	return direction{port: [2]byte(packet[header+2:]), inbound: true}
}

// relay returns the device's packets to it, until it is closed.
func (n *network) relay(ctx context.Context, device io.ReadWriter) error {
	n.paths = map[direction]chan []byte{}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		buf := make([]byte, 64<<10)
		for {
			size, err := device.Read(buf)
			if err != nil {
				return err
			}
			if size < 20 || buf[0]>>4 != 4 {
				continue
			}
			n.packets++
			d := n.directionOf(buf[:size])
			if n.paths[d] == nil {
				path := make(chan []byte, 256)
				n.paths[d] = path
				g.Go(func() error { return n.forward(ctx, path, device) })
			}
			select {
			case n.paths[d] <- slices.Clone(buf[:size]):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	})
	if err := g.Wait(); !errors.Is(err, os.ErrClosed) {
		return fmt.Errorf("relay packets: %w", err)
	}
	return nil
}

func (n *network) forward(ctx context.Context, packets <-chan []byte, device io.Writer) error {
	// With a fixed seed, every test would lose the same packets of its first connection, or none.
	path := netem.NewPath(rand.Uint64())
	if err := path.Set(shape); err != nil {
		return err
	}
	read := func() ([]byte, error) {
		select {
		case packet := <-packets:
			return packet, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	dropped, err := path.Packets(ctx, 0, read, func(packet []byte) error {
		_, err := device.Write(packet)
		return err
	})
	n.dropped.Add(int64(dropped))
	return err
}
