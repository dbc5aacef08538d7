// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"io"

	clientv3 "go.etcd.io/etcd/client/v3"

	"margay.dev/cluster/load"
)

// kv uses the keys below one prefix as a key-value store.
type kv struct{ *system }

// caller makes calls over a connection.
type caller struct {
	conn  *connection
	own   bool
	calls *load.Calls
}

func (s kv) caller(ctx context.Context, i int, done load.Done, call func(c *connection, key string, value []byte) error) (*caller, error) {
	c := &caller{own: s.share == 0}
	var err error
	if c.own {
		c.conn, err = dial(ctx, s.addr)
	} else {
		c.conn, err = s.connection(ctx, -1-i%s.share)
	}
	if err != nil {
		return nil, err
	}
	c.calls = load.NewCalls(s.spec.InFlight, done, func(key string, value []byte) error { return call(c.conn, s.prefix+key, value) })
	return c, nil
}

func (s kv) Putter(ctx context.Context, i int, done load.Done) (load.Putter, error) {
	if s.spec.Condition != "" {
		return s.updater(ctx, i, done)
	}
	return s.caller(ctx, i, done, func(c *connection, key string, value []byte) error {
		_, err := c.Put(c.alive, key, string(value))
		return err
	})
}

// updater puts in transactions that compare the key's revision.
func (s kv) updater(ctx context.Context, i int, done load.Done) (load.Putter, error) {
	var c *connection
	update := s.spec.Condition.Updater(i, s.spec.KeySize, func(key string, value []byte, version uint64) (uint64, error) {
		key = s.prefix + key
		unchanged := clientv3.Compare(clientv3.ModRevision(key), "=", int64(version))
		r, err := c.Txn(c.alive).If(unchanged).Then(clientv3.OpPut(key, string(value))).Commit()
		if err != nil || !r.Succeeded {
			return 0, err
		}
		return uint64(r.Header.Revision), nil
	})
	return s.caller(ctx, i, done, func(conn *connection, key string, value []byte) error {
		c = conn
		return update(key, value)
	})
}

// Getter uses etcd's default linearizable reads, which match Margay's guarantee.
func (s kv) Getter(ctx context.Context, i int, done load.Done) (load.Getter, error) {
	return s.caller(ctx, i, done, func(c *connection, key string, _ []byte) error {
		r, err := c.Get(c.alive, key)
		if err != nil {
			return err
		}
		if len(r.Kvs) != 1 || len(r.Kvs[0].Value) != s.spec.Size {
			return load.ValueError(key, len(r.Kvs), s.spec.Size)
		}
		return nil
	})
}

func (c *caller) Put(ctx context.Context, key string, value []byte, at int64) error {
	return c.calls.Do(ctx, key, value, at)
}

func (c *caller) Get(ctx context.Context, key string, at int64) error {
	return c.calls.Do(ctx, key, nil, at)
}

func (c *caller) Close() error {
	var err error
	if c.own {
		err = c.conn.Close()
	}
	c.calls.Close()
	return err
}

func (s kv) Watch(ctx context.Context, w load.Watcher) (io.Closer, error) {
	var opts []clientv3.OpOption
	if w.Prefix {
		opts = append(opts, clientv3.WithPrefix())
	}
	c, err := s.connection(ctx, w.Connection)
	if err != nil {
		return nil, err
	}
	return s.watch(ctx, c, s.prefix+w.Key, opts, w.Each, w.Fail)
}
