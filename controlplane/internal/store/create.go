// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"margay.dev/controlplane/catalog"
	"margay.dev/wire/control"
)

// groupShards is the number of shards beyond which no further creation joins a commit.
const groupShards = 1024

// creation is a request to create a log.
type creation struct {
	log       control.Log
	place     func(*Tx) error
	intent    *Intent // may be nil
	abandoned func() error

	done   chan struct{}
	stored control.Log
	err    error
}

func newCreation(ctx context.Context, l control.Log, place func(*Tx) error) *creation {
	return &creation{log: l, place: place, intent: IntentOf(ctx), abandoned: ctx.Err, done: make(chan struct{})}
}

// finish reports the outcome of the creation's transaction.
func (c *creation) finish(err error) {
	if err != nil {
		c.stored, c.err = control.Log{}, err
	} else if c.err == nil && c.intent != nil {
		c.intent.Recorded.Store(true)
	}
	close(c.done)
}

func (c *creation) result() (control.Log, error) {
	<-c.done
	return c.stored, wrap(c.err, "create log %s", catalog.NameOf(&c.log))
}

// creationQueue holds the creations whose callers are waiting for the store.
type creationQueue struct {
	mu      sync.Mutex
	waiting []*creation
}

func (q *creationQueue) add(c *creation) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = append(q.waiting, c)
}

// take removes own, and others until the group has the given number of shards. It returns nil if
// another caller has taken own.
func (q *creationQueue) take(own *creation, shards int) (group []*creation) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !slices.Contains(q.waiting, own) {
		return nil
	}
	q.waiting = slices.DeleteFunc(q.waiting, func(c *creation) bool {
		joins := c == own || shards > 0
		if joins {
			group, shards = append(group, c), shards-c.log.Shards
		}
		return joins
	})
	return group
}

// CreatePlaced is like [Store.Create], but calls place to assign the shards. If place fails, it must
// have written nothing. Concurrent calls share a commit: the first to get the store's turn creates
// the logs of all that are waiting.
func (s *Store) CreatePlaced(ctx context.Context, l control.Log, place func(*Tx) error) (control.Log, error) {
	own := newCreation(ctx, l, place)
	s.creations.add(own)
	var group []*creation
	// One caller's cancellation must not fail the others, and each has its own audit entry.
	err := s.Transact(WithIntent(context.WithoutCancel(ctx), nil), func(tx *Tx) error {
		if group == nil {
			group = s.creations.take(own, groupShards)
		}
		tx.createAll(group)
		return nil
	})
	if group == nil { // the transaction may have failed before it began
		group = s.creations.take(own, 0)
	}
	for _, c := range group {
		c.finish(err)
	}
	return own.result()
}

// createAll sets the outcome of each creation, as if they ran one after the other.
func (tx *Tx) createAll(group []*creation) {
	// Placement must count the shards that earlier creations of the group have added.
	view := *tx.State
	view.Leads, view.Copies = maps.Clone(view.Leads), maps.Clone(view.Copies)
	tx.State = &view
	created, perTenant := map[catalog.Name]control.Log{}, map[string]int{}
	for _, c := range group {
		name := catalog.NameOf(&c.log)
		if first, taken := created[name]; taken {
			c.stored, c.err = first, catalog.ErrExists
		} else if c.stored, c.err = tx.create(c, perTenant[name.Tenant]); c.err == nil {
			created[name] = c.stored
			perTenant[name.Tenant]++
		}
	}
}

// create writes one log. The transaction has already created earlier logs for the same tenant.
func (tx *Tx) create(c *creation, earlier int) (control.Log, error) {
	l := c.log
	if l.ID.IsZero() || l.Shards < 1 {
		return control.Log{}, errors.New("an id and at least one shard are required")
	}
	if stored, err := tx.Named(catalog.NameOf(&l)); err == nil {
		return stored, catalog.ErrExists
	}
	if _, used := tx.Logs[l.ID]; used || tx.writes[rowID{KindLog, l.ID.String()}] != nil {
		return control.Log{}, fmt.Errorf("log id %s was used before", l.ID)
	}
	err := c.abandoned()
	if err == nil {
		err = tx.admitNew(&l, earlier)
	}
	if err == nil {
		err = c.place(tx)
	}
	if err != nil {
		return control.Log{}, err
	}
	for shard := range uint32(l.Shards) {
		if row, ok := tx.writes[rowID{KindShard, shardKey(control.ShardRef{Log: l.ID, Shard: shard})}].(shardRow); ok {
			tx.count(row.shard(), 1)
		}
	}
	if c.intent != nil {
		tx.Audit(c.intent.Entry)
	}
	if tx.LostLogs { // clients may hold offsets of a lost log with this name
		tx.RaiseSkip(&l)
	}
	l.Version, l.Deleted = tx.next.Version, false
	return tx.PutLog(Log{Log: l}), nil
}

// admitNew checks a new log, which follows some earlier ones of its tenant in the same transaction.
func (st *State) admitNew(l *control.Log, earlier int) error {
	if err := st.CheckWritable(); err != nil { // creations share a commit, which has no intent
		return err
	}
	if err := st.CheckLogFormat(l); err != nil {
		return err
	}
	if err := st.admitScopes(l); err != nil {
		return err
	}
	return st.AdmitLogs(l.Tenant, earlier+1, st.Quotas.Of(l.Tenant)[""].Spec)
}

// ChangeLog stores new settings of a log that exists, and returns it as stored.
func (tx *Tx) ChangeLog(l control.Log) control.Log {
	l.Version = tx.next.Version
	return tx.PutLog(Log{Log: l})
}
