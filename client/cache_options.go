// SPDX-License-Identifier: Apache-2.0

package client

import (
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// PutOption configures [Cache.Put] and [Cache.PutAsync].
type PutOption interface{ applyPut(o *putOptions) }

// DeleteOption configures [Cache.Delete].
type DeleteOption interface{ applyDelete(o *recordOptions) }

// AddOption configures [Cache.Add].
type AddOption interface{ applyAdd(o *putOptions) }

// GetOption configures [Cache.Get].
type GetOption interface{ applyGet(o *getOptions) }

// ListOption configures [Cache.List].
type ListOption interface{ applyList(o *listOptions) }

// Condition makes a write conditional. See [IfVersion] and [IfAbsent].
type Condition interface {
	RecordOption
	PutOption
	DeleteOption
}

// LifeOption sets the lifetime of a write. See [TTL] and [NoTTL].
type LifeOption interface {
	PutOption
	AddOption
	RecordOption
}

// ReadOption configures both [Cache.Get] and [Cache.List]. See [Stale].
type ReadOption interface {
	GetOption
	ListOption
}

// Selector selects keys: [Key], [Prefix] or [Pattern]. Without one, all keys are selected.
//
// The keys under "margay-processor/" are reserved for a processor's own records. A list, a count, a watch or a
// mirror has them only if the selector's text begins with that prefix.
type Selector interface {
	ListOption
	WatchOption
	FindOption
	filter() wire.Filter
}

// lives is the source of a record's time to live.
type lives uint8

const (
	livesDefault lives = iota // the cache's setting
	livesGiven
	livesForEver
	livesInitial // given, but only for an increment that creates its key
)

type putOptions struct {
	recordOptions
	lives   lives
	ttl     time.Duration
	headers []Header
	listed  bool // a list has returned the key, so it can be deleted even if no put would accept it
}

type getOptions struct {
	stale   bool
	atLeast uint64
}

type listOptions struct {
	selection
	stale, keysOnly, after bool
	afterKey               string
}

// selection is at most one selector.
type selection struct {
	filter wire.Filter
	count  int
}

func (s *selection) set(f wire.Filter) { s.filter, s.count = f, s.count+1 }

func (s *selection) check(what string) *Error {
	if s.count > 1 {
		return code.New(code.BadRequest, "%s: got %d selectors: use only one of Key, Prefix and Pattern", what, s.count)
	}
	if err := s.filter.ValidateKeys(); err != nil {
		return code.New(code.BadRequest, "%s: %w", what, err)
	}
	if s.filter.Kind == wire.FilterExact && s.filter.Value == "" {
		return code.New(code.BadRequest, "%s: the key is empty", what)
	}
	return nil
}

type condition recordOption

func (f condition) applyRecord(o *recordOptions) { f(o) }
func (f condition) applyPut(o *putOptions)       { f(&o.recordOptions) }
func (f condition) applyDelete(o *recordOptions) { f(o) }

type lifeOption struct {
	lives lives
	ttl   time.Duration
}

func (f lifeOption) applyPut(o *putOptions) { o.lives, o.ttl = f.lives, f.ttl }
func (f lifeOption) applyAdd(o *putOptions) { o.lives, o.ttl = f.lives, f.ttl }

func (f lifeOption) applyRecord(o *recordOptions) {
	o.givenTTL, o.call.Deadlines = &f.ttl, false
	if f.lives == livesGiven {
		o.problem = checkTTL(f.ttl)
	}
}

// TTL makes a record expire d after it is stored, by the broker's clock. An expired key is absent
// and its watchers receive [Expired]. An expired message is not delivered. The duration must be
// positive, and is rounded up to microseconds.
func TTL(d time.Duration) LifeOption { return lifeOption{livesGiven, d} }

// NoTTL stores a value without expiry, overriding the cache's default TTL.
func NoTTL() LifeOption { return lifeOption{lives: livesForEver} }

type initialTTL time.Duration

func (d initialTTL) applyAdd(o *putOptions) { o.lives, o.ttl = livesInitial, time.Duration(d) }

// InitialTTL is like [TTL], but applies only if the increment creates the key. An existing key keeps its
// expiry time, or its lack of one. The broker decides this atomically with the increment, so the first
// [Cache.Add] of a rate limit opens a window of length d. Of InitialTTL, [TTL] and [NoTTL], the last applies.
func InitialTTL(d time.Duration) AddOption { return initialTTL(d) }

// WriteOption configures [Cache.Put], [Cache.Delete] and [Cache.Add]. See [DedupID].
type WriteOption interface {
	PutOption
	DeleteOption
	AddOption
}

type dedupOption string

func (id dedupOption) applyPut(o *putOptions) { id.applyDelete(&o.recordOptions) }
func (id dedupOption) applyAdd(o *putOptions) { id.applyDelete(&o.recordOptions) }

func (id dedupOption) applyDelete(o *recordOptions) {
	o.dedupID = string(id)
	if id == "" {
		o.problem = code.New(code.BadRequest, "write to a cache: the dedup id is empty")
	}
}

// DedupID makes a write safe to repeat from any process, like [Record.DedupID]. Within the cache's
// dedup window, a repeat changes nothing and returns the first result, even if its condition no
// longer holds. Use each id for one operation on one key.
//
// Below format version 10, if the shard's leader has since changed, and compaction has removed an
// increment's record, a repeat still adds nothing, but fails as [Cache.Add] describes.
func DedupID(id string) WriteOption { return dedupOption(id) }

type putOption func(o *putOptions)

func (f putOption) applyPut(o *putOptions) { f(o) }

// Headers stores the given headers with the value.
func Headers(headers ...Header) PutOption {
	return putOption(func(o *putOptions) { o.headers = append(o.headers, headers...) })
}

type readOption struct{}

func (readOption) applyGet(o *getOptions)   { o.stale = true }
func (readOption) applyList(o *listOptions) { o.stale = true }

// Stale permits a response that lacks the latest writes. [Entry.Version] shows how recent it is. At
// present the leader serves all reads, stale or not.
func Stale() ReadOption { return readOption{} }

type getOption func(o *getOptions)

func (f getOption) applyGet(o *getOptions) { f(o) }

// AtLeast waits until the responding replica has the given version, which may come from a write to
// any key in the same shard. Use it with [Stale] to read your own writes. If a restore has lost that
// version, the error is [ErrCut].
func AtLeast(version uint64) GetOption { return getOption(func(o *getOptions) { o.atLeast = version }) }

type listOption func(o *listOptions)

func (f listOption) applyList(o *listOptions) { f(o) }

// KeysOnly omits the values from a list.
func KeysOnly() ListOption { return listOption(func(o *listOptions) { o.keysOnly = true }) }

// After starts a list after the given key, which need not exist. Use it to resume a list.
func After(key string) ListOption {
	return listOption(func(o *listOptions) { o.after, o.afterKey = true, key })
}

type selector wire.Filter

func (s selector) filter() wire.Filter      { return wire.Filter(s) }
func (s selector) applyList(o *listOptions) { o.set(wire.Filter(s)) }

func (s selector) applyWatch(w *watchConfig) { w.set(wire.Filter(s)) }

// Key selects one key.
func Key(key string) Selector { return selector{Kind: wire.FilterExact, Value: key} }

// Prefix selects the keys that begin with prefix, byte for byte.
func Prefix(prefix string) Selector { return selector{Kind: wire.FilterPrefix, Value: prefix} }

// Pattern selects the keys that match a topic pattern. See [Keys] for the syntax.
func Pattern(pattern string) Selector { return selector{Kind: wire.FilterPattern, Value: pattern} }
