// SPDX-License-Identifier: Apache-2.0

package local

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"margay.dev/cluster/internal/relay"
	"margay.dev/internal/child"
	"margay.dev/internal/ports"
)

// process is a broker, a control plane instance or the gateway, over all of its runs.
type process struct {
	name, data, http string
	kafka            string // the address for Kafka clients, if any
	registry         string // the address of the schema registry, if any
	argv, env        []string
	ports            []int  // ports that brokers dial; the first is for clients
	faults           string // the fault table; empty for a control plane

	network *relay.Network // nil without Config.Links

	// invitation, if set, returns the token that the next run needs, or "".
	invitation func(context.Context) (string, error)

	mu  sync.Mutex // serializes starting and wiping
	run atomic.Pointer[execution]
}

// execution is a process from one start to its exit.
type execution struct {
	*child.Process
	frozen, ending atomic.Bool
	relays         func() // stops the relays of its ports; nil without Config.Links
}

func (r *execution) alive() bool { return r != nil && r.Alive() }

func (p *process) logFile() string { return p.data + ".log" }

func (p *process) logTail() []byte {
	b, _ := os.ReadFile(p.logFile()) // only adds detail to another error
	return b[max(0, len(b)-1000):]
}

func (p *process) spawn(ctx context.Context) (*execution, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r := p.run.Load(); r.alive() {
		return r, nil
	}
	p.run.Load().stopRelays()
	env := p.env
	if p.invitation != nil {
		token, err := p.invitation(ctx)
		if err != nil {
			return nil, err
		}
		env = append(slices.Clip(env), "MARGAY_JOIN="+token)
	}
	log, err := os.OpenFile(p.logFile(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()                             //nolint:errcheck // the child has its own descriptor
	cmd := exec.Command(p.argv[0], p.argv[1:]...) //nolint:noctx // runs until it is signalled
	cmd.Env, cmd.Stderr = env, log
	r := &execution{}
	if r.Process, err = child.Start(cmd); err != nil {
		return nil, err
	}
	if err := p.startRelays(r); err != nil {
		return nil, err
	}
	p.run.Store(r)
	return r, nil
}

func (p *process) start(ctx context.Context) error {
	r, err := p.spawn(ctx)
	if err != nil {
		return err
	}
	if r.frozen.Load() {
		return errFrozen
	}
	if err := r.WaitReady(ctx, new(any)); err != nil {
		r.ending.Store(!r.Alive()) // an exit is reported here
		return fmt.Errorf("%w; its log ends with:\n%s", err, p.logTail())
	}
	return nil
}

func (p *process) end(ctx context.Context, signal os.Signal) error {
	r := p.run.Load()
	if !r.alive() {
		return nil
	}
	if signal != os.Kill && r.frozen.Load() {
		return errFrozen
	}
	r.ending.Store(true)
	if err := r.Signal(signal); err != nil {
		return err
	}
	select {
	case <-r.Exited():
		r.stopRelays()
	case <-ctx.Done():
		return ctx.Err()
	}
	if signal != os.Kill && !r.Wait().Success() {
		return fmt.Errorf("%v; its log ends with:\n%s", r.Wait(), p.logTail())
	}
	return nil
}

func (p *process) kill(ctx context.Context) error { return p.end(ctx, os.Kill) }
func (p *process) stop(ctx context.Context) error { return p.end(ctx, syscall.SIGTERM) }

func (p *process) setFrozen(frozen bool) error {
	r := p.run.Load()
	if !r.alive() {
		return errNotRunning
	}
	r.frozen.Store(frozen)
	return r.Suspend(frozen)
}

func (p *process) wipe(ctx context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.kill(ctx); err != nil {
		return err
	}
	return os.RemoveAll(p.data)
}

func (p *process) describe() Process {
	d := Process{Name: p.name, State: Stopped, Address: ports.Address(p.ports[0]), HTTP: p.http, Kafka: p.kafka, Data: p.data, Log: p.logFile()}
	d.SchemaRegistry = p.registryURL()
	switch r := p.run.Load(); {
	case r.alive():
		d.PID, d.State = r.PID(), Running
		if r.frozen.Load() {
			d.State = Frozen
		}
	case r != nil && !r.ending.Load():
		d.State = Crashed
	}
	return d
}
