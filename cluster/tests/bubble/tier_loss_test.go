// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// objectNames returns the names of the stream's objects, oldest first.
func (x *tiered) objectNames() (names []string) {
	log := must(x.api.Logs(control.PresetStream).Get(x.t.Context(), "default", "default", "s"))(x.t)
	for _, file := range must(x.store.List(fmt.Sprintf("%s/%s/0", storeDir, log.ID)))(x.t) {
		names = append(names, fmt.Sprintf("%s/0/%s", log.ID, file))
	}
	return names
}

// loseObject moves the object with an index to /store/aside, and returns what the preview reports.
func (x *tiered) loseObject(index int) []client.LostObject {
	x.t.Helper()
	name := x.objectNames()[index]
	must(0, x.store.Rename(storeDir+"/"+name, storeDir+"/aside"))(x.t)
	lost := must(x.client.LostObjects(x.t.Context(), "s"))(x.t)
	if len(lost) != 1 || lost[0].Name != name || lost[0].Damaged || lost[0].To-lost[0].From < 4 {
		x.t.Fatalf("the lost objects are %+v, want %s", lost, name)
	}
	return lost
}

// wantGap requires all records from an offset on, except for one gap.
func (x *tiered) wantGap(s *client.Subscription, next uint64, lost client.LostObject) {
	x.t.Helper()
	defer s.Close()
	want := client.Gap{From: max(next, lost.From), To: lost.To, Reason: client.GapAcceptedLoss}
	for _, r := range take(x.t, s, int(tieredRecords-next-(want.To-want.From))) {
		if r.Gap != nil && *r.Gap == want {
			next = want.To
		}
		if r.Offset != next || string(r.Value) != string(segmentedValue(int(next))) {
			x.t.Fatalf("got offset %d after the gap %+v; want offset %d, or the gap %+v", r.Offset, r.Gap, next, want)
		}
		next++
	}
}

func TestReadersPassAnAcceptedLoss(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startTiered(t, b, nil)
		ctx, lost := t.Context(), x.loseObject(7)
		from, to := int(lost[0].From), int(lost[0].To)
		subscribe := func(opts ...client.SubscribeOption) *client.Subscription {
			return must(x.client.Subscribe(ctx, "s", opts...))(t)
		}
		stuck, stuckGroup := subscribe(client.FromEarliest()), x.consume("stuck", client.GroupConfig{From: client.PlaceEarliest()})
		x.wantMessages(stuckGroup, 0, from, x.ack)
		waitUntil(t, "the loss is reported", func() bool { return x.metricSum("margay_tier_fetch_failures_total") > 0 })

		for range 2 { // it can be repeated
			must(0, x.client.AcceptLoss(ctx, "s", lost))(t)
		}
		x.wantGap(stuck, 0, lost[0])
		x.wantMessages(stuckGroup, to, tieredRecords, x.ack)
		waitUntil(t, "the warnings end", func() bool { return x.metricSum("margay_tier_warnings") == 0 })
		for _, group := range []string{"before-failover", "after-failover"} {
			if group == "after-failover" {
				generation := x.shard().Generation
				x.leader().Kill()
				x.awaitLeaderAfter(generation)
			}
			x.wantGap(subscribe(client.FromEarliest(), client.SkipLost()), 0, lost[0])
			x.wantGap(subscribe(client.FromOffset(0, lost[0].From+1)), lost[0].From+1, lost[0])
			g := x.consume(group, client.GroupConfig{From: client.PlaceEarliest()})
			x.wantMessages(g, 0, from, x.ack)
			x.wantMessages(g, to, tieredRecords, x.ack)
			if info := must(x.client.Queue("s").Group(group).Info(ctx))(t); info.Totals.Lost != uint64(to-from) {
				t.Errorf("%s: %d messages are lost, want %d", group, info.Totals.Lost, to-from)
			}
		}
	})
}

func TestAcceptedLossEndsRetriesAndDeadLetters(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startTiered(t, b, nil)
		ctx, lost := t.Context(), x.loseObject(7)
		from, to := int(lost[0].From), int(lost[0].To)
		must(0, x.store.Rename(storeDir+"/aside", storeDir+"/"+lost[0].Name))(t)
		g := x.consume("g", client.GroupConfig{From: client.PlaceEarliest()})
		x.wantMessages(g, 0, from-1, x.ack)
		x.wantMessages(g, from-1, from+1, func(m *client.Message) error { return m.Reject(ctx, "dead") })
		x.wantMessages(g, from+1, from+2, func(m *client.Message) error { return m.Nack(ctx, time.Hour) })
		g.Close()

		must(0, x.client.AcceptLoss(ctx, "s", x.loseObject(7)))(t)
		x.wantMessages(x.consume("g", client.GroupConfig{From: client.PlaceEarliest()}), to, tieredRecords, x.ack)
		if info := must(x.client.Queue("s").Group("g").Info(ctx))(t); info.Totals.Lost != uint64(to-from) || info.Dead != 1 {
			t.Errorf("%d messages are lost and %d dead, want %d and 1", info.Totals.Lost, info.Dead, to-from)
		}
	})
}

func TestLossIsAcceptedOnlyWithProof(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startTiered(t, b, nil)
		lost := x.loseObject(7)
		refused := func(why string, want code.Code, more ...client.LostObject) {
			t.Helper()
			if err := x.client.AcceptLoss(t.Context(), "s", slices.Concat(lost, more)); !errors.Is(err, want) {
				t.Fatalf("%s: got %v, want %v", why, err, want)
			}
		}
		move := func(from, to string) { must(0, x.store.Rename(storeDir+"/"+from, storeDir+"/"+to))(t) }

		x.store.Add(&faultfs.Rule{Err: syscall.EIO})
		refused("the store fails", code.Unavailable)
		x.store.Clear()
		move("OWNER", "owner-aside")
		refused("the store is unmounted", code.Unavailable)
		move("owner-aside", "OWNER")
		refused("a name is no object's", code.BadRequest, client.LostObject{Name: "OWNER"})
		patch := control.LogPatch{LocalMaxBytes: new(int64(1 << 20))}
		must(x.api.Logs(control.PresetStream).Update(t.Context(), "default", "default", "s", 0, patch))(t)
		x.awaitOnline()
		p, count := x.client.Publisher("s"), len(x.objectNames())
		for i := tieredRecords; len(x.objectNames()) < count+2; i++ { // the second upload follows the first one's row
			publish(t, p, client.Record{Value: segmentedValue(i)})
		}
		local := x.objectNames()[count]
		move(local, "local-aside")
		refused("a disk has the segment", code.Conflict, client.LostObject{Name: local})
		move("aside", lost[0].Name)
		refused("the object is back", code.Conflict)
		if still := must(x.client.LostObjects(t.Context(), "s"))(t); len(still) > 0 {
			t.Errorf("the lost objects are %+v", still)
		}
		x.wantOffsets(0, 1, client.FromEarliest())
	})
}
