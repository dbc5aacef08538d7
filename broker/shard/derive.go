// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Op is a way to compute a record from its key's current value.
type Op uint8

// The operations.
const (
	OpAdd   Op = iota + 1 // add the record's decimal value to the key's, which is 0 if absent
	OpTouch               // keep the key's value and headers, with the record's TTL
	// OpAddInitialTTL is OpAdd, except that the record's TTL applies only if the key is absent.
	OpAddInitialTTL
)

// adds reports whether the operation is an increment, which has a sum.
func (op Op) adds() bool { return op == OpAdd || op == OpAddInitialTTL }

// Derive asks for a record of a batch to be computed from its key's current value.
type Derive struct {
	Record int // index in the batch
	Op     Op
}

// Limits of the counter cache, which saves repeated increments a read of the log.
const (
	maxSums   = 4096
	maxSumKey = 256 // bytes of the longest key that is remembered
)

// sum is a counter's value and the offset of the record that holds it.
type sum struct {
	offset uint64
	value  int64
}

// derive replaces p.Batch with one in which the derived records are computed, atomically with the
// append. If ok is false, it has arranged the response. The caller passes counters to sums.note
// only when nothing can refuse the batch any more.
func (k *keys) derive(now int64, p *Publish, eff *Effects) (tell []int64, counters map[string]sum, ok bool) {
	if len(p.Derives) == 0 {
		return nil, nil, true
	}
	if err := k.require(now, eff); err != nil {
		eff.Answers = append(eff.Answers, Answer{To: p.To, Err: err})
		return nil, nil, false
	}
	d := derivation{keys: k, at: k.log.at(now), own: map[string]batch.Record{}, build: batch.NewBuilder(batch.Limits{})}
	made, err := d.run(p)
	if err != nil {
		k.verdicts.fenceCopies(now, p, err, eff)
		k.replies.refuseAfter(p, d.dependsOn, err, eff)
		return nil, nil, false
	}
	p.Batch, p.Derived = made, true
	return d.sums, d.counters, true
}

// derivation builds one derived batch.
type derivation struct {
	keys  *keys
	at    int64
	own   map[string]batch.Record // latest record of each key so far in this batch
	build *batch.Builder

	sums      []int64
	counters  map[string]sum
	dependsOn uint64 // offset after the last pending record that was read
}

func (d *derivation) run(p *Publish) (batch.Batch, *code.Error) {
	records := p.Batch.Records()
	next := 0
	for i := 0; ; i++ {
		var r batch.Record
		ok, err := records.Next(&r)
		if err != nil {
			return nil, code.New(code.BadRequest, "the batch cannot be read: %w", err)
		}
		if !ok {
			break
		}
		if next < len(p.Derives) && p.Derives[next].Record == i {
			if err := d.record(&r, p.Derives[next].Op, d.keys.log.nextOffset+uint64(i)); err != nil {
				return nil, err.With(code.DetailIndex, uint64(i))
			}
			next++
		}
		if r.Key != nil {
			d.own[string(r.Key)] = r.Clone()
		}
		if err := d.build.Add(r); err != nil {
			return nil, doesNotFit(p.Derives[:next], i, err)
		}
	}
	if next < len(p.Derives) {
		return nil, code.New(code.BadRequest, "an increment or touch refers to record %d in a batch of %d, "+
			"which is out of range, out of order or repeated", p.Derives[next].Record, p.Batch.Count())
	}
	compression := batch.None
	if p.Batch.Compressed() {
		compression = batch.Zstd
	}
	made, err := d.build.Build(p.Batch.ProducerID(), p.Batch.ProducerSequence(), compression)
	if err != nil {
		return nil, code.New(code.BadRequest, "build the batch for an increment or touch: %w", err)
	}
	return made, nil
}

// doesNotFit returns the error for a derived batch that overflowed at record i. Touched records are
// the ones that grow, so it names the last of them, which the client resends alone.
func doesNotFit(made []Derive, i int, err error) *code.Error {
	if !errors.Is(err, batch.ErrFull) && !errors.Is(err, batch.ErrTooLarge) {
		return code.New(code.BadRequest, "apply the increment or touch of record %d: %w", i, err).With(code.DetailIndex, uint64(i))
	}
	for _, x := range slices.Backward(made) {
		if x.Op == OpTouch {
			i = x.Record
			break
		}
	}
	return code.New(code.TooLarge, "the record with its new TTL does not fit in its batch: %w", err).
		With(code.DetailLimit, batch.MaxBatch).With(code.DetailIndex, uint64(i))
}

// record computes the record that will be stored at offset.
func (d *derivation) record(r *batch.Record, op Op, offset uint64) *code.Error {
	if r.Key == nil {
		return code.New(code.BadRequest, "an increment or touch requires a key")
	}
	is, until, found, err := d.current(r.Key, op)
	if err != nil {
		return err
	}
	switch op {
	case OpAdd:
		return d.add(r, is, until, found, offset)
	case OpAddInitialTTL:
		if found {
			r.TTL = 0 // add then keeps the key's expiry time
		}
		return d.add(r, is, until, found, offset)
	case OpTouch:
		if !found {
			return code.New(code.NotFound, "the key %.100q does not exist, so its TTL was not changed", r.Key)
		}
		r.Value, r.Headers = is.Value, withoutDedupID(is.Headers)
		return nil
	default:
		return code.New(code.BadRequest, "operation %d is unknown", op)
	}
}

// add computes an increment. If r has no TTL, the counter keeps its expiry time.
func (d *derivation) add(r *batch.Record, is batch.Record, until int64, found bool, offset uint64) *code.Error {
	delta, err := strconv.ParseInt(string(r.Value), 10, 64)
	if err != nil {
		return code.New(code.BadRequest, "increment %.40q is not a signed 64-bit decimal integer", r.Value)
	}
	var have int64
	if found {
		if have, err = strconv.ParseInt(string(is.Value), 10, 64); err != nil {
			return code.New(code.NotANumber, "the value of key %.100q (%d bytes) is not a signed 64-bit decimal integer: nothing was added", r.Key, len(is.Value))
		}
		if until != 0 && r.TTL == 0 {
			r.TTL = time.Duration(until-d.at) * time.Microsecond
		}
	}
	if (delta > 0 && have > math.MaxInt64-delta) || (delta < 0 && have < math.MinInt64-delta) {
		return code.New(code.NotANumber, "the key %.100q holds %d: adding %d would overflow 64 bits, so nothing was added", r.Key, have, delta)
	}
	have += delta
	r.Value = strconv.AppendInt(nil, have, 10)
	d.sums = append(d.sums, have)
	if d.counters == nil {
		d.counters = map[string]sum{}
	}
	d.counters[string(r.Key)] = sum{offset, have}
	return nil
}

// current returns the key's record and expiry time. For an increment the headers may be missing.
func (d *derivation) current(key []byte, op Op) (r batch.Record, until int64, found bool, refusal *code.Error) {
	if own, ok := d.own[string(key)]; ok {
		if own.TTL > 0 {
			until = d.at + own.TTL.Microseconds()
		}
		return own, until, own.Value != nil, nil
	}
	n, known := d.keys.newest(key)
	if n.pending {
		d.dependsOn = max(d.dependsOn, n.Offset+1)
	}
	if !known || n.version(d.keys.log.start, d.at) == 0 {
		return batch.Record{}, 0, false, nil
	}
	if s, ok := d.keys.sums.byKey[string(key)]; ok && op.adds() && s.offset == n.Offset {
		return batch.Record{Value: strconv.AppendInt(nil, s.value, 10)}, n.Until, true, nil
	}
	r, err := d.keys.log.read(n)
	if err != nil {
		// Nothing was stored and the failure may be temporary.
		return batch.Record{}, 0, false, code.New(code.Unavailable, "the value of the key %.100q cannot be read: %w", key, err).Retry(keysFailed)
	}
	return r, n.Until, true, nil
}

// FindRecord returns a copy of the record at offset in b. Relocated records keep their original
// offsets.
func FindRecord(b batch.Batch, offset uint64) (batch.Record, error) {
	records := b.Records()
	for {
		var r batch.Record
		ok, err := records.Next(&r)
		if err != nil {
			return batch.Record{}, err
		}
		if !ok {
			return batch.Record{}, fmt.Errorf("batch %d has no record of offset %d", b.Sequence(), offset)
		}
		if records.Offset() == offset {
			return r.Clone(), nil
		}
	}
}

// withoutDedupID removes the dedup ID, which belongs to the original record only.
func withoutDedupID(headers []batch.Header) []batch.Header {
	if len(headers) > 0 && headers[0].Key == batch.DedupHeader {
		return slices.Clone(headers[1:])
	}
	return headers
}

// sums caches the values of recently updated counters.
type sums struct{ byKey map[string]sum }

func (s *sums) note(made map[string]sum) {
	if len(made) == 0 {
		return
	}
	if s.byKey == nil || len(s.byKey) >= maxSums {
		s.byKey = map[string]sum{}
	}
	for key, x := range made {
		if len(key) <= maxSumKey && len(s.byKey) < maxSums { // a stale entry is detected by its offset
			s.byKey[key] = x
		}
	}
}

// cut forgets the values at offsets from at onwards, which will be reused.
func (s *sums) cut(at uint64) {
	maps.DeleteFunc(s.byKey, func(_ string, x sum) bool { return x.offset >= at })
}

// SumsOf reads the results of the increments from stored records, to respond to a retry.
func SumsOf(records []batch.Record, derives []Derive) ([]int64, bool) {
	var out []int64
	for _, x := range derives {
		if !x.Op.adds() {
			continue
		}
		if x.Record >= len(records) {
			return nil, false
		}
		v, err := strconv.ParseInt(string(records[x.Record].Value), 10, 64)
		if err != nil {
			return nil, false
		}
		out = append(out, v)
	}
	return out, true
}
