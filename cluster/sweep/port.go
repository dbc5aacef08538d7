// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"sync"
	"syscall"
)

// serveKafkaPort serves the fixed port until the caller calls stop. Each connection is relayed to the tap of the
// process that has made it, so that several applications and the test can all have the same address.
func (t *trial) serveKafkaPort(ctx context.Context) (stop func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	stop = func() {
		cancel()
		running.Wait()
	}
	for _, host := range []string{"127.0.0.1", "::1"} { // localhost may resolve to either
		listener, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, strconv.Itoa(int(t.cfg.KafkaPort))))
		// A system may lack IPv6. But if another server has the port there, the applications could reach that one.
		if err != nil && host == "::1" && !errors.Is(err, syscall.EADDRINUSE) {
			continue
		}
		if err != nil {
			stop()
			return nil, fmt.Errorf("--kafka-port: %w", err)
		}
		running.Go(func() {
			<-ctx.Done()
			_ = listener.Close() // nothing is buffered
		})
		running.Go(func() {
			for {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				running.Go(func() { relay(ctx, conn, t.kafkaAddressFor(conn)) })
			}
		})
	}
	return stop, nil
}

// kafkaAddressFor returns the address of the tap whose command has made a connection, or else the node's.
func (t *trial) kafkaAddressFor(conn net.Conn) string {
	client, _ := conn.RemoteAddr().(*net.TCPAddr)
	t.injector.mu.Lock()
	observers := slices.Clone(t.injector.observers)
	t.injector.mu.Unlock()
	// If the system cannot tell the commands apart, the first application gets the connection.
	slices.SortStableFunc(observers, func(a, b *observer) int { return cmp.Compare(a.program, b.program) })
	for _, o := range observers {
		<-o.started
		if o.box.process != nil && o.box.process.HasDialed(client.Port, int(t.cfg.KafkaPort)) {
			return o.box.kafka.Address()
		}
	}
	return t.node.Kafka
}

// relay copies between a connection and a new one to address, until either or ctx ends.
func relay(ctx context.Context, down net.Conn, address string) {
	defer down.Close() //nolint:errcheck // nothing is buffered
	up, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return
	}
	closeBoth := func() { _ = errors.Join(up.Close(), down.Close()) }
	defer context.AfterFunc(ctx, closeBoth)()
	var requests sync.WaitGroup
	requests.Go(func() {
		_, _ = io.Copy(up, down) // either side learns of an error by the close
		closeBoth()
	})
	_, _ = io.Copy(down, up)
	closeBoth()
	requests.Wait()
}
