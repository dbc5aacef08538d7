// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// Get returns the value of a key, like [Cache.Get]. The error is [ErrNotFound] for a missing key, and
// [ErrBadValue] for a value that is no valid T. For the version or the expiry time, pass the result of
// Cache.Get to [CacheOf.Decode].
func (k *CacheOf[T]) Get(ctx context.Context, key string, opts ...GetOption) (T, error) {
	var v T
	e, err := k.cache.Get(ctx, key, opts...)
	if err != nil {
		return v, err
	}
	err = k.decodeEntry(&e, &v)
	return v, err
}

// Put sets the value of a key and returns its version, like [Cache.Put].
func (k *CacheOf[T]) Put(ctx context.Context, key string, v T, opts ...PutOption) (version uint64, err error) {
	value, bad := k.encode(&v)
	if bad != nil {
		return 0, k.blameKey(key, bad)
	}
	return k.cache.Put(ctx, key, value, opts...)
}

// Delete removes a key and returns the version of the deletion, like [Cache.Delete].
func (k *CacheOf[T]) Delete(ctx context.Context, key string, opts ...DeleteOption) (version uint64, err error) {
	return k.cache.Delete(ctx, key, opts...)
}

func (k *CacheOf[T]) decodeEntry(e *Entry, v *T) error {
	if bad := k.decode(e.Value, v); bad != nil {
		return k.blameKey(e.Key, bad)
	}
	return nil
}

// blameKey adds the key to an [ErrBadValue].
func (k *CacheOf[T]) blameKey(key string, bad *Error) error {
	bad.Message = fmt.Sprintf("key %.200q: %s", key, bad.Message)
	return bad.InLog(k.name)
}

// Update reads a key, lets fn change its value, and stores the result unless the key has changed meanwhile.
// In that case it starts again, so fn may run several times, and should only change *v. It returns the stored
// value.
//
//	cart, err := carts.Update(ctx, user, func(c *Cart, found bool) error {
//		c.Items = append(c.Items, item)
//		return nil
//	})
//
// If the key is missing, *v is zero and found is false. If the cache is missing, the error is [ErrNoCache].
// If fn fails, Update returns its error and writes nothing. It also writes nothing if the old or the new value
// is bad; see [ErrBadValue].
//
// Update retries only conflicts, until ctx ends, or for [DefaultRequestTimeout] if ctx has no deadline. After an
// error of class [Unknown], the change may have been stored, and a further call could apply it twice.
//
// The key keeps its headers. With [TTL], or if the cache has a default TTL, its lifetime restarts. [NoTTL]
// removes its expiry. Otherwise it keeps its expiry time, as measured by this machine's clock.
func (k *CacheOf[T]) Update(ctx context.Context, key string, fn func(v *T, found bool) error, opts ...LifeOption) (T, error) {
	var zero T
	if fn == nil {
		return zero, code.New(code.BadRequest, "update key %.200q of %s: the function is nil", key, k.name)
	}
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	retry := k.c.backoff()
	for {
		old, err := k.cache.getForUpdate(ctx, key)
		if err != nil {
			return zero, err
		}
		var v T
		if old.found {
			if err := k.decodeEntry(&old.Entry, &v); err != nil {
				return zero, err
			}
		}
		if err := fn(&v, old.found); err != nil {
			return zero, err
		}
		_, err = k.Put(ctx, key, v, old.putOptions(opts)...)
		switch {
		case err == nil:
			return v, nil
		case !isVersionConflict(err):
			return zero, k.cache.blameMissingCache(err)
		case !wait.Sleep(ctx, retry.Next()):
			return zero, gaveUp(ctx, AsError(err))
		}
	}
}

// isVersionConflict reports whether a write has certainly not been stored, because its key has another version.
func isVersionConflict(err error) bool {
	e := AsError(err)
	return e != nil && e.Code == code.Conflict && e.Class != Unknown
}

// updated is the entry that [CacheOf.Update] replaces.
type updated struct {
	Entry
	found      bool
	log        batch.LogID // the cache to which the entry's version belongs
	defaultTTL bool        // the cache has a default TTL
}

// getForUpdate reads a key, and the cache in which it was read.
func (k *Cache) getForUpdate(ctx context.Context, key string) (updated, error) {
	for {
		r, unresolved := k.resolve(ctx)
		if unresolved != nil {
			return updated{}, k.blameMissingCache(inLog(unresolved, k.name))
		}
		e, err := k.Get(ctx, key)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return updated{}, err
		}
		// Get follows a cache that was created again, whose versions start over.
		if now := k.pub.route.Load(); now != nil && now.info.Log == r.info.Log {
			return updated{e, err == nil, r.info.Log, k.pub.defaultTTL(ctx, now) > 0}, nil
		}
	}
}

// putOptions returns the options of the write that replaces the entry. The caller's come last, and prevail.
func (u *updated) putOptions(given []LifeOption) []PutOption {
	opts := []PutOption{IfCacheID(u.log), IfVersionOf(u.Version, u.Generation), Headers(u.Headers...)}
	if !u.Expires.IsZero() && !u.defaultTTL {
		opts = append(opts, TTL(min(max(time.Until(u.Expires), time.Millisecond), batch.MaxSchedule)))
	}
	for _, o := range given {
		opts = append(opts, o)
	}
	return opts
}

// Item is a decoded key of [CacheOf.List], or a decoded change of [CacheOf.Watch].
type Item[T any] struct {
	// Entry has the key, the version and the times. Entry.Value has the value's bytes.
	Entry
	// Kind is always [Put] in a list.
	Kind ChangeKind
	// Value is zero unless Kind is [Put] and Err is nil.
	Value T
	// Err is an [ErrBadValue] if the key's value is no valid T, and otherwise nil.
	Err error
}

// List iterates over the selected keys and their values, like [Cache.List]. A bad value is yielded with its key
// and with [ErrBadValue] as the error, and the iteration can continue after it. Any other error is the last
// element. With [KeysOnly], the values are zero.
func (k *CacheOf[T]) List(ctx context.Context, opts ...ListOption) iter.Seq2[Item[T], error] {
	var o listOptions
	for _, opt := range opts {
		opt.applyList(&o)
	}
	return func(yield func(Item[T], error) bool) {
		for e, err := range k.cache.List(ctx, opts...) {
			if err != nil {
				yield(Item[T]{}, err)
				return
			}
			item := Item[T]{Entry: e, Kind: Put}
			if !o.keysOnly {
				item.Err = k.decodeEntry(&e, &item.Value)
			}
			if !yield(item, item.Err) {
				return
			}
		}
	}
}

// Watch iterates over the changes to the selected keys, like [Cache.Watch]. The watch starts with the loop and is
// closed with it, so pass [WithSnapshot] to miss no earlier write. An error is the last element: either ctx has
// ended or the watch has.
//
// A bad value does not end the watch: its item has [Item.Err]. A tombstone has the kind [Deleted]. To resume from
// a [Watch.Position], use Cache.Watch and [CacheOf.Decode].
func (k *CacheOf[T]) Watch(ctx context.Context, opts ...WatchOption) iter.Seq2[Item[T], error] {
	return func(yield func(Item[T], error) bool) {
		w, err := k.cache.Watch(ctx, opts...)
		if err != nil {
			yield(Item[T]{}, err)
			return
		}
		defer w.Close()
		for change, err := range w.Changes(ctx) {
			item := Item[T]{Entry: change.Entry, Kind: change.Kind}
			if change.Kind == Put {
				item.Err = k.decodeEntry(&change.Entry, &item.Value)
			}
			if !yield(item, err) {
				return
			}
		}
	}
}
