// SPDX-License-Identifier: Apache-2.0

package hosttest

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/broker/internal/reading/hot"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Parts stands in for a shard's loop, for tests of the packages that read a shard's log. It implements
// [shardloop.Inbox], and responds to nothing.
type Parts struct {
	Log    *shardlog.Log
	View   atomic.Pointer[shard.View]
	Tasks  *shardloop.Tasks
	Logger *slog.Logger
	Posted []shard.Event // events that were posted, in order

	jobs []func()
}

// PartsOf returns parts over the log of the rig's only shard, which must have been written to.
func PartsOf(r *Rig) *Parts {
	p := &Parts{Logger: slog.New(slog.NewTextHandler(testLog{r.T}, nil))}
	p.Tasks = shardloop.NewTasks(&shardloop.Runner{Queue: &p.jobs}, p)
	p.Log = &shardlog.Log{
		Hot: new(hot.Batches), Quit: p.Tasks.Quit(), Clock: time.Now,
		Damage: new(atomic.Pointer[storage.CorruptError]),
	}
	p.Log.Store(&shardlog.Stored{Log: r.Host.Copies()[0].Log})
	p.View.Store(new(r.Host.Shards()[0].View()))
	return p
}

// Work runs the background work that has been started.
func (p *Parts) Work() {
	for len(p.jobs) > 0 {
		job := p.jobs[0]
		p.jobs = p.jobs[1:]
		job()
	}
}

// Post adds the event to Posted.
func (p *Parts) Post(event shard.Event, _ shardloop.Waiter) *code.Error {
	p.Posted = append(p.Posted, event)
	return nil
}

// Ask fails, because there is no core.
func (*Parts) Ask(context.Context, func(*shard.Core)) error { return errors.ErrUnsupported }

// StartWith runs a host with one log in memfs, and publishes a record for each key, in a batch of its own.
func StartWith(t *testing.T, edit func(*control.Log), keys ...string) (*Rig, *Holder) {
	t.Helper()
	l := Log(edit)
	r := Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), NewPlane(l)) //nolint:gosec // a fixed seed for tests
	h := Hold(t, r, l)
	for _, key := range keys {
		if _, err := h.Put(key, "value"); err != nil {
			t.Fatal(err)
		}
	}
	return r, h
}
