// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// Create implements catalog.Logs.
func (s *Store) Create(ctx context.Context, l control.Log, leader string) (control.Log, error) {
	c := newCreation(ctx, l, func(tx *Tx) error {
		if leader == "" {
			return errors.New("a leader is required")
		}
		for shard := range uint32(l.Shards) {
			tx.Assign(brokerapi.Assignment{Log: l.ID, Shard: shard, Leader: leader, Generation: tx.FirstGeneration(&l)})
		}
		return nil
	})
	c.finish(s.Transact(WithIntent(ctx, nil), func(tx *Tx) error {
		tx.createAll([]*creation{c})
		return nil
	}))
	return c.result()
}

// Log implements catalog.Logs.
func (s *Store) Log(ctx context.Context, n catalog.Name) (l control.Log, err error) {
	err = s.View(ctx, func(st *State) (err error) {
		l, err = st.Named(n)
		return err
	})
	return l, wrap(err, "log %s", n)
}

// List implements catalog.Logs.
func (s *Store) List(ctx context.Context, q catalog.Query, after string, limit int) (logs []control.Log, err error) {
	err = s.View(ctx, func(st *State) error {
		candidates := st.index.candidates(&q)
		first, found := findName(candidates, after)
		if found {
			first++
		}
		for _, l := range candidates[first:] {
			if len(logs) >= limit {
				break
			}
			if q.Accepts(l.Name) {
				logs = append(logs, st.Logs[l.ID].Log)
			}
		}
		return nil
	})
	return logs, wrap(err, "list the logs in %s", q.Prefix)
}

// Update implements catalog.Logs.
func (s *Store) Update(ctx context.Context, n catalog.Name, version uint64, change func(*control.Log) error) (l control.Log, err error) {
	err = s.Transact(ctx, func(tx *Tx) error {
		have, err := tx.NamedAt(n, version)
		if err != nil {
			return err
		}
		l = have
		if err := change(&l); err != nil {
			return err
		}
		if tx.endsRestoredImport(&have, &l) {
			tx.RaiseSkip(&l)
		}
		if l == have {
			return nil
		}
		if l.ID != have.ID || catalog.NameOf(&l) != n || l.Shards != have.Shards || l.Deleted {
			return errors.New("id, name and shards cannot change")
		}
		if err := tx.CheckLogFormat(&l); err != nil {
			return err
		}
		l.Version = tx.next.Version
		l = tx.PutLog(Log{Log: l})
		return nil
	})
	if err != nil {
		return control.Log{}, wrap(err, "update log %s", n)
	}
	return l, nil
}

// Delete implements catalog.Logs.
func (s *Store) Delete(ctx context.Context, n catalog.Name, version uint64, allow func(*control.Log) error) error {
	return wrap(s.Transact(ctx, func(tx *Tx) error {
		l, err := tx.NamedAt(n, version)
		if err == nil && allow != nil {
			err = allow(&l)
		}
		if err == nil {
			tx.MarkDeleted(l)
		}
		return err
	}), "delete log %s", n)
}

// MarkDeleted orders brokers to remove a log's data. The mark stays until the holders of the log's
// shards and the given holders have confirmed.
func (tx *Tx) MarkDeleted(l control.Log, holders ...string) {
	holders = slices.Clone(holders)
	for shard := range tx.ShardsOf(l.ID) {
		holders = append(holders, shard.Holders()...)
	}
	holders = slices.DeleteFunc(holders, func(node string) bool { return tx.Removed[node].Removed })
	slices.Sort(holders)
	l.Version, l.Deleted = tx.next.Version, true
	tx.PutLog(Log{Log: l, Holders: slices.Compact(holders)})
}

// Forget implements catalog.Logs.
func (s *Store) Forget(ctx context.Context, ids ...batch.LogID) error {
	return wrap(s.Transact(ctx, func(tx *Tx) error {
		for _, id := range ids {
			if tx.Logs[id].Deleted {
				tx.RemoveLog(id)
			}
		}
		return nil
	}), "forget deleted logs")
}

// Forget records that node has removed the data of deleted logs. A log leaves the catalog once all
// of its holders have.
func (tx *Tx) Forget(node string, ids []batch.LogID) {
	for _, id := range ids {
		l := tx.Logs[id]
		rest := slices.DeleteFunc(slices.Clone(l.Holders), func(h string) bool { return h == node })
		switch {
		case !l.Deleted:
		case len(rest) == 0:
			tx.RemoveLog(id)
		case len(rest) < len(l.Holders):
			tx.PutLog(Log{Log: l.Log, Holders: rest})
		}
	}
}

// NamedAt is like [State.Named], but returns catalog.ErrVersion unless version is zero or the log's.
func (st *State) NamedAt(n catalog.Name, version uint64) (control.Log, error) {
	l, err := st.Named(n)
	if err == nil && version != 0 && l.Version != version {
		err = fmt.Errorf("%w: it is at version %d, not %d", catalog.ErrVersion, l.Version, version)
	}
	return l, err
}

// wrap adds the operation to err, unless err is nil.
func wrap(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), err)
}

// namesWait bounds the wait for the database, because tokens must be issued while it is down.
const namesWait = 250 * time.Millisecond

// NameVersions returns a version that includes every creation of a log so far, and one that
// includes every deletion. If the database does not respond promptly, it uses the cached state.
func (s *Store) NameVersions(ctx context.Context) (created, deleted uint64) {
	ctx, cancel := context.WithTimeout(ctx, namesWait)
	defer cancel()
	_ = s.Refresh(ctx) // another instance may have made the change
	s.Cached(func(st *State) { created, deleted = st.created, st.deleted })
	return created, deleted
}

// RealName implements token.Names from the state as last loaded. It knows only logs whose names have
// a hash. It takes no lock, so unlike other methods it may be called from a callback of the store.
func (s *Store) RealName(log string) (string, bool) {
	if names := s.realNames.Load(); names != nil {
		if name, ok := names.Load(log); ok {
			return name.(string), true
		}
	}
	return "", false
}

func (st *State) addRealName(l *control.Log) {
	if control.MayBeStoredName(l.Name) {
		st.realNames.Store(l.FullName(), control.RealName(l.FullName(), l.KafkaName))
	}
}
