// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"reflect"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// groupedNode returns a single node with 80 records, of whose group "g" the store knows. The group has a dead
// letter at offset 0, a retry at offset 1 that is due in a minute, and has settled nothing else.
func groupedNode(t *testing.T, b *Bubble) *archive {
	a, ctx := filledNode(t, b), t.Context()
	must(0, a.client.Queue("s").Group("g").Ensure(ctx, client.GroupConfig{From: client.PlaceEarliest()}))(t)
	g := must(a.client.Queue("s").Consume(ctx, "g"))(t)
	must(0, must(nextMessage(timeout(t, patience), g))(t).Reject(ctx, "dead"))(t)
	must(0, must(nextMessage(timeout(t, patience), g))(t).Nack(ctx, time.Minute))(t)
	g.Close()
	a.write(60, 80)
	return a
}

// wantDrained requires that the group delivers a number of messages, and then has none left.
func (a *archive) wantDrained(messages uint64) {
	a.t.Helper()
	t, ctx := a.t, a.t.Context()
	g := must(a.client.Queue("s").Consume(ctx, "g"))(t)
	defer g.Close()
	for i := range messages {
		m, err := nextMessage(timeout(t, patience), g)
		if err != nil {
			t.Fatalf("after %d of %d messages: %v", i, messages, err)
		}
		must(0, m.Ack(ctx))(t)
	}
	a.settle()
	if info := must(a.client.Queue("s").Group("g").Info(ctx, client.Counted()))(t); info.Ready+info.Delayed+info.InFlight > 0 {
		t.Errorf("messages are left: %+v", info)
	}
}

func TestRecoveredGroupLosesTrimmedMessages(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a := groupedNode(t, b)
		must(a.client.Trim(t.Context(), "s", client.TrimBeforeOffset(0, 17)))(t) // no object has this entry
		a.settle()
		a.loseFiles()
		a.wantDrained(a.wantState(control.RecoveryDone, control.RecoverRequest{}).ToOffset - 17)
	})
}

func TestRecoveredGroupPassesARetryInAHole(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a := groupedNode(t, b)
		a.loseFiles()
		must(0, a.fs.Remove(a.objects()[0]))(t)
		a.wantState(control.RecoveryDone, control.RecoverRequest{AcceptLoss: true})
		time.Sleep(time.Minute)
		left, _ := a.replay()
		a.wantDrained(uint64(len(left)))
	})
}

func TestIdleGroupKeepsTheMessagesOfAFilledHole(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a := groupedNode(t, b)
		a.loseFiles()
		middle := a.objects()[3]
		must(0, a.fs.Rename(middle, storeDir+"/aside"))(t)
		end := a.wantState(control.RecoveryDone, control.RecoverRequest{AcceptLoss: true}).ToOffset // a skip follows
		// The leader searches for TTLs.
		time.Sleep(90 * time.Second)
		must(0, a.fs.Rename(storeDir+"/aside", middle))(t)
		a.wantState(control.RecoveryDone, control.RecoverRequest{})
		a.wantDrained(end - 1)
	})
}

func TestRecoveryKeepsTheSettingsOfAGroup(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a := newArchive(t, b)
		a.startNode()
		a.claim()
		a.create(control.LogSpec{})
		must(0, a.client.Queue("s").Group("g").Ensure(t.Context(), client.GroupConfig{
			Filter: client.MatchKeys("a"), DeleteAfter: time.Hour, Throttle: &client.Throttle{MaxRunning: 8},
		}))(t)
		settings := func() client.GroupConfig { return must(a.client.Queue("s").Group("g").Info(t.Context()))(t).Config }
		want := settings()
		a.write(0, 30)
		a.stopNode()
		a.startCluster()
		a.wantUploaded(a.wantState(control.RecoveryDone, control.RecoverRequest{}), 0, 30)
		if got := settings(); !reflect.DeepEqual(got, want) {
			t.Errorf("the group has %+v, want %+v", got, want)
		}
	})
}
