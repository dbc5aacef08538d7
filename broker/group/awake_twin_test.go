// SPDX-License-Identifier: Apache-2.0

package group

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Two shards get the same events. In one of them no group sleeps through a turn.
func TestSleepChangesNoDelivery(t *testing.T) {
	slept := 0
	for seed := range uint64(300) {
		got, n := fleetHistory(t, seed, false)
		want, _ := fleetHistory(t, seed, true)
		slept += n
		for i := range want {
			if got[i] != want[i] {
				t.Fatalf("seed %d, event %d:\n got %s\nwant %s", seed, i, got[i], want[i])
			}
		}
	}
	if slept == 0 {
		t.Error("no group has slept")
	}
}

// fleetHistory returns what each random event and the turns after it have caused, and how often groups slept.
func fleetHistory(t *testing.T, seed uint64, restless bool) (history []string, slept int) {
	const groups = 4
	rng, f := rand.New(rand.NewPCG(seed, 1)), newFleet(t, groups)
	var unsettled []Hand
	for range 100 {
		id := 1 + rng.Uint64N(groups)
		event := rng.IntN(24)
		switch {
		case event < 3:
			f.publish(id)
		case event < 4:
			delay := time.Duration(rng.IntN(2)) * 20 * time.Second
			f.publishTimed(id, delay, time.Duration(rng.IntN(2))*30*time.Second)
		case event < 12 && len(unsettled) > 0:
			f.settle(unsettled[0], []Op{Ack, Ack, Ack, Ack, Nack, Reject, Release}[rng.IntN(7)])
			unsettled = unsettled[1:]
		case event < 14:
			f.create(id)
			f.join(id)
		case event < 17:
			f.command(randomCommand(rng, id, uint64(len(f.log))))
		default:
			f.disturb(rng, id)
		}
		if rng.IntN(3) > 0 {
			f.commit()
		}
		for _, g := range f.s.groups.active {
			if !g.work.awake && !g.idle() {
				t.Fatalf("seed %d: event %d has not woken group %d", seed, event, g.id)
			}
		}
		slept += len(f.s.groups.active) - len(f.s.env.awake.list)
		if restless {
			f.s.groups.wakeAll()
		}
		line := fmt.Sprint("event ", event, " of group ", id)
		for _, h := range f.turn() {
			unsettled = append(unsettled, h)
			line += fmt.Sprint(" hand ", h.Group, h.Resets, h.AckWait, h.Items)
		}
		history = append(history, line+fmt.Sprint(" next ", f.s.Next(), f.s.Pulse(), f.length, len(f.s.groups.active), f.s.env.memory.Used()))
	}
	return history, slept
}

func randomCommand(rng *rand.Rand, id, end uint64) Command {
	ops := []CommandOp{Update, Update, Pause, Resume, Resume, Seek, Redrive, Redrive, Delete}
	x := Command{Op: ops[rng.IntN(len(ops))], Name: deviceName(id), Cursor: rng.Uint64N(end + 1)}
	if x.Op == Update {
		x.Settings = new(batch.DefaultGroupSettings())
		x.Settings.AckWait *= 1 + rng.Uint64N(2)
		if rng.IntN(2) == 0 {
			x.Settings.Filter = &batch.KeyFilter{Keys: []string{deviceName(id), deviceName(1)}}
		}
	}
	return x
}

// disturb causes an event that is neither a message nor a command.
func (f *fleet) disturb(rng *rand.Rand, id uint64) {
	switch rng.IntN(12) {
	case 0, 1, 2:
		f.now += rng.Int64N(40_000_000)
	case 3:
		f.step(func() { f.s.Leave(f.members[id], true, 0) })
	case 4:
		f.step(func() { f.s.View().Look(deviceName(id)) })
	case 5, 6:
		f.s.Cut(f.mark, f.latest)
		f.length = f.mark
	case 7:
		f.s.Known()
	case 8:
		if rng.IntN(4) == 0 {
			f.s.Unreadable(code.New(code.Quarantined, "damaged"))
		}
	case 9:
		f.trim(rng.Uint64N(uint64(len(f.log)) + 1))
	case 10:
		f.s.SetReadOnly(rng.IntN(4) == 0)
	case 11:
		f.s.SkipStall(rng.Int64N(10_000_000))
	}
}
