// SPDX-License-Identifier: Apache-2.0

package local

import (
	"context"
	"sync"

	"margay.dev/controlplane/pgserver"
	"margay.dev/internal/ports"
)

// database is the throwaway Postgres as a target of faults.
type database struct {
	name   string
	mu     sync.Mutex
	server *pgserver.Server // changes in a failover
	frozen bool
}

func (d *database) current() *pgserver.Server {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.server
}

func (d *database) start(ctx context.Context) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.frozen:
		return errFrozen
	case d.server.PID() != 0:
		return nil
	}
	return d.server.Start(ctx)
}

func (d *database) end(ctx context.Context, how func(*pgserver.Server, context.Context) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.frozen = false
	return how(d.server, ctx)
}

func (d *database) kill(ctx context.Context) error {
	return d.end(ctx, (*pgserver.Server).Kill)
}

func (d *database) stop(ctx context.Context) error {
	return d.end(ctx, (*pgserver.Server).Stop)
}

func (d *database) wipe(ctx context.Context) error {
	return d.end(ctx, (*pgserver.Server).Wipe)
}

func (d *database) remove(ctx context.Context) error {
	return d.end(ctx, (*pgserver.Server).Remove)
}

func (d *database) setFrozen(frozen bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.server.PID() == 0 {
		return errNotRunning
	}
	if d.frozen = frozen; frozen {
		return d.server.Freeze()
	}
	return d.server.Resume()
}

func (d *database) describe() Process {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := Process{Name: d.name, State: Running, PID: d.server.PID(), Address: ports.Address(d.server.Port), Data: d.server.Dir}
	if p.PID == 0 {
		p.State = Stopped
	} else if d.frozen {
		p.State = Frozen
	}
	return p
}
