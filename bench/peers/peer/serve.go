// SPDX-License-Identifier: Apache-2.0

package peer

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"
)

// ServeOptions configures a peer's server.
type ServeOptions struct {
	Dir  string // empty at the start, so a peer never sees an earlier run's data
	Addr string // host and port; port 0 takes a free one
	Mode string // the durability mode, one of Peer.Modes
	TLS  bool
}

// Server is a running server.
type Server struct {
	Addr  string          // the value for drive's -addr
	PID   int             // the process whose CPU and memory are measured; 0 for this one
	Ended <-chan struct{} // closed if the server exits unexpectedly
	Stop  func() error    // returns after the last file is closed
}

// Ready is the first line that serve prints.
type Ready struct {
	Addr string `json:"addr"`
	PID  int    `json:"pid"`
}

var errEnded = errors.New("serve: the server ended by itself")

// serve runs the server until stdin closes, a signal arrives or the server exits.
func serve(ctx context.Context, p Peer, args []string, stdin io.Reader, stdout io.Writer) (err error) {
	var o ServeOptions
	fs := flag.NewFlagSet(p.Name+" serve", flag.ContinueOnError)
	fs.StringVar(&o.Dir, "dir", "", "data directory, empty or new (required)")
	fs.StringVar(&o.Addr, "addr", "127.0.0.1:0", "address to listen on; port 0 takes a free one")
	fs.StringVar(&o.Mode, "mode", p.Modes[0], "when the server acknowledges: "+p.modes())
	if p.TLS {
		fs.BoolVar(&o.TLS, "tls", false, "serve TLS, with a certificate made for this start")
	}
	if err := parse(fs, args); err != nil {
		return err
	}
	if err := p.check(o); err != nil {
		return err
	}
	if err := emptyDir(o.Dir); err != nil {
		return err
	}
	ctx, cancel := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer cancel()
	s, err := p.Serve(ctx, o)
	if err != nil {
		return fmt.Errorf("serve %s: %w", p.Name, err)
	}
	defer func() { err = errors.Join(err, s.Stop()) }()
	if s.PID == 0 {
		s.PID = os.Getpid()
	}
	if err := json.NewEncoder(stdout).Encode(Ready{Addr: s.Addr, PID: s.PID}); err != nil {
		return fmt.Errorf("serve %s: %w", p.Name, err)
	}
	go func() { // ends with the process: nothing interrupts a read from stdin
		_, _ = io.Copy(io.Discard, stdin)
		cancel()
	}()
	select {
	case <-ctx.Done():
		return nil
	case <-s.Ended:
		return errEnded
	}
}

// emptyDir creates the directory, and fails if it is not empty.
func emptyDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("serve: %w", err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("serve: %w", err)
	}
	if len(entries) > 0 {
		return usage("serve: %s is not empty: each run starts with nothing", dir)
	}
	return nil
}

// FreePort replaces port 0 with a free port, for servers that cannot choose or report one. If
// another process takes it first, the server fails and nothing is measured.
func FreePort(ctx context.Context, addr string) (string, error) {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", fmt.Errorf("address: %w", err)
	}
	if port != "0" {
		return addr, nil
	}
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", addr)
	if err != nil {
		return "", fmt.Errorf("find a port: %w", err)
	}
	return l.Addr().String(), l.Close()
}

// FreePorts returns n distinct free loopback ports.
func FreePorts(ctx context.Context, n int) ([]string, error) {
	var ports []string
	for len(ports) < n {
		address, err := FreePort(ctx, "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		if _, port, _ := net.SplitHostPort(address); !slices.Contains(ports, port) {
			ports = append(ports, port)
		}
	}
	return ports, nil
}

// Start starts an external server that is killed when this process ends for any reason. The
// returned channel is closed when the server has exited.
func Start(cmd *exec.Cmd) (<-chan struct{}, error) {
	cmd.SysProcAttr = dieTogether()
	ended, started := make(chan struct{}), make(chan error)
	go func() {
		defer close(ended)
		lockThread() // the kernel kills the child when the thread that started it exits
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait()
		}
	}()
	return ended, <-started
}

// StartSelf runs this program again, as a member of a cluster. The returned function kills the
// process and waits for it.
func StartSelf(ctx context.Context, args ...string) (kill func(), err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(context.WithoutCancel(ctx), self, args...)
	cmd.Stderr = os.Stderr
	ended, err := Start(cmd)
	if err != nil {
		return nil, err
	}
	return func() {
		_ = cmd.Process.Kill() // it may have ended
		<-ended
	}, nil
}
