// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"margay.dev/cluster/internal/tap"
	"margay.dev/cluster/sweep/kafkatap"
	"margay.dev/internal/child"
	"margay.dev/internal/keeper"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

const (
	// gatewayLimit bounds a gateway's start.
	gatewayLimit = 30 * time.Second
	// closeLimit is how long the orderly close of a connection may take to pass a tap.
	closeLimit = 500 * time.Millisecond
	// portAttempts bounds the search for a port that is free for both TCP and UDP.
	portAttempts = 100
)

// sandbox is one run of a command, with its taps and the private gateway behind them. All but the process
// may be nil.
type sandbox struct {
	process *keeper.Process
	gateway *child.Process
	native  *tap.Tap
	kafka   *kafkatap.Tap
	udp     net.PacketConn
	watch   *observer
}

// startSandbox runs a command whose operations count as those of program.
func (t *trial) startSandbox(ctx context.Context, name string, program int, argv []string) (_ *sandbox, err error) {
	s := &sandbox{}
	s.watch = t.injector.observe(name, program, s)
	defer func() {
		if err != nil {
			s.watch.abandon()
			s.kill()
			s.closeTaps()
		}
	}()
	address, err := s.startNativeTap(ctx, t)
	if err != nil {
		return nil, err
	}
	kafka, err := new(net.ListenConfig).Listen(ctx, "tcp", anyPort)
	if err != nil {
		return nil, err
	}
	kafkaConfig := kafkatap.Config{Listener: kafka, Node: t.node.Kafka, Observer: s.watch, Seen: t.injector.seen.beginnings}
	if t.known != nil {
		kafkaConfig.First = t.known.beginnings
	}
	s.kafka = kafkatap.Start(kafkaConfig)

	cc := t.context
	cc.Addresses, cc.HTTP = []string{address}, t.node.HTTP
	cc.CA += string(t.certificate.CA())
	at := endpoints{contextFile: filepath.Join(t.dir, name+".yaml"), kafka: kafka.Addr().String()}
	if at.gateway, err = s.startGateway(ctx, t, name+"-gateway", cc); err != nil {
		return nil, err
	}
	cc.HTTP = at.gateway // it also serves the REST API, so every client works without an argument
	if err := control.SaveContext(at.contextFile, &cc); err != nil {
		return nil, err
	}
	t.timeline.add(name, "starts")
	if s.process, err = t.start(name, argv, at); err != nil {
		return nil, err
	}
	s.watch.begin()
	return s, nil
}

// startNativeTap returns the address at which the tap accepts both QUIC and TLS.
func (s *sandbox) startNativeTap(ctx context.Context, t *trial) (address string, err error) {
	var tcp net.Listener
	for attempt := 1; s.udp == nil; attempt++ {
		if tcp, err = new(net.ListenConfig).Listen(ctx, "tcp", anyPort); err != nil {
			return "", err
		}
		address = tcp.Addr().String()
		if s.udp, err = new(net.ListenConfig).ListenPacket(ctx, "udp", address); err != nil {
			if err = errors.Join(err, tcp.Close()); attempt == portAttempts {
				return "", err
			}
		}
	}
	quic, err := session.ListenQUIC(s.udp, t.certificate.TLS(), session.Config{})
	if err != nil {
		return "", errors.Join(err, tcp.Close())
	}
	s.native = tap.Start(tap.Config{
		Listeners: []session.Listener{quic, session.ListenTLS(tcp, t.certificate.TLS(), session.Config{})},
		Address:   address, Observer: s.watch,
		Dial: func(ctx context.Context) (session.Conn, error) {
			return session.DialQUIC(ctx, nil, t.context.Addresses[0], t.trust, session.Config{})
		},
	})
	return address, nil
}

// startGateway returns the URL of a gateway that reaches the node with cc.
func (s *sandbox) startGateway(ctx context.Context, t *trial, name string, cc control.Context) (url string, err error) {
	contextFile := filepath.Join(t.dir, name+".yaml")
	if err := control.SaveContext(contextFile, &cc); err != nil {
		return "", err
	}
	log, err := os.OpenFile(t.logFile(name), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return "", err
	}
	defer log.Close() //nolint:errcheck // the gateway has its own descriptor
	//nolint:noctx // it runs until it is signalled
	cmd := exec.Command(t.cfg.Binary, "gateway", "--context", contextFile, "--listen", anyPort, "--output", "json")
	cmd.Env, cmd.Stderr = child.Environ("XDG_CONFIG_HOME="+filepath.Join(t.dir, "config")), log
	if s.gateway, err = child.Start(cmd); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, gatewayLimit)
	defer cancel()
	var ready struct {
		HTTP string `json:"http"`
	}
	if err := s.gateway.WaitReady(ctx, &ready); err != nil {
		return "", fmt.Errorf("start a gateway: %w", err)
	}
	return ready.HTTP, nil
}

// kill kills the command and then its gateway, so that the command cannot react to the gateway's end.
func (s *sandbox) kill() {
	if s.process != nil {
		s.process.Kill()
	}
	if s.gateway != nil {
		_ = s.gateway.Kill() // it may have ended already
	}
}

// suspend stops the command and its gateway, and ends their connections to the node. After resume they
// can still receive held responses, until the caller calls reveal.
func (s *sandbox) suspend() (resume, reveal func()) {
	s.process.Suspend(true)
	_ = s.gateway.Suspend(true) // it fails only if the gateway has ended
	revealNative, revealKafka := s.native.Sever(), s.kafka.Sever()
	resume = func() {
		_ = s.gateway.Suspend(false)
		s.process.Suspend(false)
	}
	reveal = func() {
		revealNative()
		revealKafka()
	}
	return resume, reveal
}

// close shuts the command down, and kills what remains after [exitGrace] or when ctx ends.
func (s *sandbox) close(ctx context.Context) {
	grace, cancel := context.WithTimeout(ctx, exitGrace)
	defer cancel()
	s.process.ShutDown()
	select {
	case <-s.process.Gone():
	case <-grace.Done():
	}
	s.process.Kill()
	if s.native != nil && grace.Err() == nil {
		// A connection that is cut instead of closed would publish its last will.
		s.gateway.Terminate(time.Second)
		for end := time.Now().Add(closeLimit); !s.native.Idle() && time.Now().Before(end); {
			wait.Sleep(context.WithoutCancel(ctx), time.Millisecond)
		}
	}
	s.kill()
	s.closeTaps()
}

func (s *sandbox) closeTaps() {
	if s.native != nil {
		s.native.Close()
	}
	if s.udp != nil {
		_ = s.udp.Close() // nothing is buffered
	}
	if s.kafka != nil {
		s.kafka.Close()
	}
}
