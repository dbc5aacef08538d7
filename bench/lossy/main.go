// SPDX-License-Identifier: Apache-2.0

// Command lossy runs `margay bench` against a node across a link that delays and drops IP packets,
// so that TCP and QUIC each do their own loss recovery. It needs Linux, iproute2 and a new network
// namespace:
//
//	unshare -rn lossy -binaries DIR -dir DIR [flags] WORKLOAD [flags of margay bench]
//
// With -peers, it runs three brokers instead. The link is then between those, and the client is near.
//
// A second form prints the tables of docs/benchmarks/links.md, and also needs bench/peers/nats in DIR:
//
//	unshare -rn lossy table -binaries DIR [-only ROW,...]
//
// A third form measures a standby:
//
//	unshare -rn lossy standby -binaries DIR [-only ROW,...] [flags]
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"margay.dev/bench/internal/launch"
	"margay.dev/bench/internal/program"
	"margay.dev/bench/internal/systems"
	"margay.dev/bench/internal/tun"
	"margay.dev/cluster/local"
	"margay.dev/internal/netem"
)

// The node listens on nearAddress and advertises farAddress, which the link reflects back to it.
const device, nearAddress, farAddress = "lossy0", "192.0.2.1", "192.0.2.2"

func main() { program.Main("lossy", run) }

func run(ctx context.Context, args []string, out, errOut io.Writer) error {
	if len(args) > 0 && args[0] == "table" {
		return runTable(ctx, args[1:], out, errOut)
	}
	if len(args) > 0 && args[0] == "standby" {
		return runStandby(ctx, args[1:], out, errOut)
	}
	fs := program.Flags("lossy", errOut)
	binaries := fs.String("binaries", "bin", "directory containing a margay binary")
	dir := fs.String("dir", "", "a new directory for the node")
	rtt := fs.Duration("rtt", 40*time.Millisecond, "round-trip time")
	loss := fs.Float64("loss", 0.01, "share of packets dropped in each direction")
	congestion := fs.String("congestion", "cubic", "TCP congestion control")
	peers := fs.String("peers", "", "put the link between three brokers that use this transport: quic or tls")
	if err := fs.Parse(args); err != nil {
		return err
	}
	if fs.NArg() == 0 || *dir == "" {
		return errors.New("want a workload and -dir")
	}
	l, err := newLink(netem.Link{Delay: *rtt / 2, Loss: *loss})
	if err != nil {
		return err
	}
	file, err := createDevice(ctx, *congestion)
	if err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- l.relay(ctx, file) }()
	var result map[string]any
	if *peers == "" {
		result, err = measure(ctx, *binaries, *dir, fs.Args())
	} else {
		result, err = measureCluster(ctx, *binaries, *dir, *peers, *congestion, fs.Args())
	}
	if err = errors.Join(err, file.Close(), <-ended); err != nil {
		return err
	}
	if l.packets == 0 {
		return errors.New("no traffic crossed the link")
	}
	result["link_packets"], result["link_dropped"] = l.packets, l.dropped
	return json.NewEncoder(out).Encode(result)
}

// createDevice creates a TUN device and routes farAddress to it. The device has no offloads, so a
// loss costs either transport one packet of at most 1,500 bytes.
func createDevice(ctx context.Context, congestion string) (*os.File, error) {
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return nil, err
	}
	if len(addresses) > 0 {
		return nil, errors.New("this network namespace is in use: run the command under `unshare -rn`")
	}
	file, err := tun.Open(device)
	if err != nil {
		return nil, fmt.Errorf("create a TUN device: %w", err)
	}
	for _, argv := range [][]string{
		{"ip", "link", "set", "lo", "up"},
		{"ip", "link", "set", device, "mtu", "1500", "txqueuelen", strconv.Itoa(netem.MaxPackets), "up"},
		{"ip", "address", "add", nearAddress, "dev", device},
		{"ip", "route", "add", farAddress, "dev", device, "congctl", congestion},
	} {
		if _, err := launch.Run(ctx, launch.Command{Argv: argv}); err != nil {
			return nil, errors.Join(err, file.Close())
		}
	}
	return file, nil
}

func measure(ctx context.Context, binaries, dir string, workload []string) (map[string]any, error) {
	cmd := systems.Binaries(binaries).Margay(systems.Load{}).Serve(dir)
	cmd.Argv = append(cmd.Argv, "--listen", nearAddress+":7420", "--advertise", farAddress)
	server, err := launch.Start(ctx, cmd)
	if err != nil {
		return nil, err
	}
	defer server.Stop()
	return drive(ctx, cmd.Argv[0], filepath.Join(dir, "data", "context.yaml"), workload)
}

// drive runs `margay bench` against the servers of a context.
func drive(ctx context.Context, binary, contextFile string, workload []string) (result map[string]any, err error) {
	target := []string{"--server", "context", "--context", contextFile, "--json"}
	printed, err := launch.Run(ctx, launch.Command{Argv: slices.Concat([]string{binary, "bench"}, workload, target)})
	if err == nil {
		err = json.Unmarshal(printed, &result)
	}
	return result, err
}

// link reflects IPv4 packets through a path, which serves both directions.
type link struct {
	path *netem.Path

	packets, dropped int // valid once relay has returned
}

func newLink(shape netem.Link) (*link, error) {
	l := &link{path: netem.NewPath(1)}
	return l, l.path.Set(shape)
}

// relay serves a device until it is closed.
func (l *link) relay(ctx context.Context, tun io.ReadWriter) (err error) {
	buf := make([]byte, 64<<10)
	read := func() ([]byte, error) {
		for {
			n, err := tun.Read(buf)
			if err != nil {
				return nil, err
			}
			if n >= 20 && buf[0]>>4 == 4 {
				l.packets++
				// Swapping source and destination leaves the IP, TCP and UDP checksums valid.
				return slices.Concat(buf[:12], buf[16:20], buf[12:16], buf[20:n]), nil
			}
		}
	}
	l.dropped, err = l.path.Packets(ctx, 0, read, func(packet []byte) error {
		_, err := tun.Write(packet)
		return err
	})
	if errors.Is(err, os.ErrClosed) {
		return nil
	}
	return fmt.Errorf("relay packets: %w", err)
}

// measureCluster runs a workload on three brokers that reach each other's peer ports across the link.
func measureCluster(ctx context.Context, binaries, dir, peers, congestion string, workload []string) (_ map[string]any, err error) {
	// A local cluster listens on 127.0.0.1, so the link must reflect packets to that address.
	if err := os.WriteFile("/proc/sys/net/ipv4/conf/"+device+"/route_localnet", []byte("1"), 0o600); err != nil {
		return nil, fmt.Errorf("route loopback addresses across the link: %w", err)
	}
	route := []string{"ip", "route", "replace", farAddress, "dev", device, "src", "127.0.0.1", "congctl", congestion}
	if _, err := launch.Run(ctx, launch.Command{Argv: route}); err != nil {
		return nil, err
	}
	binary := filepath.Join(binaries, "margay")
	c, err := local.Up(ctx, local.Config{
		Binary: binary, Dir: filepath.Join(dir, "data"), ProcessFaultsOnly: true, RebalanceAfter: "off",
		Settings: []string{"cluster.peer_transport=" + peers, "cluster.peer_advertise=" + farAddress},
	})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Down()) }()
	return drive(ctx, binary, c.ContextFile(), workload)
}
