// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"context"
	"strings"

	"golang.org/x/sync/semaphore"

	"margay.dev/schemas"
	"margay.dev/schemas/registry/internal/state"
	"margay.dev/wire/code"
)

// This file keeps parsed schemas within [Config.ProcessMemory]. They take up to a hundred times their text.
//
// A request holds at most two: its own, the draft, and one stored schema at a time. Each kind has a pool. To avoid a
// deadlock, a request waits in this order: for the drafts' pool, for its namespace's writer, for the stored pool.

const (
	// poolShare is the divisor of the process's memory that gives each pool's size. A larger schema takes a whole pool.
	poolShare = 8
	// schemaShare is the divisor that gives the most that one schema may take. With one in each pool, half of the
	// memory is taken, and a broker refuses publishes only above that.
	schemaShare = 4
	// smallParse is the cost up to which a schema needs no reservation, so that large ones delay few producers.
	smallParse = 256 << 10
)

// parseMemory holds the pools. If limit is zero, nothing is reserved.
type parseMemory struct {
	limit          int64
	drafts, stored *semaphore.Weighted
}

func newParseMemory(limit int64) parseMemory {
	return parseMemory{limit, semaphore.NewWeighted(limit / poolShare), semaphore.NewWeighted(limit / poolShare)}
}

// reservation is what one request holds of the pools. Only the request's goroutine uses it.
type reservation struct {
	memory        *parseMemory
	draft, stored int64
}

// reservationKey finds a request's reservation in its context.
type reservationKey struct{}

// withReservation gives a request an empty reservation. The caller must release it.
func (m *parseMemory) withReservation(ctx context.Context) (context.Context, *reservation) {
	r := &reservation{memory: m}
	return context.WithValue(ctx, reservationKey{}, r), r
}

func reservationOf(ctx context.Context) *reservation {
	return ctx.Value(reservationKey{}).(*reservation)
}

// forDraft reserves memory for the request's own schema, until the request ends.
func (r *reservation) forDraft(ctx context.Context, cost int64) (err error) {
	want, err := r.memory.weigh(cost)
	if err != nil || want <= r.draft {
		return err
	}
	r.release()
	r.draft, err = acquire(ctx, r.memory.drafts, want)
	return err
}

// forStored reserves memory for a stored schema. The request must have finished with the previous one.
func (r *reservation) forStored(ctx context.Context, cost int64) error {
	r.releaseStored()
	want, err := r.memory.weigh(cost)
	if err == nil {
		r.stored, err = acquire(ctx, r.memory.stored, want)
	}
	return err
}

func (r *reservation) releaseStored() {
	r.memory.stored.Release(r.stored)
	r.stored = 0
}

func (r *reservation) release() {
	r.releaseStored()
	r.memory.drafts.Release(r.draft)
	r.draft = 0
}

// weigh returns how much of a pool a parse takes.
func (m *parseMemory) weigh(cost int64) (int64, error) {
	switch {
	case m.limit == 0 || cost <= smallParse:
		return 0, nil
	case cost > m.limit/schemaShare:
		return 0, state.Errorf(state.SchemaTooLarge, "parsing the schema, or the version that it is compared with, may take %d MiB: "+
			"raise the broker's limits.memory from %d MiB to at least %d MiB", cost>>20+1, m.limit>>20, (cost>>20+1)*schemaShare)
	}
	return min(cost, m.limit/poolShare), nil
}

func acquire(ctx context.Context, pool *semaphore.Weighted, want int64) (held int64, _ error) {
	if want > 0 && pool.Acquire(ctx, want) != nil {
		return 0, code.New(code.Overloaded, "too many large schemas are being parsed")
	}
	return want, nil
}

// parseCost estimates the most memory that the parse of a text takes. Each element of a schema costs much, and its
// names and comments little, so the estimate counts the characters that begin or end an element.
func parseCost(format schemas.Format, text string) int64 {
	const perByte, perElement = 8, 768
	mostPerByte := int64(128)
	if format == schemas.JSON {
		mostPerByte = 48
	}
	var elements int64
	for _, mark := range []string{"{", "[", ",", ":", ";", "=", "<"} {
		elements += int64(strings.Count(text, mark))
	}
	most := mostPerByte * int64(len(text))
	if format == schemas.Protobuf && !strings.ContainsAny(text, "{;") { // a descriptor in base64
		return most
	}
	return min(most, perByte*int64(len(text))+perElement*elements)
}
