// SPDX-License-Identifier: Apache-2.0

package process

import (
	"syscall"
	"time"

	"margay.dev/internal/child"
)

// Start starts the node and waits until it is ready. It fails the test if the node does not start.
func (p *Process) Start() {
	p.t.Helper()
	p.Spawn()
	select {
	case <-p.run.Ready():
	case <-p.run.Exited():
		p.t.Fatalf("the node did not become ready: %s; its output:\n%s", p.run.exit(), p.run.stderr.String())
	case <-time.After(patience):
		p.t.Fatalf("waited %v for the node to become ready", patience)
	}
}

// Spawn starts the node without waiting. See [Process.Ready] and [Process.Exited].
func (p *Process) Spawn() {
	p.t.Helper()
	if p.run != nil && p.run.Alive() {
		p.t.Fatalf("the node on %s is already running", p.cfg.Data)
	}
	args := append([]string{p.binary, "serve", "--data", p.cfg.Data, "--listen", p.listen, "--http", p.http, "--output", "json"}, p.cfg.Args...)
	r, err := spawn(append(append([]string{}, p.cfg.Wrap...), args...), p.environment(), p.log)
	if err != nil {
		p.t.Fatalf("start node: %v", err)
	}
	p.run = r
}

// Ready returns a channel that is closed when the latest run reports that it is ready.
func (p *Process) Ready() <-chan struct{} { return p.run.Ready() }

// Exited returns a channel that is closed when the latest run has exited.
func (p *Process) Exited() <-chan struct{} { return p.run.Exited() }

// Wait waits for the latest run to exit.
func (p *Process) Wait() Exit {
	p.t.Helper()
	p.run.expected = true
	select {
	case <-p.run.Exited():
	case <-time.After(patience):
		p.run.signal(syscall.SIGQUIT) // dumps its goroutines to the log
		p.t.Fatalf("waited %v for the node to end", patience)
	}
	return p.run.exit()
}

// Kill ends the node with SIGKILL, even if it is frozen.
func (p *Process) Kill() {
	p.t.Helper()
	p.run.signal(syscall.SIGKILL)
	p.Wait()
}

// Terminate requests a graceful shutdown without waiting for it.
func (p *Process) Terminate() {
	p.run.expected = true
	p.run.signal(syscall.SIGTERM)
}

// Stop shuts the node down gracefully and waits for it to exit.
func (p *Process) Stop() Exit {
	p.t.Helper()
	p.Terminate()
	return p.Wait()
}

// Hangup asks the node to reload its configuration and certificates, without waiting.
func (p *Process) Hangup() { p.run.signal(syscall.SIGHUP) }

// Freeze suspends the node until [Process.Resume]. Its files and sockets stay open.
func (p *Process) Freeze() {
	p.run.signal(syscall.SIGSTOP)
	child.AwaitStopped(p.run.PID())
}

// Resume continues a frozen node.
func (p *Process) Resume() { p.run.signal(syscall.SIGCONT) }
