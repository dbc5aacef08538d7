// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/storage"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// restorable is a single node or a cluster that a test backs up.
type restorable interface {
	server
	Context() control.Context
	Control() *control.Client
}

func succeeds(t *testing.T) func(any, error) {
	return func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
}

// coldKeys are written once, so compaction has to relocate them again and again.
const coldKeys = 20

// backUpUnderLoad takes a backup while a cache is compacted and a stream is trimmed by size. It
// returns the backup and a check of a server that was restored from it.
func backUpUnderLoad(
	t *testing.T, s restorable, c *client.Client, meanwhile func(),
) (string, func(restorable)) {
	ok, cc, small := succeeds(t), s.Context(), new(int64(4<<10))
	create := func(preset string, spec control.LogSpec) {
		ok(s.Control().Logs(preset).Create(within(t), cc.Tenant, cc.Namespace, spec))
	}
	create(control.PresetCache, control.LogSpec{Name: "compacted", SegmentBytes: small})
	create(control.PresetStream, control.LogSpec{Name: "trimmed", SegmentBytes: small, MaxBytes: new(4 * *small)})
	create(control.PresetStream, control.LogSpec{Name: "volatile", Storage: new(control.StorageMemory)})
	create(control.PresetQueue, control.LogSpec{Name: "unused"})
	tenantFile := filepath.Join(t.TempDir(), "tenant.yaml")
	operator.Run(t, cc, 0, "tenant", "create", "acme")
	operator.Run(t, cc, 0, "role", "create", "acme/owner", "--grant=manage:*/*")
	operator.Run(t, cc, 0, "key", "create", "acme/admin", "--role=owner", "--context-out", tenantFile)
	tenant, err := control.LoadContext(tenantFile)
	ok(tenant, err)
	cache, stream := c.Cache("compacted"), c.Publisher("trimmed")
	for i := range coldKeys {
		ok(cache.Put(within(t), fmt.Sprint("cold", i), []byte("x")))
	}

	value := func(i uint64) string { return fmt.Sprintf("%01000d", i) }
	var acked atomic.Uint64
	var writer errgroup.Group
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	writer.Go(func() error {
		for i := uint64(0); ctx.Err() == nil; i = acked.Add(1) {
			_, put := cache.Put(t.Context(), "hot", []byte(value(i)))
			_, published := stream.Publish(t.Context(), record("", value(i)))
			if err := errors.Join(put, published); err != nil {
				return err
			}
		}
		return nil
	})
	await.True(t, "retention and compaction", func() bool { return acked.Load() > 60 })
	meanwhile()
	dir, last := filepath.Join(t.TempDir(), "my backup"), acked.Load()-1
	if out := operator.Run(t, cc, 0, "backup", dir); !strings.Contains(out, "default/volatile") {
		t.Errorf("no warning about the memory log:\n%s", out)
	}
	stop()
	ok(nil, writer.Wait())

	return dir, func(restored restorable) {
		cc := restored.Context()
		cc.Tenant, cc.APIKey = "acme", tenant.APIKey
		operator.Run(t, cc, 0, "stream", "list")
		operator.Run(t, cc, 4, "backup", t.TempDir())
		c := restored.Connect()
		defer c.Close()
		for i := range coldKeys {
			ok(c.Cache("compacted").Get(within(t), fmt.Sprint("cold", i)))
		}
		hot, err := c.Cache("compacted").Get(within(t), "hot")
		if n, _ := strconv.ParseUint(string(hot.Value), 10, 64); n < last {
			t.Errorf("the hot key is at %d, but %d was acknowledged: %v", n, last, err)
		}
		records := readAll(t, c, "trimmed")
		for _, r := range records {
			if string(r.Value) != value(r.Offset) {
				t.Fatalf("offset %d has another record", r.Offset)
			}
		}
		if n := len(records); n < 8 || records[n-1].Offset < last {
			t.Errorf("the stream has %d records, or ends before offset %d", n, last)
		}
		ok(c.Publisher("volatile").Publish(within(t), record("", "x")))
		ok(c.Queue("unused").Push(within(t), record("", "x")))
	}
}

// liveCache returns a cache with one key, whose producer a backup will know.
func liveCache(t *testing.T, s restorable) (*client.Client, *client.Cache) {
	operator.Run(t, s.Context(), 0, "cache", "create", "live")
	c := s.Connect()
	live := c.Cache("live")
	succeeds(t)(live.Put(within(t), "kept", []byte("kept")))
	return c, live
}

// staysConnected checks that one client notices each restore, and can keep writing.
func staysConnected(t *testing.T, c *client.Client, live *client.Cache, restores ...func()) {
	ok := succeeds(t)
	mirror, err := live.Mirror(t.Context())
	ok(mirror, err)
	defer mirror.Close()
	sub, err := c.Subscribe(t.Context(), "live", client.FromEarliest())
	ok(sub, err)
	defer sub.Close()
	for round, restore := range slices.Insert(restores, 0, func() {}) {
		restore()
		want, cut := []string{"kept"}, false
		for i := range round + 2 {
			key := fmt.Sprint("round", round, "-", i)
			_, err := live.Put(within(t), key, []byte(key))
			if i == 0 && errors.Is(err, code.OutcomeUnknown) { // first sent to a broker that had died
				_, err = live.Put(within(t), key, []byte(key))
			}
			ok(nil, err)
			want = append(want, key)
		}
		for r, err := range sub.Records(within(t)) {
			ok(r, err)
			if cut = cut || (r.Gap != nil && r.Gap.Reason == client.GapCut); string(r.Key) == want[len(want)-1] {
				break
			}
		}
		if cut != (round > 0) {
			t.Errorf("after %d restores, the subscription reported a cut: %v", round, cut)
		}
		await.True(t, fmt.Sprint("the mirror to hold only ", want), func() bool {
			var have []string
			for e := range mirror.Range("") {
				have = append(have, string(e.Value))
			}
			ok(nil, mirror.Err())
			return slices.Equal(have, want)
		})
	}
}

func TestRestoreSingleNode(t *testing.T) {
	p := process.Start(t, process.Config{})
	cc := p.Context()
	conn, live := liveCache(t, p)
	dir, check := backUpUnderLoad(t, p, conn, func() {})
	restore := func() {
		p.Stop()
		succeeds(t)(nil, os.RemoveAll(p.Data()))
		operator.Run(t, cc, 0, "restore", dir, "--data", p.Data())
		p.Start()
	}
	staysConnected(t, conn, live, restore, restore)
	check(p)
	operator.Run(t, cc, 0, "shard", "verify", "compacted")
	wantOutput(t, p, 0, " 1 records  ", "queue", "info", "unused") // without the skip
}

func TestRestoreCluster(t *testing.T) {
	for _, store := range []string{local.Embedded, local.Postgres} {
		t.Run(store, func(t *testing.T) {
			if testing.Short() {
				t.Skip("restarts a cluster several times")
			}
			c := cluster.Start(t, cluster.Config{Store: store})
			conn, live := liveCache(t, c)
			dir, check := backUpUnderLoad(t, c, conn, func() {
				operator.Run(t, c.Context(), 0, "shard", "verify", "trimmed", "--wait=1m")
				c.Kill(c.Leader("compacted", 0))
			})
			refused := func(why string) {
				if err := c.Cluster.Start(within(t), "b3"); err == nil || !strings.Contains(err.Error(), why) {
					t.Fatalf("starting b3: %v, want a refusal with %q", err, why)
				}
			}
			staysConnected(t, conn, live, func() {
				c.Kill(c.Brokers()...)
				operator.Restore(t, c, dir, []string{"cp1", "b1", "b2"})
				c.Start("cp1")
				refused("from before the cluster was restored")
				c.Wipe("b3")
				refused("margay restore")
				operator.Restore(t, c, dir, []string{"b3"}, "--replicas=2")
				refused("margay restore")
				operator.Restore(t, c, dir, []string{"b3"})
				c.Start(c.Brokers()...)
			})
			check(c)
			for _, log := range []string{"compacted", "trimmed", "volatile", "unused"} {
				operator.Run(t, c.Context(), 0, "shard", "verify", log, "--wait=1m")
			}

			single := process.New(t, process.Config{})
			operator.Run(t, c.Context(), 0, "restore", dir, "--data", single.Data())
			single.Start()
			check(single)
		})
	}
}

// A restored cluster never depends on the control plane for elections, even while a broker has yet to
// start. That broker keeps its restored copy when it does.
func TestRestoredReplicasElectBeforeEveryBrokerHasStarted(t *testing.T) {
	if testing.Short() {
		t.Skip("restarts a cluster several times")
	}
	ok, c := succeeds(t), cluster.Start(t, cluster.Config{})
	log := c.Create(control.PresetCache, control.LogSpec{Name: "k", Replicas: new(3)})
	conn := c.Connect()
	ok(conn.Cache("k").Put(within(t), "restored", []byte("x")))
	dir := filepath.Join(t.TempDir(), "backup")
	operator.Run(t, c.Context(), 0, "backup", dir)
	conn.Close()
	c.Kill(c.Brokers()...)
	operator.Restore(t, c, dir, []string{"cp1", "b1", "b2", "b3"})

	c.Start("cp1")
	c.Start("b1", "b2")
	leader := c.Leader("k", 0)
	conn = c.Connect()
	ok(conn.Cache("k").Put(within(t), "before", []byte("x")))
	c.Kill("cp1")
	c.Kill(leader)
	c.Start(leader)
	await.True(t, "a write after an election without the control plane", func() bool {
		_, err := conn.Cache("k").Put(within(t), "after", []byte("x"))
		return err == nil
	})

	c.Start("cp1")
	c.Start("b3")
	c.Await("k", local.Online)
	c.Converge(log)
	if lost, _ := os.ReadDir(filepath.Join(c.Process("b3").Data, storage.LostName)); len(lost) > 0 {
		t.Errorf("b3 set its restored copy aside: %v", lost)
	}
	if events := operator.Run(t, c.Context(), 0, "event", "list"); strings.Contains(events, "lost") {
		t.Errorf("a copy counted as lost:\n%s", events)
	}
	c.Kill(c.Leader("k", 0)) // if that is not b3, the election needs its vote
	for _, key := range []string{"restored", "before", "after"} {
		ok(conn.Cache("k").Get(within(t), key))
	}
}

// flipBit damages a file in place, within the first batch if it is a segment.
func flipBit(name string) error {
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	var b [1]byte
	_, read := f.ReadAt(b[:], 120)
	_, written := f.WriteAt([]byte{b[0] ^ 1}, 120)
	return errors.Join(read, written, f.Close())
}

func TestBackupAndRestoreRefusals(t *testing.T) {
	ok, p, good := succeeds(t), process.Start(t, process.Config{}), t.TempDir()
	stream := create(t, p, control.StreamSpec{Name: "s"})
	publish(t, p.Connect().Publisher("s"), "", "x")
	segment := filepath.Join("shards", stream.ID, "0", "00000000000000000000.seg")
	expect := func(code int, text string, args ...string) {
		t.Helper()
		if out := operator.Run(t, p.Context(), code, args...); !strings.Contains(out, text) {
			t.Errorf("%q: no %q in:\n%s", args, text, out)
		}
	}
	expect(0, "backed up 1 log", "backup", good)
	expect(0, "intact", "restore", good, "--check")
	expect(4, "not empty", "backup", good)
	expect(4, "not empty", "restore", good, "--data", p.Data())
	expect(5, "no such", "restore", good+"-typo", "--check")
	expect(2, "need --brokers", "restore", good, "--name=b1")
	expect(2, "not among", "restore", good, "--name=b4", "--brokers=b1,b2")

	shorten := func(name string) error { return os.Truncate(name, 100) }
	for _, file := range []string{"MANIFEST", segment} {
		for _, harm := range []func(string) error{flipBit, shorten, os.Remove} {
			bad, data := t.TempDir(), filepath.Join(t.TempDir(), "data")
			ok(nil, errors.Join(os.CopyFS(bad, os.DirFS(good)), harm(filepath.Join(bad, file))))
			expect(4, "incomplete or damaged", "restore", bad, "--data", data)
			if _, err := os.Stat(data); err == nil {
				t.Errorf("with a bad %s, the destination was created", file)
			}
		}
	}

	ok(nil, flipBit(filepath.Join(p.Data(), segment)))
	next := t.TempDir()
	expect(4, "damaged", "shard", "verify", "s")
	expect(4, "damaged", "backup", next)
	expect(5, "no such log", "backup", next, "--exclude=typo")
	expect(0, "backed up 0 logs", "backup", next, "--exclude=s")
}
