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

func (s kv) Putter(ctx context.Context, i int, done load.Done) (load.Putter, error) {
	c, release, err := s.connectClient(ctx, i)
	if err != nil {
		return nil, err
	}
	if s.spec.Condition != "" {
		return load.NewCalls(s.spec.InFlight, done, release, s.updater(c, i)), nil
	}
	return load.NewCalls(s.spec.InFlight, done, release, func(key string, value []byte) error {
		_, err := c.Put(c.alive, s.prefix+key, string(value))
		return err
	}), nil
}

// updater puts in transactions that compare the key's revision.
func (s kv) updater(c *connection, i int) func(key string, value []byte) error {
	return s.spec.Condition.Updater(i, s.spec.KeySize, func(key string, value []byte, version uint64) (uint64, error) {
		key = s.prefix + key
		unchanged := clientv3.Compare(clientv3.ModRevision(key), "=", int64(version))
		r, err := c.Txn(c.alive).If(unchanged).Then(clientv3.OpPut(key, string(value))).Commit()
		if err != nil || !r.Succeeded {
			return 0, err
		}
		return uint64(r.Header.Revision), nil
	})
}

// Getter uses etcd's default linearizable reads, which match Margay's guarantee.
func (s kv) Getter(ctx context.Context, i int, done load.Done) (load.Getter, error) {
	c, release, err := s.connectClient(ctx, i)
	if err != nil {
		return nil, err
	}
	return load.NewCalls(s.spec.InFlight, done, release, func(key string, _ []byte) error {
		key = s.prefix + key
		r, err := c.Get(c.alive, key)
		if err != nil {
			return err
		}
		if len(r.Kvs) == 0 {
			return load.ValueError(key, 0, s.spec.Size)
		}
		if size := len(r.Kvs[0].Value); size != s.spec.Size {
			return load.ValueError(key, size, s.spec.Size)
		}
		return nil
	}), nil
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
