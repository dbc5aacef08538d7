// SPDX-License-Identifier: Apache-2.0

package load

import (
	"context"
	"errors"
	"fmt"
	"io"
)

// KV adapts a system that holds the newest value of each key. One value drives one running system,
// using its own resource (a cache, a bucket, a prefix), which Close removes.
type KV interface {
	// Putter opens client i's putter on its own connection. It calls done for each accepted Put.
	Putter(ctx context.Context, i int, done Done) (Putter, error)
	// Getter opens client i's getter on its own connection. It calls done for each accepted Get.
	Getter(ctx context.Context, i int, done Done) (Getter, error)
	// Watch starts a watch. Every put after it returns will be reported.
	Watch(ctx context.Context, w Watcher) (io.Closer, error)
	Close() error
}

// Putter is used by one goroutine and follows the contract of [Publisher].
type Putter interface {
	Put(ctx context.Context, key string, value []byte, at int64) error
	Close() error
}

// Getter is used by one goroutine and follows the contract of [Publisher]. A get succeeds once its
// whole value is read. It fails if the value is missing or does not have the run's size.
type Getter interface {
	Get(ctx context.Context, key string, at int64) error
	Close() error
}

// Watcher describes one watcher.
type Watcher struct {
	// Index counts watchers from 0. Those with the same Connection share a connection.
	Index, Connection int
	// Key is the key to watch or, if Prefix is set, the key prefix.
	Key    string
	Prefix bool
	// Each is called for the value of every put, by one goroutine at a time. It must not retain
	// value.
	Each func(value []byte)
	// Fail is called once if the watch stops for any reason other than Close.
	Fail func(err error)
}

// KeyPrefix starts all keys of a run. It ends with a dot, for systems that split keys into tokens.
const KeyPrefix = "bench."

// Key returns key number n, size bytes long.
func Key(n, size int) string { return fmt.Sprintf("%s%0*d", KeyPrefix, size-len(KeyPrefix), n) }

// Keyed wraps a KV for [Run], for the workloads put, get and watch.
func Keyed(kv KV) System { return keyed{kv} }

type keyed struct{ KV }

var (
	errNeedsKV     = errors.New("this adapter does not support keys, which put, get and watch require")
	errNeedsStream = errors.New("this adapter does not support streams: use put, get or watch for keys, and work or handle for queues")
)

func (keyed) Publisher(context.Context, int, Done) (Publisher, error) { return nil, errNeedsStream }

func (keyed) Subscribe(context.Context, Subscription) (io.Closer, error) { return nil, errNeedsStream }

// String is the adapter's own, if it has one.
func (k keyed) String() string {
	if s, ok := k.KV.(fmt.Stringer); ok {
		return s.String()
	}
	return "a system with keys"
}

// ValueError returns the error that an adapter reports if a get returns an unexpected value.
func ValueError(key string, got, want int) error {
	return fmt.Errorf("%s: a value of %d bytes: want %d", key, got, want)
}
