// SPDX-License-Identifier: Apache-2.0

package queues

import "fmt"

// Kind is the type of an action.
type Kind uint8

// The kinds of actions.
const (
	doPublish Kind = iota
	doWrite
	doFlush
	doScan // complete a read of the log that the core requested
	doJoin // N: consumer
	doAck  // N: index in World.deliveries
	doNack
	doReject
	doExtend
	doPair  // ack and publish
	doForge // ack delivery N with an altered token
	doLeave // N: consumer
	doDie   // N: consumer; How: what it had received
	doWait  // until the next deadline
	doCrash // How: whether unflushed batches survive
	doWriteFails
	doPause
	doResume
	doSeek // How: earliest or latest
	doReset
	doRedrive
	doDiscard
	doCancel     // N: message
	doReschedule // N: message
	doRoll
	doTrim
	doRelease
	doPostpone // N: index in World.deliveries; How: for how long
)

// The variants of an action, for Action.How.
const (
	plainly uint8 = iota

	dieUnsent // no message was sent to the consumer
	dieSent   // all were sent

	crashLoses
	crashKeeps

	toEarliest
	toLatest

	forgeNumber
	forgeOffset
	forgeGeneration
	forgeResets

	forNoTime
)

// Action is one step of the model.
type Action struct {
	Kind Kind
	N    uint8
	How  uint8
}

var kindNames = map[Kind]string{
	doPublish: "publish", doWrite: "write", doFlush: "flush", doScan: "complete a scan", doJoin: "join",
	doAck: "ack", doNack: "nack", doReject: "reject", doExtend: "extend", doPair: "ack and publish", doForge: "forge", doLeave: "leave",
	doDie: "die", doWait: "wait", doCrash: "crash", doWriteFails: "the write fails", doPause: "pause", doResume: "resume",
	doSeek: "seek", doReset: "reset", doRedrive: "redrive", doDiscard: "discard", doCancel: "cancel", doReschedule: "reschedule",
	doRoll: "roll a segment", doTrim: "trim", doRelease: "release", doPostpone: "postpone",
}

var howNames = map[uint8]string{
	dieUnsent: "nothing sent", dieSent: "all sent", crashLoses: "unflushed lost", crashKeeps: "unflushed kept",
	toEarliest: "earliest", toLatest: "latest", forgeNumber: "next number", forgeOffset: "next offset",
	forgeGeneration: "next generation", forgeResets: "other resets", forNoTime: "for no time",
}

func (a Action) String() string {
	s := kindNames[a.Kind]
	switch a.Kind {
	case doJoin, doLeave, doDie:
		s += fmt.Sprintf(" %c", 'A'+a.N)
	case doAck, doNack, doReject, doExtend, doPair, doForge, doRelease, doPostpone:
		s += fmt.Sprintf(" delivery %d", a.N)
	case doCancel, doReschedule:
		s += fmt.Sprintf(" message %d", a.N)
	default:
	}
	if a.How != plainly {
		s += ", " + howNames[a.How]
	}
	return s
}

// Actions appends the enabled actions. A fault is enabled only while the setup's budget allows it.
func (w *World) Actions(to []Action) []Action {
	if w.sent < len(w.setup.Messages) {
		to = append(to, Action{Kind: doPublish})
	}
	if len(w.unwritten) > 0 {
		to = append(to, Action{Kind: doWrite})
		if w.left[WriteFails] > 0 {
			to = append(to, Action{Kind: doWriteFails})
		}
	}
	if w.flushed < len(w.file) {
		to = append(to, Action{Kind: doFlush})
	}
	if len(w.scans) > 0 {
		to = append(to, Action{Kind: doScan})
	}
	to = w.consumerActions(to)
	to = w.deliveryActions(to)
	if w.mayWait() {
		to = append(to, Action{Kind: doWait})
	}
	if w.left[Crash] > 0 {
		to = append(to, Action{Kind: doCrash, How: crashLoses})
		if w.flushed < len(w.file) {
			to = append(to, Action{Kind: doCrash, How: crashKeeps})
		}
	}
	if w.left[Roll] > 0 && len(w.file) > 0 {
		to = append(to, Action{Kind: doRoll})
	}
	if w.left[Trim] > 0 && w.ledger.start < w.committed() {
		to = append(to, Action{Kind: doTrim})
	}
	return w.commandActions(to)
}

func (w *World) consumerActions(to []Action) []Action {
	for i, c := range w.consumers {
		n := uint8(i)
		if c.member == nil {
			to = append(to, Action{Kind: doJoin, N: n})
			continue
		}
		if w.left[Leave] > 0 {
			to = append(to, Action{Kind: doLeave, N: n})
		}
		if w.left[Die] > 0 {
			to = append(to, Action{Kind: doDie, N: n, How: dieSent})
			if c.credit.out > 0 {
				to = append(to, Action{Kind: doDie, N: n, How: dieUnsent})
			}
		}
	}
	return to
}

func (w *World) deliveryActions(to []Action) []Action {
	for i, h := range w.deliveries {
		n := uint8(i)
		if !h.live {
			if w.left[Late] > 0 {
				to = append(to, Action{Kind: doAck, N: n}, Action{Kind: doNack, N: n})
				if w.left[Extend] > 0 {
					to = append(to, Action{Kind: doExtend, N: n})
				}
				if w.left[Reschedule] > 0 {
					to = append(to, Action{Kind: doPostpone, N: n})
				}
				if w.left[Pair] > 0 {
					to = append(to, Action{Kind: doPair, N: n})
				}
			}
			continue
		}
		to = append(to, Action{Kind: doAck, N: n})
		for _, x := range [...]struct {
			f Fault
			k Kind
		}{{Nack, doNack}, {Reject, doReject}, {Extend, doExtend}, {Pair, doPair}, {Leave, doRelease}} {
			if w.left[x.f] > 0 || (x.k == doExtend && h.prefetched) {
				to = append(to, Action{Kind: x.k, N: n})
			}
		}
		if w.left[Reschedule] > 0 {
			to = append(to, Action{Kind: doPostpone, N: n}, Action{Kind: doPostpone, N: n, How: forNoTime})
		}
		if w.left[Late] > 0 {
			for how := forgeNumber; how <= forgeResets; how++ {
				to = append(to, Action{Kind: doForge, N: n, How: how})
			}
		}
	}
	return to
}

func (w *World) commandActions(to []Action) []Action {
	if w.left[Pause] > 0 && !w.ledger.paused {
		to = append(to, Action{Kind: doPause})
	}
	if w.ledger.paused {
		to = append(to, Action{Kind: doResume})
	}
	if w.left[Seek] > 0 {
		to = append(to, Action{Kind: doSeek, How: toEarliest}, Action{Kind: doSeek, How: toLatest})
	}
	if w.left[Reset] > 0 {
		to = append(to, Action{Kind: doReset})
	}
	some := w.ledger.some(dead)
	if w.left[Redrive] > 0 && some {
		to = append(to, Action{Kind: doRedrive})
	}
	if w.left[Discard] > 0 && some {
		to = append(to, Action{Kind: doDiscard})
	}
	for o := range w.ledger.messages {
		if w.left[Cancel] > 0 {
			to = append(to, Action{Kind: doCancel, N: uint8(o)})
		}
		if w.left[Reschedule] > 0 {
			to = append(to, Action{Kind: doReschedule, N: uint8(o)})
		}
	}
	return to
}

// some reports whether any message has this fate.
func (l *ledger) some(f fate) bool {
	for _, m := range l.messages {
		if m.logged.fate == f {
			return true
		}
	}
	return false
}
