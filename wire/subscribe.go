// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"fmt"
	"math"

	"margay.dev/wire/batch"
	"margay.dev/wire/topic"
)

// StartKind selects where a subscription starts.
type StartKind uint8

// The kinds of start.
const (
	StartLatest   StartKind = 0
	StartEarliest StartKind = 1
	StartOffset   StartKind = 2
	StartTime     StartKind = 3
)

// Start is where to start in one shard.
type Start struct {
	Shard uint32
	Kind  StartKind
	// At is the offset (StartOffset) or the Unix microseconds (StartTime); otherwise 0.
	At uint64
	// Generation is that of the record before the offset, or 0 if unknown. The broker uses it to
	// detect that the log has since been truncated there.
	Generation uint64
}

// Policy selects what happens when a subscriber's queue is full.
type Policy uint8

// The policies.
const (
	PolicyDefault    Policy = 0
	PolicyDropNew    Policy = 1
	PolicyDropOld    Policy = 2
	PolicyCatchUp    Policy = 3
	PolicyDisconnect Policy = 4
)

// Subscribe asks for the records of some shards. The response is [Subscribed], then [Deliver],
// [Gap] and [Progress], and finally [End]. On failure, [Error] replaces Subscribed. A lane carries
// one subscription.
type Subscribe struct {
	Log    batch.LogID
	Shards []Start // at least one
	Policy Policy
	// QueueRecords and QueueBytes bound the queue at the broker; 0 for its default.
	QueueRecords, QueueBytes uint32
	// UntilMark ends the subscription at the high-water mark as of its start.
	UntilMark bool
	// Filters select the records that match any of them. Empty selects all. Flag FlagFilters.
	Filters []Filter
	// Durable names a cursor that the broker keeps, or is empty. If the cursor exists, it overrides
	// the start positions in Shards. Flag FlagDurable.
	Durable string
	// Holder is set if the request covers only a part of a durable subscription that has already
	// opened its name. Flag FlagHolder, if its epoch is not zero.
	Holder Holder
	// HasCredit makes deliveries wait while the lane has no credit left. Credit is its first amount in
	// bytes, to which [Credit] frames add. Flag FlagCredit.
	HasCredit bool
	Credit    uint32
}

// Holder identifies a durable subscription by the lowest shard of its first request, and by the
// generation and epoch that [Subscribed] reported for that shard. That shard thereby orders the
// openers of a name for the leaders of all other shards.
type Holder struct {
	Shard             uint32
	Generation, Epoch uint64
}

// Replaces reports whether h is known to have opened the name after other.
func (h Holder) Replaces(other Holder) bool {
	if h.Shard != other.Shard || other.Epoch == 0 {
		return false
	}
	return h.Generation > other.Generation || (h.Generation == other.Generation && h.Epoch > other.Epoch)
}

const startSize = 4 + 1 + 8 + 8

func (f *Subscribe) fields(c *codec) *codec {
	if c.parsing() {
		*f = Subscribe{Shards: f.Shards, Filters: f.Filters[:0]}
	}
	c.logID(&f.Log)
	for i := range list(c, &f.Shards, startSize, unbounded) {
		s := &f.Shards[i]
		c.u32(&s.Shard)
		enum(c, &s.Kind, StartTime)
		c.u64(&s.At)
		c.u64(&s.Generation)
		c.check(s.Kind >= StartOffset || s.At == 0)
	}
	c.check(len(f.Shards) > 0)
	enum(c, &f.Policy, PolicyDisconnect)
	c.u32(&f.QueueRecords)
	c.u32(&f.QueueBytes)
	c.bool(&f.UntilMark)
	if c.flag(FlagFilters, len(f.Filters) > 0) {
		c.filters(&f.Filters)
	}
	if c.flag(FlagDurable, f.Durable != "") {
		c.name(&f.Durable)
	}
	if c.flag(FlagHolder, f.Holder.Epoch != 0) {
		c.u32(&f.Holder.Shard)
		c.u64(&f.Holder.Generation)
		c.nonzero(&f.Holder.Epoch)
	}
	if c.flagField(FlagCredit, &f.HasCredit) {
		c.u32(&f.Credit)
	}
	return c
}

// MaxFilters bounds the filters of one subscription.
const MaxFilters = 1024

// FilterKind selects how a filter's value is matched.
type FilterKind uint8

// The kinds of filter.
const (
	// FilterAll matches every key; the value is empty. Caches only: subscriptions omit the filter.
	FilterAll     FilterKind = 0
	FilterExact   FilterKind = 1 // the key is the value
	FilterPrefix  FilterKind = 2 // the key begins with the value
	FilterPattern FilterKind = 3 // the key matches the value, a topic pattern
)

// Filter selects records by key.
type Filter struct {
	Kind  FilterKind
	Value string
}

// Matches reports whether the filter selects this key. A nil key never matches. It does not
// allocate.
func (f Filter) Matches(key []byte) bool {
	if key == nil {
		return false
	}
	switch f.Kind {
	case FilterAll:
		return f.Value == ""
	case FilterExact:
		return f.Value == string(key)
	case FilterPrefix:
		return len(key) >= len(f.Value) && string(key[:len(f.Value)]) == f.Value
	case FilterPattern:
		return topic.Match(f.Value, key)
	}
	return false
}

// Within reports whether the topic pattern matches every key that the filter selects, so that a
// grant limited to that pattern permits the filter.
func (f Filter) Within(pattern string) bool {
	switch f.Kind {
	case FilterAll:
		return f.Value == "" && topic.ContainsPrefix(pattern, "")
	case FilterExact:
		return topic.Match(pattern, []byte(f.Value))
	case FilterPrefix:
		return topic.ContainsPrefix(pattern, f.Value)
	case FilterPattern:
		return topic.Contains(pattern, f.Value)
	}
	return false
}

// Validate returns an error if the filter is not valid in a Subscribe.
func (f Filter) Validate() error {
	switch {
	case f.Kind < FilterExact || f.Kind > FilterPattern:
		return fmt.Errorf("invalid key filter of kind %d: %w", f.Kind, ErrValue)
	case len(f.Value) > batch.MaxKey:
		return fmt.Errorf("key filter of %d bytes exceeds the limit of %d: %w", len(f.Value), batch.MaxKey, ErrValue)
	case f.Kind == FilterPattern:
		return topic.Validate(f.Value)
	}
	return nil
}

// ValidateKeys returns an error if the filter is not valid in a List, Count or Watch. Unlike
// Validate, it accepts FilterAll with an empty value.
func (f Filter) ValidateKeys() error {
	if f == (Filter{}) {
		return nil
	}
	return f.Validate()
}

// String returns the filter as logs write it.
func (f Filter) String() string {
	switch f.Kind {
	case FilterAll:
		return "every key"
	case FilterExact:
		return fmt.Sprintf("key %.200q", f.Value)
	case FilterPrefix:
		return fmt.Sprintf("prefix %.200q", f.Value)
	case FilterPattern:
		return fmt.Sprintf("pattern %.200q", f.Value)
	}
	return fmt.Sprintf("filter of kind %d", f.Kind)
}

// filters is a list of 1 to MaxFilters filters. Unlike that of other lists, its count is a varint.
func (c *codec) filters(p *[]Filter) {
	n := uint64(len(*p))
	c.uvarint(&n)
	c.check(n > 0 && n <= MaxFilters)
	if c.parsing() {
		resize(p, c.in.fitting(n, minFilter))
	}
	for i := range *p {
		c.filter(&(*p)[i], Filter.Validate)
	}
}

const minFilter = 1 + 1

// filter is a single filter, which parsing rejects unless validate accepts it.
func (c *codec) filter(f *Filter, validate func(Filter) error) {
	enum(c, &f.Kind, math.MaxUint8)
	c.string(&f.Value)
	if c.parsing() && c.in.err == nil { // a failed validation allocates
		c.check(validate(*f) == nil)
	}
}

// Started is where a subscription begins in one shard.
type Started struct {
	Shard      uint32
	Generation uint64
	// Offset is that of the first record to be delivered. Latest is the high-water mark at that
	// moment (exclusive).
	Offset, Latest uint64
	// Resumed reports that the subscription starts at an existing cursor. Epoch distinguishes the
	// cursor's successive holders. Both apply only to durable subscriptions.
	Resumed bool
	Epoch   uint64
}

// Subscribed is the response to [Subscribe].
type Subscribed struct {
	Shards []Started
	// Durable reports that each shard carries Resumed and Epoch. Flag FlagDurable.
	Durable bool
}

const startedSize = 4 + 3*8

func (f *Subscribed) fields(c *codec) *codec {
	for i := range list(c, &f.Shards, startedSize, unbounded) {
		s := &f.Shards[i]
		c.u32(&s.Shard)
		c.u64(&s.Generation)
		c.u64(&s.Offset)
		c.u64(&s.Latest)
	}
	if c.flagField(FlagDurable, &f.Durable) {
		for i := range f.Shards {
			c.bool(&f.Shards[i].Resumed)
			c.u64(&f.Shards[i].Epoch)
		}
	}
	return c
}

// Credit lets the broker send more on the lane of a subscription with [Subscribe.HasCredit]. It has no
// response.
type Credit struct {
	// Bytes is added to the lane's credit.
	Bytes uint32
}

func (f *Credit) fields(c *codec) *codec {
	c.u32(&f.Bytes)
	return c
}

// Unsubscribe ends the lane's subscription. The response is [End] for all shards.
type Unsubscribe struct{}
