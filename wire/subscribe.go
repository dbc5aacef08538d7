// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"
	"fmt"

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
	Shards []Start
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
	return h.Generation > other.Generation || h.Generation == other.Generation && h.Epoch > other.Epoch
}

const (
	startSize  = 4 + 1 + 8 + 8
	holderSize = 4 + 8 + 8
)

// Type returns TypeSubscribe.
func (*Subscribe) Type() Type { return TypeSubscribe }

// Flags returns the flags of the optional parts that follow the fixed ones.
func (f *Subscribe) Flags() (flags uint8) {
	if len(f.Filters) > 0 {
		flags |= FlagFilters
	}
	if f.Durable != "" {
		flags |= FlagDurable
	}
	if f.Holder.Epoch != 0 {
		flags |= FlagHolder
	}
	if f.HasCredit {
		flags |= FlagCredit
	}
	return flags
}

// Size returns the size of the body.
func (f *Subscribe) Size() int {
	n := 16 + 4 + startSize*len(f.Shards) + 1 + 4 + 4 + 1
	if len(f.Filters) > 0 {
		n += filtersSize(f.Filters)
	}
	if f.Durable != "" {
		n += stringSize(f.Durable)
	}
	if f.Holder.Epoch != 0 {
		n += holderSize
	}
	if f.HasCredit {
		n += 4
	}
	return n
}

// Append appends the body.
func (f *Subscribe) Append(dst []byte) []byte {
	dst = append(dst, f.Log[:]...)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Shards)))
	for i := range f.Shards {
		s := &f.Shards[i]
		dst = binary.LittleEndian.AppendUint32(dst, s.Shard)
		dst = append(dst, byte(s.Kind))
		dst = binary.LittleEndian.AppendUint64(dst, s.At)
		dst = binary.LittleEndian.AppendUint64(dst, s.Generation)
	}
	dst = append(dst, byte(f.Policy))
	dst = binary.LittleEndian.AppendUint32(dst, f.QueueRecords)
	dst = binary.LittleEndian.AppendUint32(dst, f.QueueBytes)
	dst = appendBool(dst, f.UntilMark)
	if len(f.Filters) > 0 {
		dst = appendFilters(dst, f.Filters)
	}
	if f.Durable != "" {
		dst = appendString(dst, f.Durable)
	}
	if h := f.Holder; h.Epoch != 0 {
		dst = binary.LittleEndian.AppendUint32(dst, h.Shard)
		dst = binary.LittleEndian.AppendUint64(dst, h.Generation)
		dst = binary.LittleEndian.AppendUint64(dst, h.Epoch)
	}
	if f.HasCredit {
		dst = binary.LittleEndian.AppendUint32(dst, f.Credit)
	}
	return dst
}

// Parse reads a body without flags.
func (f *Subscribe) Parse(body []byte) error { return f.ParseFlags(0, body) }

// ParseFlags reads the body. It rejects a subscription without shards.
func (f *Subscribe) ParseFlags(flags uint8, body []byte) error {
	c := cursor{body: body, typ: TypeSubscribe}
	c.flags(flags)
	f.Log = c.logID()
	f.Shards = f.Shards[:0]
	n := c.count(startSize)
	if n == 0 {
		c.fail(ErrValue)
	}
	for ; n > 0 && c.err == nil; n-- {
		s := Start{Shard: c.u32(), Kind: StartKind(c.enum(uint8(StartTime))), At: c.u64(), Generation: c.u64()}
		if s.Kind < StartOffset && s.At != 0 {
			c.fail(ErrValue)
		}
		f.Shards = append(f.Shards, s)
	}
	f.Policy = Policy(c.enum(uint8(PolicyDisconnect)))
	f.QueueRecords = c.u32()
	f.QueueBytes = c.u32()
	f.UntilMark = c.bool()
	f.Filters, f.Durable, f.Holder = f.Filters[:0], "", Holder{}
	if flags&FlagFilters != 0 {
		f.Filters = c.filters(f.Filters)
	}
	if flags&FlagDurable != 0 {
		f.Durable = c.name()
	}
	if flags&FlagHolder != 0 {
		if f.Holder = (Holder{Shard: c.u32(), Generation: c.u64(), Epoch: c.u64()}); f.Holder.Epoch == 0 {
			c.fail(ErrValue)
		}
	}
	f.HasCredit, f.Credit = flags&FlagCredit != 0, 0
	if f.HasCredit {
		f.Credit = c.u32()
	}
	return c.done()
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

func filtersSize(filters []Filter) int {
	n := uvarintSize(uint64(len(filters)))
	for i := range filters {
		n += filterSize(&filters[i])
	}
	return n
}

func appendFilters(dst []byte, filters []Filter) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(filters)))
	for i := range filters {
		dst = appendFilter(dst, &filters[i])
	}
	return dst
}

// filters reads 1 to MaxFilters of them.
func (c *cursor) filters(into []Filter) []Filter {
	n := c.uvarint()
	if n == 0 || n > MaxFilters {
		c.fail(ErrValue)
	}
	for ; n > 0 && c.err == nil; n-- {
		f := Filter{Kind: FilterKind(c.u8()), Value: c.string()}
		if c.err == nil && f.Validate() != nil {
			c.fail(ErrValue)
		}
		into = append(into, f)
	}
	return into
}

func filterSize(f *Filter) int { return 1 + stringSize(f.Value) }

func appendFilter(dst []byte, f *Filter) []byte {
	return appendString(append(dst, byte(f.Kind)), f.Value)
}

// keys reads the single filter that selects keys of a cache.
func (c *cursor) keys() Filter {
	f := Filter{Kind: FilterKind(c.u8()), Value: c.string()}
	if c.err == nil && f.ValidateKeys() != nil {
		c.fail(ErrValue)
	}
	return f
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

const (
	startedSize = 4 + 3*8
	durableSize = 1 + 8
)

// Type returns TypeSubscribed.
func (*Subscribed) Type() Type { return TypeSubscribed }

// Flags returns FlagDurable if Durable is set.
func (f *Subscribed) Flags() uint8 {
	if f.Durable {
		return FlagDurable
	}
	return 0
}

// Size returns the size of the body.
func (f *Subscribed) Size() int {
	n := startedSize
	if f.Durable {
		n += durableSize
	}
	return 4 + n*len(f.Shards)
}

// Append appends the body.
func (f *Subscribed) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Shards)))
	for i := range f.Shards {
		s := &f.Shards[i]
		dst = binary.LittleEndian.AppendUint32(dst, s.Shard)
		dst = binary.LittleEndian.AppendUint64(dst, s.Generation)
		dst = binary.LittleEndian.AppendUint64(dst, s.Offset)
		dst = binary.LittleEndian.AppendUint64(dst, s.Latest)
	}
	for i := 0; f.Durable && i < len(f.Shards); i++ {
		dst = binary.LittleEndian.AppendUint64(appendBool(dst, f.Shards[i].Resumed), f.Shards[i].Epoch)
	}
	return dst
}

// Parse reads a body without flags.
func (f *Subscribed) Parse(body []byte) error { return f.ParseFlags(0, body) }

// ParseFlags reads the body.
func (f *Subscribed) ParseFlags(flags uint8, body []byte) error {
	c := cursor{body: body, typ: TypeSubscribed}
	c.flags(flags)
	f.Durable = flags&FlagDurable != 0
	f.Shards = f.Shards[:0]
	for n := c.count(startedSize); n > 0 && c.err == nil; n-- {
		f.Shards = append(f.Shards, Started{Shard: c.u32(), Generation: c.u64(), Offset: c.u64(), Latest: c.u64()})
	}
	for i := 0; f.Durable && i < len(f.Shards); i++ {
		f.Shards[i].Resumed, f.Shards[i].Epoch = c.bool(), c.u64()
	}
	return c.done()
}

// Credit lets the broker send more on the lane of a subscription with [Subscribe.HasCredit]. It has no
// response.
type Credit struct {
	// Bytes is added to the lane's credit.
	Bytes uint32
}

// Type returns TypeCredit.
func (*Credit) Type() Type { return TypeCredit }

// Size returns the size of the body.
func (*Credit) Size() int { return 4 }

// Append appends the body.
func (f *Credit) Append(dst []byte) []byte { return binary.LittleEndian.AppendUint32(dst, f.Bytes) }

// Parse reads the body.
func (f *Credit) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeCredit}
	f.Bytes = c.u32()
	return c.done()
}

// Unsubscribe ends the lane's subscription. The response is [End] for all shards.
type Unsubscribe struct{}

// Type returns TypeUnsubscribe.
func (*Unsubscribe) Type() Type { return TypeUnsubscribe }

// Size returns 0: there is no body.
func (*Unsubscribe) Size() int { return 0 }

// Append appends nothing.
func (*Unsubscribe) Append(dst []byte) []byte { return dst }

// Parse accepts an empty body.
func (*Unsubscribe) Parse(body []byte) error { return parseEmpty(TypeUnsubscribe, body) }
