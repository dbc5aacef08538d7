// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"margay.dev/transfer/kafkaimport/records"
	"margay.dev/transfer/kafkaimport/remote"
	"margay.dev/wire/wait"
)

const (
	// toLatest makes a reader continue until it has caught up with the partition's writers.
	toLatest = math.MaxInt64
	// emptyLimit is how long a reader accepts responses without the records that it is owed. A quota of
	// Kafka's causes those.
	emptyLimit = 30 * time.Second
	emptyPause = 200 * time.Millisecond
)

// reader returns the committed records of one partition in order.
type reader struct {
	cluster  *remote.Cluster
	route    remote.Route
	start    int64 // the partition's start; it rises if records are deleted ahead of the reader
	next     int64 // the offset of the next fetch
	until    int64
	maxBytes int // size limit of a fetch; zero for the usual

	fetched *remote.Fetched
	decoded []records.Record
}

// peek returns the next record, or nil at the end.
func (r *reader) peek(ctx context.Context) (*records.Record, error) {
	for len(r.decoded) == 0 {
		switch {
		case r.fetched != nil && r.fetched.More():
			run, err := r.fetched.Read(maxRun)
			if err != nil {
				return nil, stopf("check that broker's disk", "%s: %v", r.route, err)
			}
			r.decoded = run.Records
		case r.next >= r.until:
			return nil, nil
		default:
			if err := r.fetch(ctx); err != nil {
				return nil, err
			}
		}
	}
	if r.decoded[0].Offset >= r.until {
		return nil, nil
	}
	return &r.decoded[0], nil
}

// pop consumes the record that peek has returned.
func (r *reader) pop() { r.decoded = r.decoded[1:] }

func (r *reader) fetch(ctx context.Context) error {
	for began := time.Now(); time.Since(began) < emptyLimit && ctx.Err() == nil; wait.Sleep(ctx, emptyPause) {
		fetched, err := r.cluster.Fetch(ctx, r.route, remote.FetchRequest{Offset: r.next, MaxBytes: r.maxBytes})
		if remote.HasCode(err, kerr.OffsetOutOfRange.Code) {
			if bounds, unknown := r.cluster.Bounds(ctx, r.route); unknown == nil && bounds.Start > r.next {
				r.start, r.next = bounds.Start, bounds.Start
				return nil
			}
			return fmt.Errorf("%s no longer has offset %d", r.route, r.next) // a new attempt finds out why
		}
		if err != nil {
			return err
		}
		if r.until == toLatest && fetched.Next >= fetched.Stable {
			r.until = fetched.Next
		}
		if fetched.More() || r.next >= r.until {
			r.fetched, r.next = fetched, fetched.Next
			return nil
		}
	}
	return fmt.Errorf("%s: no records arrived from offset %d, although the partition ends later", r.route, r.next)
}

// merge calls visit for each offset at which either side has a record, until it returns false. The side
// without one is nil.
func merge(ctx context.Context, source, copied *reader, visit func(offset int64, source, copied *records.Record) bool) error {
	for {
		a, err := source.peek(ctx)
		if err != nil {
			return err
		}
		b, err := copied.peek(ctx)
		if err != nil || (a == nil && b == nil) {
			return err
		}
		offset := min(offsetOf(a), offsetOf(b))
		if !visit(offset, source.takeAt(offset), copied.takeAt(offset)) {
			return nil
		}
	}
}

func offsetOf(r *records.Record) int64 {
	if r == nil {
		return math.MaxInt64
	}
	return r.Offset
}

// takeAt consumes the next record if it has the offset. The caller has called peek.
func (r *reader) takeAt(offset int64) *records.Record {
	if len(r.decoded) == 0 || r.decoded[0].Offset != offset || offset >= r.until {
		return nil
	}
	defer r.pop()
	return &r.decoded[0]
}
