// SPDX-License-Identifier: Apache-2.0

package servers

import (
	"context"
	"sync"
	"syscall"

	"margay.dev/bench/internal/launch"
)

// programs is a system whose servers are given as command lines.
type programs struct {
	members []launch.Command
	command []string // for the clients

	mu      sync.Mutex
	running []*launch.Server
}

// Start starts one server after the other, because JetStream's first one creates the certificate.
func (p *programs) Start(ctx context.Context) error {
	for _, member := range p.members {
		s, err := launch.Start(ctx, member)
		if err != nil {
			return err
		}
		p.mu.Lock()
		p.running = append(p.running, s)
		p.mu.Unlock()
	}
	return nil
}

func (p *programs) Kill(context.Context) error { return p.Close() }
func (p *programs) Crowd() []string            { return p.command }

func (p *programs) Close() error {
	Signal(p.PIDs(), syscall.SIGKILL)
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.running {
		s.Stop()
	}
	p.running = nil
	return nil
}

func (p *programs) PIDs() (pids []int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.running {
		pids = append(pids, s.PID)
	}
	return pids
}

// urls returns the base URLs of the running servers' HTTP listeners.
func (p *programs) urls() (urls []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.running {
		urls = append(urls, s.HTTP)
	}
	return urls
}
