// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"database/sql"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"time"

	"margay.dev/client"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// rowState is what a round has found out about a row.
type rowState int

const (
	waiting      rowState = iota // not tried, or failed for a cause outside the row
	acknowledged                 // stored in the log
	expired                      // past its time, and not published
	rejected                     // can never be published
)

// noKey is the key of a row that has none.
const noKey = 0

// position is what a round knows of a row before it reads the contents.
type position struct {
	id int64
	// key is a hash that is valid for one round. If two keys share it, they are only published in order.
	key   uint64
	shard uint32
}

// identity recognizes a row in another round. A restored database repeats ids.
type identity struct {
	id, created int64
	dedupID     string
}

// row is one row of the table during a round.
type row struct {
	position
	state rowState
	err   error // why the row was rejected, or why it still waits; nil if it was not tried
	late  bool  // the round had no time left to try it

	inFlight *client.Future // set if the publish has outlasted the round's transaction

	record client.Record
	size   int // bytes of the record's contents
	// due and expiry are on this process's monotonic clock. Each is zero if the row has none.
	due, expiry time.Time
}

func (r *row) identity() identity {
	return identity{r.id, r.record.Timestamp.UnixMicro(), r.record.DedupID}
}

// columns is a row of [readSQL].
type columns struct {
	id, priority int64
	fits         bool          // the row is within the round's limit of bytes
	size         sql.NullInt64 // NULL if the headers are malformed
	key, value   sql.Null[[]byte]
	headers      sql.NullString
	dedupID      string
	// These are Unix times in seconds, and may be infinite. now is the database's clock.
	created, notBefore, now float64
	expires                 sql.NullFloat64 // NULL leaves the lifetime to the log
	// arrived is after the database read its clock, so the row is neither due nor expired too early.
	arrived time.Time
}

func (c *columns) identity() identity { return identity{c.id, micros(c.created), c.dedupID} }

// maxTimestamp bounds a record's timestamp in seconds, so that its microseconds fit an int64.
const maxTimestamp = 9e12

// fill gives a row its record, or the state of a row that has none.
func (c *columns) fill(r *row) {
	if c.expires.Valid && c.expires.Float64 <= c.now {
		r.state = expired
		return
	}
	headers, err := c.check()
	if err != nil {
		r.state, r.err = rejected, err
		return
	}
	r.record = client.Record{
		Key: bytesOrNil(c.key), Value: bytesOrNil(c.value), Headers: headers, Priority: uint8(c.priority),
		DedupID: c.dedupID, Timestamp: time.UnixMicro(micros(c.created)),
	}
	r.size = int(c.size.Int64)
	if c.notBefore > c.now {
		r.due = c.arrived.Add(c.until(c.notBefore))
	}
	switch {
	case !c.expires.Valid: // the publisher applies a cache's default TTL
	case c.withinReach(c.expires.Float64):
		r.expiry = c.arrived.Add(c.until(c.expires.Float64))
	default: // a later time, such as infinity or the year 9999, means never
		r.record = r.record.With(client.NoTTL())
	}
}

// check returns the row's headers, or the reason why the row is no record. The client checks the rest.
func (c *columns) check() ([]client.Header, error) {
	switch {
	case !c.size.Valid:
		return nil, code.New(code.BadRequest, "headers is not a JSON object of strings")
	case c.size.Int64 > batch.MaxRecord:
		return nil, code.New(code.TooLarge, "the row's %d bytes exceed the limit of %d", c.size.Int64, batch.MaxRecord)
	case c.priority < 0 || c.priority > batch.MaxPriority:
		return nil, code.New(code.BadRequest, "priority %d is not from 0 to %d", c.priority, batch.MaxPriority)
	case c.dedupID == "": // the client would publish the row without an id
		return nil, code.New(code.BadRequest, "dedup_id is empty")
	case math.Abs(c.created) > maxTimestamp:
		return nil, code.New(code.BadRequest, "created is out of range")
	case !c.withinReach(c.notBefore):
		return nil, code.New(code.BadRequest, "not_before is more than 285 years away")
	}
	return c.decodeHeaders()
}

// decodeHeaders returns the row's headers and [IDHeader], sorted by name.
func (c *columns) decodeHeaders() (headers []client.Header, _ error) {
	if !c.headers.Valid {
		return []client.Header{{Key: IDHeader, Value: []byte(c.dedupID)}}, nil
	}
	values := map[string]string{}
	if err := json.Unmarshal([]byte(c.headers.String), &values); err != nil {
		return nil, code.New(code.BadRequest, "decode headers: %w", err)
	}
	if _, ok := values[batch.DedupHeader]; ok {
		return nil, code.New(code.BadRequest, "the header name %s is reserved: set dedup_id instead", batch.DedupHeader)
	}
	values[IDHeader] = c.dedupID // the row's own value may be a copy from the job that has inserted it
	for _, name := range slices.Sorted(maps.Keys(values)) {
		headers = append(headers, client.Header{Key: name, Value: []byte(values[name])})
	}
	return headers, nil
}

// withinReach reports whether a delay or TTL is long enough to end at t.
func (c *columns) withinReach(t float64) bool { return t-c.now < batch.MaxSchedule.Seconds() }

// until returns the time that remains until t, which must be within reach.
func (c *columns) until(t float64) time.Duration {
	return time.Duration(micros(t)-micros(c.now)) * time.Microsecond
}

func micros(seconds float64) int64 { return int64(math.Round(seconds * 1e6)) }

// bytesOrNil returns nil only for NULL. A driver may return a nil slice for an empty value.
func bytesOrNil(column sql.Null[[]byte]) []byte {
	if column.Valid && column.V == nil {
		return []byte{}
	}
	return column.V
}

// recordAt returns the record with the delay and TTL that remain at now. It returns false if the row
// has expired.
func (r *row) recordAt(now time.Time) (_ client.Record, alive bool) {
	rec := r.record
	if r.due.After(now) {
		rec.Delay = r.due.Sub(now)
	}
	if r.expiry.IsZero() {
		return rec, true
	}
	rec.TTL = r.expiry.Sub(now)
	return rec, rec.TTL > 0
}

// conclude records the outcome of the row's publish.
func (r *row) conclude(err error) {
	r.err = err
	switch {
	case err == nil:
		r.state = acknowledged
	case belongsToRow(err):
		r.state = rejected
	}
}

// belongsToRow reports whether the row itself has caused an error, so that a retry would fail too.
func belongsToRow(err error) bool {
	e := client.AsError(err)
	// Only the outermost code counts. A timeout also wraps the last refusal, which may be another row's.
	return e != nil && (e.Code == code.TooLarge || e.Code == code.BadRequest || client.IsUnmatched(e))
}
