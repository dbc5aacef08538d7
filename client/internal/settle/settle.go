// SPDX-License-Identifier: Apache-2.0

// Package settle is the state machine for a consumer's settlements. It batches them into frames,
// limits the frames in flight, retries them and interprets responses. It never reports a definite
// failure if an earlier attempt may have succeeded. It does no I/O.
package settle

import (
	"cmp"
	"slices"
	"sort"
	"sync/atomic"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// Claims are what the tokens of one frame have in common.
type Claims struct {
	Shard      uint32
	Group      uint64
	Resets     uint32
	Generation uint64
}

// Token settles one message.
type Token struct {
	HandOut, Offset uint64
	Op              wire.SettleOp
	After           uint64 // delay of a Nack or Postpone, in microseconds; 0 makes a Nack use the backoff
	Reason, Reply   string // as in [wire.SettleRun]
}

// Flight is one frame, from its first token until its response.
type Flight struct {
	Claims
	// Ticket is the correlation id of the latest attempt.
	Ticket uint64
	// Done is closed when Result is final.
	Done chan struct{}

	tokens []indexed
	runs   int // an upper bound on the number of runs after sorting
	bytes  int // size of its replies
	rising bool
	maybe  bool // an earlier attempt may have been applied
	old    bool // predates the shard's current lane
	cut    []wire.SettleRun
	failed []fault
	err    *code.Error

	results     int    // tokens other than releases
	firstResult uint64 // offset of the first of those

	readOnly atomic.Pointer[code.Error] // latest refusal by a read-only site; waiters read it without the book's lock
}

// Delay returns a text to append to the error of an unfinished flight, if a read-only site has refused
// it. The flight is resent, so that the work counts if the mode is lifted. Delay is safe for concurrent use.
func (f *Flight) Delay() string {
	if err := f.readOnly.Load(); err != nil {
		return ", because " + err.Message
	}
	return ""
}

type indexed struct {
	Token
	index uint32
}

type fault struct {
	index   uint32
	offset  uint64
	code    code.Code
	release bool // the token is a release
}

// Len is the number of its tokens.
func (f *Flight) Len() int { return len(f.tokens) }

// Ended reports whether the flight has its results.
func (f *Flight) Ended() bool { return f.tokens == nil }

// frameReplies is the size of replies at which a frame takes no more tokens. On a slow link, a larger frame
// would delay the confirmation of its first ones.
const frameReplies = 256 << 10

func (f *Flight) full() bool {
	return len(f.tokens) >= wire.MaxSettleTokens || f.runs >= wire.MaxSettleRuns || f.bytes >= frameReplies
}

// add takes a token and returns its index.
func (f *Flight) add(t Token) uint32 {
	i := uint32(len(f.tokens))
	f.bytes += len(t.Reply)
	if t.Op != wire.SettleRelease {
		if f.results == 0 {
			f.firstResult = t.Offset
		}
		f.results++
	}
	if i == 0 {
		f.runs, f.rising = 1, true
	} else {
		last := &f.tokens[i-1].Token
		if t.Op != last.Op || t.Op.Replies() || t.HandOut != last.HandOut+1 || t.Offset != last.Offset+1 || t.After != last.After || t.Reason != last.Reason {
			f.runs++
		}
		f.rising = f.rising && t.HandOut > last.HandOut
	}
	f.tokens = append(f.tokens, indexed{t, i})
	return i
}

// goesOn reports whether t continues the run r.
func goesOn(r *wire.SettleRun, t *Token) bool {
	return t.Op == r.Op && !t.Op.Replies() && t.HandOut == r.HandOut+uint64(r.Count) && t.Offset == r.Offset+uint64(r.Count) && t.After == r.AfterUs && t.Reason == r.Reason
}

// Runs returns the tokens as runs of consecutive deliveries and offsets with the same settlement.
// The result is cached and must not be modified.
func (f *Flight) Runs() []wire.SettleRun {
	if f.cut != nil {
		return f.cut
	}
	if !f.rising {
		slices.SortFunc(f.tokens, func(a, b indexed) int { return cmp.Compare(a.HandOut, b.HandOut) })
	}
	f.cut = make([]wire.SettleRun, 0, f.runs)
	for i := range f.tokens {
		t := &f.tokens[i].Token
		if n := len(f.cut); n > 0 && goesOn(&f.cut[n-1], t) {
			f.cut[n-1].Count++
			continue
		}
		f.cut = append(f.cut, wire.SettleRun{Op: t.Op, HandOut: t.HandOut, Offset: t.Offset, Count: 1, AfterUs: t.After, Reason: t.Reason, Reply: t.Reply})
	}
	return f.cut
}

// Result returns the error for the token at index, once Done is closed. Its class is unknown if a
// successful earlier attempt could explain the refusal.
func (f *Flight) Result(index uint32) *code.Error {
	if f.err != nil {
		return f.err
	}
	i := sort.Search(len(f.failed), func(i int) bool { return f.failed[i].index >= index })
	if i == len(f.failed) || f.failed[i].index != index {
		return nil
	}
	return f.refusal(f.failed[i].code)
}

// First is the first error among its tokens, once Done is closed.
func (f *Flight) First() *code.Error {
	switch {
	case f.err != nil:
		return f.err
	case len(f.failed) > 0:
		return f.refusal(f.failed[0].code)
	}
	return nil
}

// LostResults returns the number of failed tokens and the first one's offset and error, once the flight has
// ended. It omits releases, because the end of a claim returns its message too.
func (f *Flight) LostResults() (n int, offset uint64, first *code.Error) {
	if f.err != nil {
		return f.results, f.firstResult, f.err
	}
	for _, x := range f.failed {
		if x.release {
			continue
		}
		if n == 0 {
			offset, first = x.offset, f.refusal(x.code)
		}
		n++
	}
	return n, offset, first
}

func (f *Flight) refusal(c code.Code) *code.Error {
	e := code.New(c, "a message of shard %d", f.Shard)
	if c == code.StorageFull { // only a reply is refused so
		e = code.New(c, "a reply in shard %d was not stored, and its message is now a dead letter", f.Shard)
	}
	if f.maybe && c == code.NoLongerOwner {
		e.Class = code.ClassUnknown
	}
	return e
}

// fail notes which tokens were refused. The flight's runs are those that were written.
func (f *Flight) fail(failed []wire.SettleFailed) *code.Error {
	first := make([]int, len(f.cut)) // by run: the index of its first token
	for i, n := 0, 0; i < len(f.cut); i++ {
		first[i] = n
		n += int(f.cut[i].Count)
	}
	for _, x := range failed {
		if int64(x.Run) >= int64(len(f.cut)) || x.Index >= f.cut[x.Run].Count {
			return code.New(code.Protocol, "invalid settlement response: range %d of the request has no claim token %d", x.Run, x.Index)
		}
		t := &f.tokens[first[x.Run]+int(x.Index)]
		f.failed = append(f.failed, fault{t.index, t.Offset, x.Code, t.Op == wire.SettleRelease})
	}
	slices.SortFunc(f.failed, func(a, b fault) int { return cmp.Compare(a.index, b.index) })
	return nil
}

// line holds one shard's pending settlements.
type line struct {
	open      *Flight   // takes tokens
	waiting   []*Flight // full, or to be written again; before open
	sent      []*Flight // unanswered
	old       int       // frames in waiting and sent that predate the lane
	up        bool
	failures  int
	notBefore time.Time
}

func (l *line) idle() bool { return l.open == nil && len(l.waiting) == 0 && len(l.sent) == 0 }
