// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"sync"

	"margay.dev/bench/internal/launch"
	"margay.dev/internal/netem"
)

func (t *table) nats(args ...string) launch.Command {
	return launch.Command{Argv: append([]string{filepath.Join(t.binaries, "nats")}, args...)}
}

// natsCell measures JetStream. Its failure is a result, and does not fail the run.
func (t *table) natsCell(ctx context.Context, row, near, far, certificate string) string {
	printed, err := launch.Run(ctx, t.nats("link", row, near, far, certificate))
	if err != nil {
		t.progress("%s/jetstream: %v", row, err)
		return "failed"
	}
	return t.cell(row+"/jetstream", string(printed), nil)
}

// natsImport measures three servers whose routes cross the same emulated links as a local cluster's.
func (t *table) natsImport(ctx context.Context, shape netem.Link) (string, error) {
	const servers, clientPort, routePort = 3, 4300, 4310
	// Nothing listens at the address that servers gossip, so no route can bypass the relays.
	const gossiped = "127.0.0.1:4320"
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var paths [servers][servers]*netem.Path
	for from := range servers {
		for to := range servers {
			paths[from][to] = netem.NewPath(1)
			if err := paths[from][to].Set(shape); err != nil {
				return "", err
			}
		}
	}
	for from := range servers {
		to := (from + 1) % servers // a ring of three is a full mesh
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
		if err != nil {
			return "", err
		}
		running.Go(func() { relayTCP(ctx, l, fmt.Sprint("127.0.0.1:", routePort+to), paths[from][to], paths[to][from]) })
		port := strconv.Itoa(clientPort + from)
		member := t.nats("member", filepath.Join(t.dir, port), "default", port, strconv.Itoa(routePort+from), "nats://"+l.Addr().String(), gossiped)
		running.Go(func() {
			if _, err := launch.Run(ctx, member); ctx.Err() == nil {
				t.progress("a JetStream server has ended: %v", err)
			}
		})
	}
	return t.natsCell(ctx, "import", fmt.Sprint("127.0.0.1:", clientPort), "", ""), nil
}

// relayTCP passes the listener's connections to an address until ctx ends.
func relayTCP(ctx context.Context, l net.Listener, address string, there, back *netem.Path) {
	var running sync.WaitGroup
	defer running.Wait()
	context.AfterFunc(ctx, func() { _ = l.Close() })
	pass := func(path *netem.Path, to, from net.Conn) {
		_ = path.Stream(ctx, to, from) // ends with either server
		_ = to.Close()
	}
	for {
		in, err := l.Accept()
		if err != nil {
			return
		}
		out, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			_ = in.Close()
			continue
		}
		running.Go(func() { pass(there, out, in) })
		running.Go(func() { pass(back, in, out) })
	}
}
