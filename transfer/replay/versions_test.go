// SPDX-License-Identifier: Apache-2.0

package replay_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/transfer/backup"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/replay"
	"margay.dev/wire/await"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// restoredCopy returns a data directory that was restored from a backup, and has never been served.
func (s *site) restoredCopy(skipOffsets uint64) string {
	s.t.Helper()
	b, err := backup.Take(s.t.Context(), s.source(), disk.OS(), s.t.TempDir(), backup.Options{}, new(backup.Progress))
	must(s.t, err)
	to := backup.Target{Dir: s.t.TempDir(), SkipOffsets: skipOffsets}
	must(s.t, b.Restore(s.t.Context(), to, new(backup.Progress), new(backup.Progress)))
	return to.Dir
}

// deadlines returns the value and the deadline of each key.
func (s *site) deadlines(cache string) map[string]string {
	s.t.Helper()
	all := map[string]string{}
	for e, err := range s.client.Cache(cache).List(s.t.Context()) {
		must(s.t, err)
		all[e.Key] = fmt.Sprintf("%q until %v", e.Value, e.Expires.Round(time.Second).UTC())
	}
	return all
}

func (s *site) ends(log string) (ends []uint64) {
	s.t.Helper()
	all, err := s.client.Offsets(await.Within(s.t), log)
	must(s.t, err)
	for _, o := range all {
		ends = append(ends, o.Latest)
	}
	return ends
}

func (s *site) fence(cache string) (fence client.LockFence) {
	s.t.Helper()
	must(s.t, s.client.Cache(cache).WithLock(await.Within(s.t), "lock", func(_ context.Context, held client.LockFence) error {
		fence = held
		return nil
	}))
	return fence
}

// fillCache writes keys of every kind, and returns each version that a client has seen.
func fillCache(a *site) (versions []uint64) {
	ctx, k := a.t.Context(), a.client.Cache("c")
	note := func(version uint64, err error) {
		a.t.Helper()
		must(a.t, err)
		versions = append(versions, version)
	}
	for i := range 12 {
		note(k.Put(ctx, fmt.Sprint("default/", i), []byte("v")))
	}
	note(k.Put(ctx, "forever", []byte{}, client.NoTTL()))
	note(k.Put(ctx, "brief", []byte("v"), client.TTL(time.Minute)))
	note(k.Put(ctx, "touched", []byte("v"), client.TTL(time.Minute)))
	note(k.Touch(ctx, "touched", 5*time.Hour))
	note(k.Put(ctx, "deleted", []byte("v")))
	note(k.Delete(ctx, "deleted"))
	for range 3 {
		_, version, err := k.Add(ctx, "counter", 2, client.InitialTTL(2*time.Hour))
		note(version, err)
		time.Sleep(time.Second)
	}
	return versions
}

// This is the guide's procedure. The first replay stops halfway, and the node restarts before the second.
func TestCacheGetsMoreShardsAndRepeatsNoVersion(t *testing.T) {
	for name, lead := range map[string]uint64{"new": 0, "ahead of the clock": 1 << 52} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				a, ctx, ttl := startSite(t, t.TempDir()), t.Context(), new(control.Duration(time.Hour))
				a.create(control.PresetCache, control.LogSpec{Name: "c", Shards: new(2), TTL: ttl})
				if lead > 0 {
					dir := a.restoredCopy(lead)
					a.client.Close()
					a.Stop()
					a = startSite(t, dir)
				}
				stale := fillCache(a)
				want := a.deadlines("c")
				dir := a.restoredCopy(0)
				oldFence := a.fence("c") // the copy lacks this version
				stale = append(stale, oldFence.Version)
				must(t, a.Admin().DeleteCache(ctx, "c", 0))
				time.Sleep(2 * time.Minute)
				delete(want, "brief")

				a.create(control.PresetCache, control.LogSpec{Name: "c", Shards: new(16), TTL: ttl, MaxKeys: new(int64(1))})
				a.client = a.Connect()
				dryRun, empty := named("c"), a.ends("c")
				dryRun.DryRun = true
				equal(t, "a dry run", a.replay(dryRun, dir)["c"].Stored, uint64(len(want)))
				equal(t, "the offsets after a dry run", a.ends("c"), empty)
				first := a.replay(named("c"), dir)["c"]
				if first.Stored == 0 || len(first.Problems) == 0 {
					t.Fatalf("the first run did not stop halfway: %+v", first)
				}
				skipped := a.ends("c")
				a.Restart()
				_, err := a.Admin().UpdateCache(ctx, "c", 0, admin.CachePatch{MaxKeys: new(int64(100))})
				must(t, err)
				second := a.replay(named("c"), dir)["c"]
				equal(t, "the second run", second, replay.Result{Stored: uint64(len(want)) - first.Stored, Present: second.Present})
				equal(t, "the keys", a.deadlines("c"), want)

				for shard, end := range a.ends("c") {
					if skipped[shard] <= oldFence.Version || end-skipped[shard] > uint64(len(want)) {
						t.Errorf("shard %d ended at %d and then at %d; want one skip, past %d", shard, skipped[shard], end, oldFence.Version)
					}
				}
				k := a.client.Cache("c")
				for key := range want {
					for _, version := range stale {
						if _, err := k.Put(ctx, key, []byte("stale"), client.IfVersion(version)); !errors.Is(err, client.ErrConflict) {
							t.Fatalf("a put of %s with the stale version %d: %v", key, version, err)
						}
					}
				}
				sum, _, err := k.Add(ctx, "counter", 1)
				must(t, err)
				equal(t, "the counter", sum, int64(7))
				if fence := a.fence("c"); fence.Generation <= oldFence.Generation || fence.Version <= oldFence.Version {
					t.Errorf("the fence %v follows %v", fence, oldFence)
				}
			})
		})
	}
}

// A standby's copy has no restore's skip that could vouch for the versions that it lacks.
func TestReplayPassesVersionsThatItsSourceLacks(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a := startSite(t, t.TempDir())
		a.create(control.PresetCache, control.LogSpec{Name: "c"})
		a.publish("c", pair("k", "copied"))
		dir := a.standby()
		a.publish("c", bulk("k", 0, 5)...)
		must(t, a.Admin().DeleteCache(t.Context(), "c", 0))
		a.create(control.PresetCache, control.LogSpec{Name: "c"})
		a.client = a.Connect()
		equal(t, "the result", a.replay(named("c"), dir)["c"], replay.Result{Stored: 1})
		e, err := a.client.Cache("c").Get(t.Context(), "k")
		must(t, err)
		if e.Version <= 6 {
			t.Errorf("the key has the version %d again", e.Version)
		}
	})
}

// The guide deletes a cache once a dry run has succeeded.
func TestDryRunRefusesACacheThatACopyCannotRefill(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a := startSite(t, t.TempDir())
		a.create(control.PresetCache, control.LogSpec{Name: "trial"})
		a.create(control.PresetCache, control.LogSpec{Name: "state", Shards: new(4)})
		_, err := a.Admin().CreateCache(t.Context(), admin.CacheSpec{Name: "memory", Storage: new(control.StorageMemory)})
		must(t, err)
		a.publish("memory", pair("k", "v"))
		a.publish("state", pair("k", "v"), pair(batch.ProcessorPrefix+"p/at/0/0", "position"))
		dir := a.restoredCopy(0)
		for name, want := range map[string]string{"memory": "stored in memory", "state": "the state of a processor"} {
			o := named(name)
			o.Into, o.DryRun = scope+"trial", true
			if got := fmt.Sprint(a.tryReplay(o, dir)); !strings.Contains(got, want) {
				t.Errorf("%s: got %s, want %q", name, got, want)
			}
		}
	})
}

func TestOnlyACacheSkipsAndOnlyWithinTheLimit(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a := startSite(t, t.TempDir())
		for preset, past := range map[string]uint64{control.PresetStream: 1, control.PresetQueue: 1, control.PresetCache: 1 << 53} {
			a.create(preset, control.LogSpec{Name: preset})
			_, err := a.rest.Logs(preset).Update(t.Context(), control.DefaultTenant, control.DefaultNamespace, preset, 0, control.LogPatch{SkipPast: &past})
			if !errors.Is(err, code.BadRequest) {
				t.Errorf("a %s skips past %d: %v", preset, past, err)
			}
		}
	})
}
