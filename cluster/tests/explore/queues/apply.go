// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"margay.dev/broker/group"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
)

var errNone = errors.New("there is no such action")

// Apply performs an action.
func (w *World) Apply(a Action) error {
	if w.base != nil {
		w.since = append(slices.Clip(w.since), a)
	}
	if err := w.apply(a); err != nil {
		return err
	}
	w.forget()
	return nil
}

func (w *World) apply(a Action) error {
	switch a.Kind {
	case doPublish:
		return w.publish()
	case doWrite:
		return w.write()
	case doFlush:
		return w.flush()
	case doScan:
		return w.scan()
	case doJoin:
		return w.join(int(a.N))
	case doLeave:
		w.left[Leave]--
		return w.leave(int(a.N))
	case doDie:
		w.left[Die]--
		return w.die(int(a.N), a.How)
	case doWait:
		return w.wait()
	case doCrash:
		w.left[Crash]--
		return w.crash(a.How == crashKeeps)
	case doWriteFails:
		w.left[WriteFails]--
		return w.writeFails()
	case doRoll:
		w.left[Roll]--
		return w.roll()
	case doTrim:
		w.left[Trim]--
		return w.trim()
	case doAck, doNack, doReject, doExtend, doPair, doForge, doRelease, doPostpone:
		return w.deliveryAction(a)
	default:
		return w.command(a)
	}
}

// forget drops the deliveries that can no longer be used, so that states that differ only in them
// are equal.
func (w *World) forget() {
	if w.left[Late] > 0 {
		return
	}
	rest := make([]delivery, 0, len(w.deliveries))
	for _, h := range w.deliveries {
		if h.live || (h.generation == w.cfg.Generation && h.endedAt > uint64(w.flushed)) {
			rest = append(rest, h)
		}
	}
	w.deliveries = rest
}

func (w *World) join(i int) error {
	c := w.consumers[i]
	c.joined = len(w.file) + len(w.unwritten)
	c.member = &group.Consumer{Name: c.name, Concurrency: w.setup.Credit, Credit: c.credit}
	if n := w.setup.StartWindow; n > 0 {
		c.member.Concurrency, c.member.Starts = 1, startWindow(n)
	}
	return w.step(&shard.JoinGroup{Group: groupName, Consumer: c.member, To: w.addRequest(request{what: doJoin})}, permits{})
}

func (w *World) leave(i int) error {
	c := w.consumers[i]
	member := c.member
	for j := range w.deliveries {
		if h := &w.deliveries[j]; h.live && int(h.to) == i {
			w.ended(h)
			w.noteSettled(h, declined)
		}
	}
	c.member = nil
	return w.step(&shard.LeaveGroup{Consumer: member, Orderly: true, To: w.addRequest(request{what: doLeave})}, permits{})
}

// die breaks a consumer's connection. An attempt counts for exactly the messages that it can have started.
func (w *World) die(i int, how uint8) error {
	c := w.consumers[i]
	member := c.member
	var delivered uint64
	if how == dieSent {
		delivered = w.highest
	}
	may := permits{}
	for j := range w.deliveries {
		h := &w.deliveries[j]
		if !h.live || int(h.to) != i {
			continue
		}
		w.ended(h)
		if how == dieUnsent {
			w.noteSettled(h, declined)
		}
		if how == dieSent && !h.prefetched {
			may.ends = append(may.ends, ending{offset: h.offset, attempt: h.attempt})
			h.entry = true
		}
	}
	c.member = nil
	return w.step(&shard.LeaveGroup{Consumer: member, Delivered: delivered, To: w.addRequest(request{what: doDie})}, may)
}

// ended ends a claim. The end is committed once the log is flushed up to its length after this
// step.
func (w *World) ended(h *delivery) {
	h.live, h.entry, h.returns, h.endedAt = false, false, false, justNow
}

// justNow is a placeholder for the log's length at the end of the current step.
const justNow = math.MaxUint64

// due returns the next time at which something is due, and the faults that waiting for it would
// use.
func (w *World) due() (at int64, needs Budget) {
	at = math.MaxInt64
	see := func(t int64, f Fault) {
		switch {
		case t <= w.now || t > at:
		case t < at:
			at, needs = t, Budget{}
			fallthrough
		default:
			if f < faults {
				needs[f] = 1
			}
		}
	}
	for _, h := range w.deliveries {
		if h.live {
			see(h.deadline, Timeout)
		}
	}
	for _, m := range w.ledger.messages {
		if m.logged.fate == outstanding {
			see(m.dueAt(), faults)
			see(m.expiresAt(), Expire)
		}
	}
	if w.throttled() && w.ledger.some(outstanding) {
		see(w.core.Next(), faults)
	}
	return at, needs
}

func (w *World) mayWait() bool {
	at, needs := w.due()
	if at == math.MaxInt64 {
		return false
	}
	for f, n := range needs {
		if w.left[f] < n {
			return false
		}
	}
	return true
}

func (w *World) wait() error {
	at, needs := w.due()
	if at == math.MaxInt64 {
		return errNone
	}
	for f, n := range needs {
		w.left[f] -= n
	}
	return w.until(at)
}

// until advances the time to at. It steps the core only at the times that the core asks for, so a
// late timer is a violation.
func (w *World) until(at int64) error {
	for n := 0; ; n++ {
		wake := w.core.Next()
		if wake == 0 || wake > at {
			break
		}
		if n > 100 {
			return fmt.Errorf("the core keeps asking for a step at %d", wake)
		}
		w.now = max(w.now, wake)
		if err := w.once(shard.Time{}, permits{ends: w.timedOut()}); err != nil {
			return err
		}
	}
	w.now = at
	return nil
}

// timedOut ends the claims whose deadline has passed, and returns the attempts that fail.
func (w *World) timedOut() (ends []ending) {
	for i := range w.deliveries {
		h := &w.deliveries[i]
		if !h.live || h.deadline > w.now {
			continue
		}
		w.ended(h)
		if !h.prefetched {
			ends = append(ends, ending{offset: h.offset, attempt: h.attempt, due: w.now})
			h.entry, h.returns = true, true
		}
	}
	return ends
}

// trim deletes the log's first message.
func (w *World) trim() error {
	offset := w.ledger.start + 1
	sequence := uint64(len(w.file))
	if offset < uint64(len(w.ledger.messages)) {
		sequence = w.ledger.messages[offset].sequence
	}
	for i := range w.deliveries {
		if h := &w.deliveries[i]; h.live && h.offset < offset {
			w.ended(h)
		}
	}
	return w.step(&shard.Trim{Offset: offset, Sequence: sequence, To: w.addRequest(request{what: doTrim})}, permits{below: offset})
}

// postponeFor differs from the other durations of the setups (us).
const postponeFor = 1700

func (w *World) deliveryAction(a Action) error {
	h := &w.deliveries[a.N]
	t := group.Token{HandOut: h.deliveryID, Offset: h.offset}
	x := group.Settlement{Group: groupID, Resets: h.resets, Generation: h.generation}
	live := h.live
	if !live {
		w.left[Late]--
	}
	switch a.Kind {
	case doExtend:
		return w.extend(h, x, t)
	case doPair:
		w.left[Pair]--
		return w.pair(h)
	case doForge:
		return w.forge(a.How, x, t)
	default:
	}
	may := permits{}
	req := request{what: a.Kind}
	switch a.Kind {
	case doAck:
		t.Op = group.Ack
		if !live && !w.lateAckCounts(h) {
			req.fails = true
			break
		}
		may.acks = []uint64{h.offset}
	case doNack, doReject:
		t.Op, t.After, t.Reason = group.Nack, 0, "no"
		if a.Kind == doReject {
			t.Op = group.Reject
		}
		if req.fails = !live; live {
			w.left[map[Kind]Fault{doNack: Nack, doReject: Reject}[a.Kind]]--
			due := w.now + w.backoff(h.attempt)
			may.ends = []ending{{offset: h.offset, attempt: h.attempt, reject: a.Kind == doReject, due: due}}
		}
	case doPostpone:
		t.Op = group.Postpone
		if a.How != forNoTime {
			t.After = postponeFor
		}
		if req.fails = !live; live {
			w.left[Reschedule]--
			may.ends = []ending{{offset: h.offset, attempt: h.attempt - 1, postponed: true, due: w.now + t.After}}
		}
	default: // release
		t.Op = group.Release
		if req.fails = !live; live {
			w.left[Leave]--
		}
	}
	switch a.Kind {
	case doAck:
		w.noteSettled(h, ackSent)
	case doRelease:
		w.noteSettled(h, declined)
	default:
		w.noteSettled(h, failureSent)
	}
	if !req.fails {
		w.ended(h)
		h.entry = a.Kind != doRelease
		h.returns = h.entry
	}
	x.Tokens = []group.Token{t}
	return w.settle(x, req, may)
}

// lateAckCounts reports whether an ack is accepted although its claim has ended. It is if the claim
// is from an earlier generation and the message has not been delivered in this one.
func (w *World) lateAckCounts(h *delivery) bool {
	if h.generation == w.cfg.Generation || h.resets != w.ledger.resets || w.ledger.messages[h.offset].logged.fate != outstanding {
		return false
	}
	for _, x := range w.deliveries {
		if x.offset == h.offset && x.generation == w.cfg.Generation {
			return false
		}
	}
	return true
}

func (w *World) backoff(attempts uint32) int64 {
	b := w.setup.Settings.Backoff
	if len(b) == 0 {
		return 0
	}
	return int64(b[min(int(attempts), len(b))-1])
}

func (w *World) settle(x group.Settlement, req request, may permits) error {
	x.To = w.addRequest(req)
	return w.step(&shard.Settle{List: []*group.Settlement{&x}}, may)
}

// forge acks with a token that was never issued.
func (w *World) forge(how uint8, x group.Settlement, t group.Token) error {
	w.left[Late]--
	t.Op = group.Ack
	switch how {
	case forgeNumber:
		t.HandOut++
	case forgeOffset:
		t.Offset++
	case forgeGeneration:
		x.Generation++
	case forgeResets:
		x.Resets++
	}
	x.Tokens = []group.Token{t}
	return w.settle(x, request{what: doForge, fails: true}, permits{})
}

func (w *World) extend(h *delivery, x group.Settlement, t group.Token) error {
	if !h.live || !h.prefetched { // asking for a start is no fault
		w.left[Extend]--
	}
	req := request{what: doExtend, fails: !h.live}
	if h.live {
		h.prefetched = false
		h.deadline = w.now + w.extension()
		w.noteExtended(h)
	}
	return w.step(&shard.ExtendClaims{
		Group: x.Group, Resets: x.Resets, Generation: x.Generation, For: w.extension(), Tokens: []group.Token{t},
		To: w.addRequest(req),
	}, permits{})
}

// pair publishes a batch that also acks a message.
func (w *World) pair(h *delivery) error {
	b, err := w.next(&batch.Settlement{
		Group: groupID, Resets: h.resets, Generation: h.generation, Tokens: []batch.SettledToken{{HandOut: h.deliveryID, Offset: h.offset}},
	})
	if err != nil {
		return err
	}
	may := permits{records: h.live}
	if h.live {
		may.acks = []uint64{h.offset}
		w.sent++
	}
	req := request{what: doPair, fails: !h.live}
	w.noteSettled(h, ackSent)
	if h.live {
		w.ended(h)
		h.entry, h.returns = true, true
	}
	return w.step(&shard.Publish{Batch: b, To: w.addRequest(req)}, may)
}
