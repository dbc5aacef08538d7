// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"margay.dev/broker/group"
	"margay.dev/broker/shard"
)

// Check verifies that the core agrees with the log and delivers every message that it can.
func (w *World) Check() error {
	if err := w.checkThrottle(); err != nil {
		return err
	}
	if err := w.checkNotIdle(); err != nil {
		return err
	}
	return w.inspect(w.checkAgainstLog)
}

// checkNotIdle returns an error if a consumer could receive a message and has not. It allows for
// reads of the log that are still pending.
func (w *World) checkNotIdle() error {
	if len(w.scans) > 0 || w.ledger.paused || w.ledger.dead() >= int(w.setup.Settings.MaxDead) {
		return nil
	}
	if w.ledger.resetAt >= uint64(w.flushed) || w.throttled() { // Finish shows that a throttle lets every message pass
		return nil
	}
	// A consumer that holds a suspect receives nothing else.
	suspects := slices.ContainsFunc(w.ledger.messages, func(m message) bool { return m.logged.crashed }) ||
		slices.ContainsFunc(w.deliveries, func(d delivery) bool { return d.live && d.suspect })
	for i, c := range w.consumers {
		if c.member == nil || c.joined > w.flushed || (suspects && c.credit.out > 0) || c.credit.out >= c.credit.most {
			continue
		}
		for o, m := range w.ledger.messages {
			if m.sequence >= uint64(w.flushed) || m.logged.fate != outstanding || m.dueAt() > w.now || m.expired(w.now) {
				continue
			}
			if _, held := w.keyHeld(uint64(o), true); held || w.holder(uint64(o)) != nil || (m.key != "" && m.logged.at >= uint64(w.flushed)) {
				continue
			}
			return fmt.Errorf("message %d could be delivered to %s, and is not", o, w.consumers[i].name)
		}
	}
	return nil
}

func (l *ledger) dead() (n int) {
	for _, m := range l.messages {
		if m.logged.fate == dead {
			n++
		}
	}
	return n
}

// inspect calls f with a view of the groups, and checks that this has no effects.
func (w *World) inspect(f func(*group.View) error) (err error) {
	looked := false
	var eff shard.Effects
	w.core.Step(w.now, &shard.Inspect{Look: func(v *group.View) { looked, err = true, f(v) }}, &eff)
	switch {
	case err != nil:
		return err
	case !looked:
		return errors.New("the groups cannot be inspected")
	case len(eff.Append)+len(eff.Hands)+len(eff.Scans) > 0:
		return fmt.Errorf("inspecting the groups has effects: %+v", eff)
	}
	return nil
}

func (w *World) checkAgainstLog(v *group.View) error {
	info, ok := v.Info(groupName)
	if !ok {
		return errors.New("the group is gone")
	}
	var open, inFlight uint64
	for o := range w.committed() {
		m := w.ledger.messages[o]
		s, ok := v.StateOf(groupName, o)
		if !ok {
			return fmt.Errorf("nothing is known of message %d", o)
		}
		if err := w.checkMessage(o, m, s); err != nil {
			return fmt.Errorf("message %d: %w: the log says that it is %s after %d attempts, the core: %+v", o, err, m.logged.fate, m.logged.attempts, s)
		}
		if m.logged.fate == outstanding {
			open++
			if w.holder(o) != nil {
				inFlight++
			}
		}
	}
	if got := info.Ready + info.InFlight + info.Delayed; got != open || info.InFlight != inFlight || info.Dead != uint64(w.ledger.dead()) {
		return fmt.Errorf("the core counts %+v, and %d are outstanding, %d in flight, %d dead", info, open, inFlight, w.ledger.dead())
	}
	return w.checkTotals(info, open)
}

var errDiffers = errors.New("core and log differ (S8, S9)")

func (w *World) checkMessage(offset uint64, m message, s group.MessageState) error {
	switch m.logged.fate {
	case outstanding:
		h := w.holder(offset)
		switch {
		case (h != nil) != (s.State == group.StateInFlight):
			return errDiffers
		case s.State == group.StateSettled || s.State == group.StateDead:
			return errDiffers
		case (h == nil && s.Attempts != m.logged.attempts) || (h != nil && s.Attempts != h.attempt-1):
			return errDiffers
		case h != nil && s.Deadline != h.deadline:
			return fmt.Errorf("its claim ends at %d: %w", h.deadline, errDiffers)
		}
	case dead:
		if s.State != group.StateDead || s.Attempts != m.logged.attempts {
			return errDiffers
		}
	default:
		if s.State != group.StateSettled {
			return errDiffers
		}
	}
	return nil
}

// checkTotals compares the group's totals with the fates of the messages. Messages that were dead
// when the group was reset are not counted again.
func (w *World) checkTotals(info group.Info, open uint64) error {
	t := info.Totals
	of := map[fate]uint64{}
	for o := range w.committed() {
		m := w.ledger.messages[o]
		if o < t.Base {
			if m.logged.fate == dead || m.logged.fate == outstanding {
				return nil
			}
			continue
		}
		of[m.logged.fate]++
	}
	if w.ledger.late {
		return nil
	}
	if t.Acked != of[acked] || t.Expired != of[expired] || t.Cancelled != of[cancelled] || t.Lost != of[lost] || t.Discarded != of[discarded] ||
		t.Acked+t.Expired+t.Cancelled+t.Lost+t.Discarded+open+info.Dead+t.Base != w.committed() {
		return fmt.Errorf("totals %+v of %d messages, %d of them outstanding and %d dead; by the log: %v", t, w.committed(), open, info.Dead, of)
	}
	return nil
}

// Finish runs without faults until every message is settled.
func (w *World) Finish() error {
	for range 1000 {
		switch {
		case len(w.unwritten) > 0:
			if err := w.write(); err != nil {
				return err
			}
		case w.flushed < len(w.file):
			if err := w.flush(); err != nil {
				return err
			}
		case len(w.scans) > 0:
			if err := w.scan(); err != nil {
				return err
			}
		case w.ledger.paused:
			if err := w.command(Action{Kind: doResume}); err != nil {
				return err
			}
		case w.ledger.dead() >= int(w.setup.Settings.MaxDead): // at the dead-letter limit, the group delivers nothing
			if err := w.command(Action{Kind: doDiscard}); err != nil {
				return err
			}
		case w.consumers[0].member == nil:
			if err := w.join(0); err != nil {
				return err
			}
		default:
			if done, err := w.advance(); done || err != nil {
				return err
			}
		}
		if err := w.Check(); err != nil {
			return err
		}
	}
	return fmt.Errorf("messages are left: %+v", w.ledger)
}

// advance acks one claimed message, or lets time pass.
func (w *World) advance() (done bool, err error) {
	for i := range w.deliveries {
		if w.deliveries[i].live {
			return false, w.deliveryAction(Action{Kind: doAck, N: uint8(i)})
		}
	}
	if !w.ledger.some(outstanding) {
		return true, nil
	}
	at, _ := w.due()
	if wake := w.core.Next(); wake != 0 {
		at = min(at, max(wake, w.now))
	}
	if at == math.MaxInt64 {
		return false, fmt.Errorf("no event is due, but messages are left: %+v", w.ledger)
	}
	return false, w.until(at)
}
