// SPDX-License-Identifier: Apache-2.0

package prefetch

import (
	"slices"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Extension is a request to extend one message's claim.
type Extension struct {
	claim *Claim
	shard *Shard
	forUs uint64
	auto  bool // requested for a handler or a suspect; see repeatExtensions
	sent  time.Time
	// repeatedAt is when repeatExtensions last sent a copy; zero if it sent none.
	repeatedAt time.Time
	done       func(err *code.Error)
}

// extendFrame is a frame of extensions that awaits its response.
type extendFrame struct {
	corr       uint64
	extensions []*Extension
}

// Extend queues a request that makes an unsettled claim last for d, or for the ack wait if d is zero. auto marks the
// request of a handler, which repeats it later. done receives the result, and must neither block nor call the
// Buffer.
func (b *Buffer) Extend(c *Claim, d time.Duration, auto bool, now time.Time, done func(*code.Error)) *Extension {
	us := uint64((d + time.Microsecond - 1) / time.Microsecond)
	x := &Extension{claim: c, shard: c.from.shard, forUs: us, auto: auto, done: done}
	if auto && c.Awaited(now) {
		done(nil) // see holdExtensions
		return x
	}
	x.shard.extensions = append(x.shard.extensions, x)
	if x.shard.lane != nil {
		x.shard.lane.wakeWriter()
	}
	return x
}

// Withdraw drops the request if it has not been sent.
func (x *Extension) Withdraw() {
	x.shard.extensions = slices.DeleteFunc(x.shard.extensions, func(o *Extension) bool { return o == x })
}

// appendExtensions appends the pending extensions, combined into as few frames as possible.
func (l *Lane) appendExtensions(buf []byte, now time.Time) []byte {
	for _, s := range l.shards {
		for len(s.extensions) > 0 && !l.leaveOut {
			first := s.extensions[0]
			n := 1
			for n < len(s.extensions) && n < wire.MaxSettleTokens && s.extensions[n].joins(first) {
				n++
			}
			asked := slices.Clone(s.extensions[:n])
			s.extensions = slices.Delete(s.extensions, 0, n)
			c := &first.claim.from.claims
			f := wire.Extend{GroupID: c.Group, Shard: c.Shard, Resets: c.Resets, Generation: c.Generation, ForUs: first.forUs}
			for _, x := range asked {
				x.sent = now
				f.Tokens = append(f.Tokens, batch.SettledToken{HandOut: x.claim.deliveryID, Offset: x.claim.offset})
			}
			l.extends++
			l.asked = append(l.asked, extendFrame{corr: CorrExtend + l.extends, extensions: asked})
			buf = wire.AppendFrame(buf, CorrExtend+l.extends, &f)
		}
	}
	return buf
}

func (x *Extension) joins(o *Extension) bool {
	return x.claim.from.claims == o.claim.from.claims && x.forUs == o.forUs
}

// takeAsked removes and returns the extensions that a response concerns, or nil if there are none.
func (l *Lane) takeAsked(corr uint64) []*Extension {
	i := slices.IndexFunc(l.asked, func(f extendFrame) bool { return f.corr == corr })
	if i < 0 {
		return nil
	}
	asked := l.asked[i].extensions
	l.asked = slices.Delete(l.asked, i, i+1)
	return asked
}

// Extended processes the response to an Extend frame. An error ends the lane.
func (l *Lane) Extended(corr uint64, f *wire.Extended, now time.Time) *code.Error {
	if l.startAnswered(corr, f.Failed, nil, now) {
		return nil
	}
	asked := l.takeAsked(corr)
	if asked == nil {
		return l.notOwed(corr)
	}
	l.b.wakeIsolation()
	failed := map[uint32]code.Code{}
	for _, x := range f.Failed {
		failed[x.Index] = x.Code
	}
	for i, x := range asked {
		if c, no := failed[uint32(i)]; no {
			x.done(code.New(c, "extend the claim of %d/%d", x.shard.id, x.claim.offset))
			continue
		}
		d := time.Duration(x.forUs) * time.Microsecond
		if d == 0 {
			d = l.b.ackWait
		}
		x.claim.extended = x.sent.Add(d)
		x.done(nil)
	}
	return nil
}

// extensionsRefused fails all extensions of a refused frame.
func (l *Lane) extensionsRefused(corr uint64, err *code.Error, now time.Time) *code.Error {
	if l.startAnswered(corr, nil, err, now) {
		return nil
	}
	asked := l.takeAsked(corr)
	if asked == nil {
		return l.notOwed(corr)
	}
	for _, x := range asked {
		x.done(err)
	}
	return nil
}

// requeueExtensions moves a shard's unanswered extensions back to the shard, for its next lane.
func (l *Lane) requeueExtensions(s *Shard) {
	var unanswered []*Extension
	l.asked = slices.DeleteFunc(l.asked, func(f extendFrame) bool {
		if f.extensions[0].shard != s {
			return false
		}
		unanswered = append(unanswered, f.extensions...)
		return true
	})
	if l.b.err != nil { // no lane follows
		for _, x := range unanswered {
			x.done(l.b.err)
		}
		return
	}
	s.extensions = append(s.extensions, unanswered...)
	s.holdExtensions()
}
