// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"margay.dev/bench/peers/peer"
)

// modeDefault is the only mode: a quorum queue flushes its log before it confirms.
const modeDefault = "default"

const startTimeout = 50 * time.Second

// scripts lists where packages install the script that starts the server as the calling user, in
// the given directories. The one in PATH may switch to a system user and system directories.
var scripts = []string{"/usr/lib/rabbitmq/bin/rabbitmq-server", "/opt/homebrew/opt/rabbitmq/sbin/rabbitmq-server"}

func find() (script, names string, err error) {
	for _, script = range scripts {
		if _, err = os.Stat(script); err == nil {
			break
		}
	}
	if err == nil {
		names, err = exec.LookPath("epmd")
	}
	if err != nil {
		return "", "", fmt.Errorf("%w: no rabbitmq-server: apt-get install rabbitmq-server", peer.ErrUnavailable)
	}
	return script, names, nil
}

// server is the server and Erlang's port mapper. By default the server would start a port mapper
// that outlives it.
type server struct {
	home                 string
	addr, ports, distrib string // the listen address, the port mapper's port and the node's port
	names, node          *exec.Cmd
	namesEnd, end        <-chan struct{}
}

func serve(ctx context.Context, o peer.ServeOptions) (_ *peer.Server, err error) {
	script, names, err := find()
	if err != nil {
		return nil, err
	}
	s := &server{home: o.Dir}
	for _, at := range []*string{&s.addr, &s.ports, &s.distrib} {
		want := "127.0.0.1:0"
		if at == &s.addr {
			want = o.Addr
		}
		if *at, err = peer.FreePort(ctx, want); err != nil {
			return nil, err
		}
	}
	if err := s.configure(); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("%w\n%s", err, s.said()), s.stop())
		}
	}()
	if err = s.start(ctx, script, names); err != nil {
		return nil, err
	}
	if err = s.awaitReady(ctx); err != nil {
		return nil, err
	}
	return &peer.Server{Addr: s.addr, PID: s.node.Process.Pid, Ended: s.end, Stop: s.stop}, nil
}

func port(addr string) string {
	_, p, _ := net.SplitHostPort(addr) // FreePort returned it
	return p
}

func (s *server) path(name string) string { return filepath.Join(s.home, name) }

func (s *server) configure() error {
	conf := strings.Join([]string{
		"listeners.tcp.1 = " + s.addr,
		"log.console = false",
		"log.file.level = warning",
		"disk_free_limit.absolute = 100MB", // the default exceeds some test machines' free space, and blocks publishers
		"",
	}, "\n")
	return errors.Join(
		os.WriteFile(s.path("rabbitmq.conf"), []byte(conf), 0o600),
		os.WriteFile(s.path("enabled_plugins"), []byte("[].\n"), 0o600),
	)
}

// environment returns the server's environment, which replaces all system directories.
func (s *server) environment() []string {
	return []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + s.home,
		"RUNNING_UNDER_SYSTEMD=true", // makes the script exec the server instead of forking
		"RABBITMQ_NODENAME=bench@localhost", "RABBITMQ_DIST_PORT=" + port(s.distrib),
		"ERL_EPMD_PORT=" + port(s.ports), "ERL_EPMD_ADDRESS=127.0.0.1",
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-kernel inet_dist_use_interface {127,0,0,1}",
		"RABBITMQ_CONFIG_FILE=" + s.path("rabbitmq.conf"), "RABBITMQ_CONF_ENV_FILE=" + s.path("none"),
		"RABBITMQ_ENABLED_PLUGINS_FILE=" + s.path("enabled_plugins"),
		"RABBITMQ_MNESIA_BASE=" + s.path("data"), "RABBITMQ_LOG_BASE=" + s.path("log"),
	}
}

func (s *server) start(ctx context.Context, script, names string) (err error) {
	s.names = exec.CommandContext(context.WithoutCancel(ctx), names, "-port", port(s.ports), "-address", "127.0.0.1")
	s.node = exec.CommandContext(context.WithoutCancel(ctx), script)
	s.node.Dir = s.home
	out, err := os.Create(s.path("output"))
	if err != nil {
		return err
	}
	defer func() { _ = out.Close() }() // the child has its own descriptor
	for _, c := range []struct {
		cmd *exec.Cmd
		end *<-chan struct{}
	}{{s.names, &s.namesEnd}, {s.node, &s.end}} {
		c.cmd.Env, c.cmd.Stdout, c.cmd.Stderr = s.environment(), out, out
		if *c.end, err = peer.Start(c.cmd); err != nil {
			*c.end = nil
			return fmt.Errorf("start %s: %w", c.cmd.Path, err)
		}
	}
	return nil
}

// awaitReady waits until the server responds.
func (s *server) awaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		c, err := amqp.DialConfig(url(s.addr), amqp.Config{Dial: amqp.DefaultDial(dialWithin)})
		if err == nil {
			return c.Close()
		}
		select {
		case <-tick.C:
		case <-s.end:
			return errors.New("the server ended while it started")
		case <-ctx.Done():
			return fmt.Errorf("no answer from %s after %v: %w", s.addr, startTimeout, err)
		}
	}
}

// stop kills both processes, because the data that a slow graceful stop would write is never read.
func (s *server) stop() error {
	for _, c := range []struct {
		cmd *exec.Cmd
		end <-chan struct{}
	}{{s.node, s.end}, {s.names, s.namesEnd}} {
		if c.end != nil {
			_ = c.cmd.Process.Kill() // it may have ended
			<-c.end
		}
	}
	return nil
}

// said returns the end of the server's output and log.
func (s *server) said() string {
	var all strings.Builder
	for _, name := range []string{"output", "log/bench@localhost.log"} {
		text, _ := os.ReadFile(s.path(name))
		all.Write(text[max(0, len(text)-2000):])
	}
	return all.String()
}
