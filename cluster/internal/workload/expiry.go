// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"margay.dev/client"
)

const (
	// Lifetime is the maximum age of the stream of an [Expiry], and the TTL of its keys.
	Lifetime = 30 * time.Second
	// clockTolerance is how early a record or key may expire.
	clockTolerance = 3 * time.Second
)

// Expiry writes records and keys that live for [Lifetime], and checks on this process's clock that
// none disappears earlier. An age runs from before the write was sent until after its absence was
// reported, so a slow machine cannot cause a violation.
type Expiry struct {
	*clients
	conn  *client.Client
	cache string
	// Each list is in the order of writing, and belongs to one writer until the audit.
	records, keys []written
}

// written is an acknowledged write.
type written struct {
	number uint64 // a record's offset, or the number in a key's name
	sent   time.Time
}

func (w written) mayExpire() bool { return time.Since(w.sent) > Lifetime-clockTolerance }

func (w written) age() time.Duration { return time.Since(w.sent).Round(time.Millisecond) }

// StartExpiry starts the clients. cfg.Log is a stream with one shard and a maximum age of
// [Lifetime], and cache names an empty cache.
func StartExpiry(cfg Config, cache string) *Expiry {
	e := &Expiry{clients: newClients(cfg), conn: cfg.Connect(), cache: cache}
	p := e.conn.Publisher(cfg.Log)
	e.repeat(func() {
		sent := e.starting()
		ack, err := p.Publish(e.ctx, client.Record{Value: []byte("aging")})
		if e.ended(sent, err); err == nil {
			e.records = append(e.records, written{ack.Offset, sent})
		}
		e.ended(e.starting(), e.checkRecords(e.ctx))
	})
	var number uint64
	rng := e.newRand()
	e.repeat(func() {
		number++
		sent := e.starting()
		_, err := e.conn.Cache(cache).Put(e.ctx, fmt.Sprint("k", number), []byte("aging"), client.TTL(Lifetime))
		if e.ended(sent, err); err == nil {
			e.keys = append(e.keys, written{number, sent})
		}
		if e.keys = slices.DeleteFunc(e.keys, written.mayExpire); len(e.keys) > 0 {
			// The oldest key shows the smallest error.
			i := rng.IntN(2) * rng.IntN(len(e.keys))
			e.ended(e.starting(), e.checkKeys(e.ctx, e.keys[i:i+1]))
		}
	})
	return e
}

// checkRecords compares the stream's start with the ages of the records.
func (e *Expiry) checkRecords(ctx context.Context) error {
	offsets, err := e.conn.Offsets(ctx, e.Log)
	if err != nil {
		return err
	}
	e.records = slices.DeleteFunc(e.records, written.mayExpire)
	if start := offsets[0].Earliest; len(e.records) > 0 && e.records[0].number < start {
		e.violate("S11 deleted early: %s starts at offset %d, but record %d is %v old and its maximum age is %v",
			e.Log, start, e.records[0].number, e.records[0].age(), Lifetime)
		e.records = nil // reported
	}
	return nil
}

func (e *Expiry) checkKeys(ctx context.Context, keys []written) error {
	for _, k := range keys {
		switch _, err := e.conn.Cache(e.cache).Get(ctx, fmt.Sprint("k", k.number)); {
		case err != nil && !errors.Is(err, client.ErrNotFound):
			return err
		case err != nil && !k.mayExpire():
			e.violate("C2 expired early: key k%d of %s is absent after %v, but its TTL is %v", k.number, e.cache, k.age(), Lifetime)
			e.keys = nil // reported
			return nil
		}
	}
	return nil
}

// Check implements [Workload].
func (e *Expiry) Check(ctx context.Context) []error {
	audit := func(ctx context.Context) error { return errors.Join(e.checkRecords(ctx), e.checkKeys(ctx, e.keys)) }
	return finish(ctx, e.clients, audit, func() []fmt.Stringer { return nil })
}
