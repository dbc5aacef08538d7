// SPDX-License-Identifier: Apache-2.0

package replay_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/storage/tier"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/replay"
	"margay.dev/wire/control"
)

type results = map[string]replay.Result

func TestLostRecordsReturnOnceAndUnchanged(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a := startSite(t, t.TempDir())
		a.create(control.PresetStream, control.LogSpec{Name: "s", Shards: new(3)})
		a.create(control.PresetStream, control.LogSpec{Name: "idle"})
		a.publish("idle", pair("k", "copied"))
		for i := range 6 {
			a.publish("s", bulk(fmt.Sprint(i), 0, 10)...)
		}
		copied := a.standby()
		lost := []client.Record{
			{Key: []byte{0xff, 0, '\n'}, Value: []byte{0xfe, '\n', 0}, Headers: []client.Header{{Key: "h", Value: []byte{0xff}}, {Key: "h", Value: []byte("2")}}},
			{Key: []byte{}, Value: []byte{}, Timestamp: time.UnixMicro(17), Priority: 3},
			{Key: []byte("tombstone")},
			{Value: []byte("no key")},
			{Value: []byte("once"), DedupID: "id"},
		}
		for i := range 30 {
			lost = append(lost, client.Record{Key: []byte("k"), ShardKey: fmt.Append(nil, i), Value: make([]byte, 500+i)})
		}
		a.publish("s", lost...)
		want := contents(a.read("s"))

		b, o := a.failOver(copied)
		dry := o
		dry.DryRun = true
		equal(t, "the dry run", b.replay(dry, a.Dir()), results{"s": {Stored: 35}})
		equal(t, "the first run", b.replay(o, a.Dir()), results{"s": {Stored: 35}})
		equal(t, "the second run", b.replay(o, a.Dir()), results{"s": {Present: 35}})
		equal(t, "the records", contents(b.read("s")), want)
	})
}

func TestLostPutsNeverReplaceNewerOnes(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a := startSite(t, t.TempDir())
		id := a.create(control.PresetCache, control.LogSpec{Name: "c"}).ID
		for _, key := range []string{"untouched", "updated", "deleted", "expired", "rewritten", "removed"} {
			a.publish("c", pair(key, "old"))
		}
		copied := a.standby()
		brief, leased := pair("expired", "lost"), pair("leased", "lost")
		brief.TTL, leased.TTL = time.Second, time.Hour
		a.publish("c", pair("updated", "replaced"), pair("updated", "lost"), client.Record{Key: []byte("deleted")}, brief, leased,
			pair("rewritten", "lost"), pair("removed", "lost"), pair("\xff", "lost"))
		expiry := a.read("c")[10].AppendTime.Add(time.Hour)
		first := a.firstSegment(id)
		a.publish("c", bulk("hot", 0, 80)...)
		awaitRemoval(t, first) // so the lost puts are relocated, among the older ones
		time.Sleep(3 * time.Second)

		b, o := a.failOver(copied)
		b.publish("c", pair("rewritten", "new"), client.Record{Key: []byte("removed")})
		result := b.replay(o, a.Dir())["c"]
		equal(t, "keys that the new site has changed", result.Changed, uint64(2))
		got := b.keys("c")
		delete(got, "deleted") // compaction may have removed these tombstones
		delete(got, "expired")
		equal(t, "the keys", got, map[string]string{
			"untouched": "old", "updated": "lost", "rewritten": "new", "leased": "lost", "\xff": "lost", "hot": "79",
		})
		entry, err := b.client.Cache("c").Get(t.Context(), "leased")
		must(t, err)
		if entry.Expires.Sub(expiry).Abs() > time.Second {
			t.Errorf("the key expires at %v, want %v", entry.Expires, expiry)
		}
		equal(t, "puts of the second run", b.replay(o, a.Dir())["c"].Stored, uint64(0))
	})
}

func TestLostDeletionsReturn(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a := startSite(t, t.TempDir())
		a.create(control.PresetCache, control.LogSpec{Name: "c", Shards: new(3)})
		a.publish("c", pair("kept", "old"), pair("deleted", "old"), pair("expired", "old"))
		copied := a.standby()
		a.publish("c", client.Record{Key: []byte("deleted")}, client.Record{Key: []byte("expired"), Value: []byte("lost"), TTL: time.Minute})
		b, o := a.failOver(copied)
		time.Sleep(61 * time.Second)
		equal(t, "the result", b.replay(o, a.Dir()), results{"c": {Stored: 2}})
		equal(t, "the keys", b.keys("c"), map[string]string{"kept": "old"})
	})
}

func TestOnlyUnsettledJobsReturn(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a, ctx := startSite(t, t.TempDir()), t.Context()
		a.create(control.PresetQueue, control.LogSpec{Name: "q"})
		q := a.client.Queue("q")
		must(t, q.Group("work").Ensure(ctx, client.GroupConfig{Filter: &client.KeyFilter{Prefixes: []string{"job"}}}))
		must(t, q.Group("audit").Ensure(ctx, client.GroupConfig{Filter: client.MatchKeys("job/audited")}))
		_, err := q.Schedule("tick").Create(ctx, client.ScheduleConfig{Every: 20 * time.Second})
		must(t, err)
		copied := a.standby()
		delayed, brief := pair("job", "delayed"), pair("other", "expired")
		delayed.Delay, brief.TTL = time.Hour, time.Second
		a.publish("q", pair("job", "acked"), pair("job", "dead"), pair("job", "postponed"), pair("job/audited", "audited"),
			pair("job", "chained"), pair("other", "unmatched"), delayed, brief)
		a.work("q", "work", 5, func(m *client.Message) error {
			switch string(m.Value) {
			case "dead":
				return m.Reject(ctx, "no")
			case "postponed":
				return m.Postpone(ctx, 2*time.Hour)
			case "chained":
				_, err := m.AckAndPublish(ctx, pair("other", "result"))
				return err
			}
			return m.Ack(ctx)
		})
		time.Sleep(25 * time.Second)

		b, o := a.failOver(copied)
		equal(t, "the result", b.replay(o, a.Dir()), results{"q": {Stored: 6, Settled: 2, Expired: 1, Ticks: 1}})
		delays := map[string]time.Duration{}
		for _, rec := range b.read("q") {
			if _, tick := rec.Tick(); !tick {
				delays[string(rec.Value)] = rec.Delay.Round(10 * time.Minute)
			}
		}
		equal(t, "the messages and their delays", delays, map[string]time.Duration{
			"dead": 0, "postponed": 2 * time.Hour, "audited": 0, "unmatched": 0, "delayed": time.Hour, "result": 0,
		})
	})
}

func TestLostRecordsReturnFromTheOldStore(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		store := t.TempDir()
		a := startSite(t, t.TempDir(), margaytest.With(func(c *node.Config) { c.Tier.URL = "file://" + store }))
		_, err := a.rest.ClaimTier(t.Context(), control.TierClaimRequest{})
		must(t, err)
		id := a.create(control.PresetStream, control.LogSpec{Name: "s", Tiered: new(true), LocalMaxBytes: new(smallSegment)}).ID
		a.publish("s", bulk("k", 0, 20)...)
		copied := a.standby()
		a.publish("s", bulk("k", 20, 40)...)
		files := segments(t, a.Dir(), id)
		a.publish("s", bulk("k", 40, 60)...)
		awaitRemoval(t, files[len(files)-1])

		b, o := a.failOver(copied)
		without := b.replay(o, a.Dir())["s"]
		if without.Stored != 0 || !strings.Contains(fmt.Sprint(without.Problems), "--config") {
			t.Fatalf("without the store: %+v", without)
		}
		before := digest(t, []string{store})
		o.Store = tier.NewDir(disk.OS(), store)
		equal(t, "the result", b.replay(o, a.Dir()), results{"s": {Stored: 40}})
		equal(t, "the records", values(b.read("s")), values(bulk("k", 0, 60)))
		equal(t, "the old store", digest(t, []string{store}), before)
	})
}

func TestAPromotedNodeLeavesTheOldStoreAlone(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		store := t.TempDir()
		withStore := margaytest.With(func(c *node.Config) { c.Tier.URL = "file://" + store })
		a := startSite(t, t.TempDir(), withStore)
		_, err := a.rest.ClaimTier(t.Context(), control.TierClaimRequest{})
		must(t, err)
		id := a.create(control.PresetStream, control.LogSpec{Name: "s", Tiered: new(true), LocalMaxBytes: new(smallSegment)}).ID
		first := a.firstSegment(id)
		a.publish("s", bulk("k", 0, 40)...)
		awaitRemoval(t, first)
		b, _ := a.failOver(a.standby())
		b.Stop()

		before := digest(t, []string{store})
		b = startSite(t, b.Dir(), withStore)
		b.publish("s", bulk("k", 40, 80)...)
		_, err = b.client.Trim(t.Context(), "s", client.TrimBeforeOffset(0, 60))
		must(t, err)
		time.Sleep(time.Minute)
		_, refusal := b.rest.ClaimTier(t.Context(), control.TierClaimRequest{})
		status, err := b.rest.Status(t.Context())
		must(t, err)
		for _, text := range []string{fmt.Sprint(refusal), fmt.Sprint(status.Checks)} {
			if !strings.Contains(text, "without tier.url") || strings.Contains(text, "--force") {
				t.Errorf("the advice is %s", text)
			}
		}
		must(t, b.Admin().DeleteStream(t.Context(), "s", 0))
		time.Sleep(time.Minute)
		equal(t, "the old store", digest(t, []string{store}), before)
	})
}

func TestTheMostRecentCopyIsReplayed(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a := startSite(t, t.TempDir())
		a.create(control.PresetStream, control.LogSpec{Name: "s"})
		copied := a.standby()
		a.publish("s", pair("k", "first"))
		a.Stop()
		behind := copyOf(t, a.Dir())
		a = startSite(t, a.Dir())
		a.publish("s", pair("k", "second"))

		b, o := a.failOver(copied)
		equal(t, "the result", b.replay(o, behind, a.Dir(), behind), results{"s": {Stored: 2}})
		equal(t, "the records", values(b.read("s")), []string{"first", "second"})
	})
}

func TestDedupIDsHoldBeyondTheirWindow(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a := startSite(t, t.TempDir())
		a.create(control.PresetStream, control.LogSpec{Name: "s", DedupWindow: new(control.Duration(time.Second))})
		copied := a.standby()
		resent := client.Record{Value: []byte("resent"), DedupID: "1"}
		a.publish("s", resent, client.Record{Value: []byte("lost"), DedupID: "2"})

		b, o := a.failOver(copied)
		b.publish("s", resent)
		time.Sleep(5 * time.Second)
		equal(t, "the first run", b.replay(o, a.Dir()), results{"s": {Stored: 1, Present: 1}})
		time.Sleep(5 * time.Second)
		equal(t, "the second run", b.replay(o, a.Dir()), results{"s": {Present: 2}})
	})
}

// R17
func TestDedupIDOfAnotherKeyHidesNoLostRecord(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a := startSite(t, t.TempDir())
		a.create(control.PresetStream, control.LogSpec{Name: "s", Shards: new(1), DedupWindow: new(control.Duration(time.Second))})
		copied := a.standby()
		var lost []client.Record
		for _, key := range [][]byte{nil, []byte("resent"), {}, []byte("lost")} {
			lost = append(lost, client.Record{Key: key, Value: []byte("v"), DedupID: "1"})
		}
		a.publish("s", lost...)

		b, o := a.failOver(copied)
		b.publish("s", lost[:2]...)
		time.Sleep(5 * time.Second)
		equal(t, "the first run", b.replay(o, a.Dir()), results{"s": {Stored: 2, Present: 2}})
		time.Sleep(5 * time.Second)
		equal(t, "the second run", b.replay(o, a.Dir()), results{"s": {Present: 4}})
	})
}

func TestLogsThatTheNewSiteLacksAreReported(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a := startSite(t, t.TempDir())
		a.create(control.PresetStream, control.LogSpec{Name: "reused"})
		damaged := a.create(control.PresetStream, control.LogSpec{Name: "damaged"}).ID
		copied := a.standby()
		must(t, a.Admin().DeleteStream(t.Context(), "reused", 0))
		for _, name := range []string{"late", "reused"} {
			a.create(control.PresetStream, control.LogSpec{Name: name})
			a.publish(name, pair("k", name))
		}
		a.publish("damaged", bulk("k", 0, 30)...)

		b, o := a.failOver(copied)
		must(t, os.Remove(segments(t, a.Dir(), damaged)[1]))
		got := b.replay(o, a.Dir())
		for name, want := range map[string]string{"late": "create it", "reused": "has deleted", "damaged": "no intact records at offsets"} {
			if !strings.Contains(fmt.Sprint(got[name].Problems), want) {
				t.Errorf("%s: %+v, want a problem with %q", name, got[name], want)
			}
		}
		equal(t, "the log whose name was reused", len(b.read("reused")), 0)
		b.create(control.PresetStream, control.LogSpec{Name: "late"})
		equal(t, "the late log", b.replay(o, a.Dir())["late"], replay.Result{Stored: 1})
	})
}

func TestASiteNeverGetsItsOwnRecords(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a := startSite(t, t.TempDir())
		a.create(control.PresetStream, control.LogSpec{Name: "s"})
		copied := a.standby()
		b, o := a.failOver(copied)
		b.publish("s", pair("k", "new"))
		b.Stop()
		own := copyOf(t, b.Dir())
		b = startSite(t, b.Dir())
		other := startSite(t, t.TempDir())
		oldAgain := startSite(t, copyOf(t, a.Dir()))
		for name, c := range map[string]struct {
			target  *site
			options replay.Options
			dirs    []string
		}{
			"the new site's files":      {b, o, []string{own}},
			"the files of both sites":   {b, o, []string{a.Dir(), own}},
			"the old primary's context": {oldAgain, o, []string{a.Dir()}},
			"another cluster's context": {other, o, []string{a.Dir()}},
			"a whole log":               {b, replay.Options{Logs: []string{scope + "s"}}, []string{a.Dir()}},
		} {
			if _, err := c.target.tryReplay(c.options, c.dirs...); !errors.Is(err, replay.ErrMismatch) {
				t.Errorf("%s: %v", name, err)
			}
		}
		if _, err := b.tryReplay(o, filepath.Join(a.Dir(), "typo")); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("a missing directory: %v", err)
		}
	})
}
