// SPDX-License-Identifier: Apache-2.0

package clienttest

import (
	"context"
	"time"

	"margay.dev/client"
	"margay.dev/client/internal/process"
)

// NewClient returns a client without a broker. Use it to create the handles that a processor's handler passes
// to [client.Tx]. It supports nothing else, and need not be closed.
func NewClient() *client.Client { return client.Internal.DetachedClient() }

// Processed is the result of [Process].
type Processed struct {
	// Err is the handler's error, or that of an invalid effect. If it is set, there are no effects.
	Err error
	// Rejected means that [client.RejectTo] would take the record. Otherwise an error blocks the shard.
	Rejected bool
	// Deleted means that the handler has called [client.Tx.Delete].
	Deleted bool
	// Effects are in the order of the handler's calls.
	Effects []Effect
}

// Effect is a job, a published record or an increment.
type Effect struct {
	// Log is the name of the effect's handle.
	Log, Key string
	Value    []byte
	// Add marks an increment, which has Delta instead of Value.
	Add        bool
	Delta      int64
	Delay, TTL time.Duration
	Priority   uint8
}

// Process calls a handler of [client.StreamOf.Process] for one record, and updates state unless the record fails.
// It does not recover a panic, undo changes to a state's maps and slices, or check the limits of a whole record.
//
//	c := clienttest.NewClient()
//	invoices := c.QueueOf[Invoice]("invoices")
//	var v Vehicle
//	out := clienttest.Process(bill(invoices), "van-1", Trip{Cents: 250}, &v)
//	jobs := clienttest.Values(out, invoices)
func Process[T, S any](handler func(context.Context, *client.Tx, T, *S) error, key string, value T, state *S) Processed {
	var rec client.Record
	if key != "" {
		rec.Key = []byte(key)
	}
	effects, deleted, failure := client.Internal.ProcessDetached(handler, rec, value, state)
	if failure != nil {
		return Processed{Err: failure.Err, Rejected: failure.Cause == process.CauseRecord}
	}
	out := Processed{Deleted: deleted}
	for _, e := range effects {
		out.Effects = append(out.Effects, Effect{
			Log: e.To.Name, Key: string(e.Key), Value: e.Value, Add: e.Op != 0, Delta: e.Delta, Delay: e.Delay, TTL: e.TTL, Priority: e.Priority,
		})
	}
	return out
}

// Added returns the sum of the increments of one counter.
func (p Processed) Added(cache, key string) (sum int64) {
	for _, e := range p.Effects {
		if e.Log == cache && e.Key == key {
			sum += e.Delta
		}
	}
	return sum
}

// destination is a [client.QueueOf] or a [client.StreamOf].
type destination[T any] interface {
	Name() string
	Decode(value []byte) (T, error)
}

// Values returns the decoded jobs or records for a queue's or a stream's handle. It panics if one is no valid T.
func Values[T any](p Processed, to destination[T]) (values []T) {
	for _, e := range p.Effects {
		if e.Log != to.Name() || e.Add {
			continue
		}
		v, err := to.Decode(e.Value)
		if err != nil {
			panic(err)
		}
		values = append(values, v)
	}
	return values
}
