// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"errors"
	"iter"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/trio"
	"margay.dev/node"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// archive is a store that outlives the clusters that use it, and the latest of those. Its stream is "s".
type archive struct {
	t      *testing.T
	b      *Bubble
	fs     *faultfs.FS
	node   *Node
	api    *control.Client
	client *client.Client
	id     string
	// numbers has the number of the value that [archive.write] has stored at each offset after a skip.
	numbers map[uint64]uint64
	// maxFormat is the setting of the next single node.
	maxFormat control.Format
}

func newArchive(t *testing.T, b *Bubble) *archive {
	a := &archive{t: t, b: b, fs: faultfs.Wrap(memfs.New(b.Rand("store"))), numbers: map[uint64]uint64{}}
	must(0, a.fs.MkdirAll(storeDir))(t)
	return a
}

func (a *archive) mount(cfg *node.Config) {
	cfg.FS = withStore{cfg.FS, a.fs}
	cfg.Tier = node.Tier{URL: "file://" + storeDir}
}

func (a *archive) use(n *Node) {
	a.node, a.api, a.client = n, n.API(), n.Connect()
}

func (a *archive) claim() {
	must(a.api.ClaimTier(a.t.Context(), control.TierClaimRequest{Force: true}))(a.t)
}

// startCluster starts three brokers that own the store.
func (a *archive) startCluster() *brokers {
	x := startBrokers(a.t, a.b, a.mount)
	a.use(x.Node)
	a.claim()
	return x
}

// startNode starts a single node on an empty disk, in place of the last one.
func (a *archive) startNode() {
	if trio.Enabled() {
		a.t.Skip("replaces a single node")
	}
	a.stopNode()
	n := a.b.Start(func(cfg *node.Config) { cfg.MaxFormat = a.maxFormat })
	n.Stop()
	n.run = func(ctx context.Context, cfg node.Config) error {
		a.mount(&cfg)
		return node.Run(ctx, cfg)
	}
	n.Boot()
	a.use(n)
}

func (a *archive) stopNode() {
	if a.node != nil {
		a.client.Close()
		a.node.Stop()
	}
}

func (a *archive) create(spec control.LogSpec) {
	spec.Name, spec.Tiered, spec.SegmentBytes, spec.LocalMaxBytes = "s", new(true), new(int64(8<<10)), new(int64(16<<10))
	a.id = must(a.api.Logs(control.PresetStream).Create(a.t.Context(), "default", "default", spec))(a.t).ID
}

func (a *archive) update(patch control.LogPatch) control.LogDocument {
	defer a.settle()
	return must(a.api.Logs(control.PresetStream).Update(a.t.Context(), "default", "default", "s", 0, patch))(a.t)
}

// settle lets virtual time pass until the uploads, sweeps and descriptions are done.
func (a *archive) settle() { time.Sleep(3100 * time.Millisecond) }

// write publishes the values from up to to.
func (a *archive) write(from, to int) {
	p := a.client.Publisher("s")
	for i := from; i < to; i++ {
		if ack := publish(a.t, p, client.Record{Value: segmentedValue(i)}); ack.Offset > 1<<40 {
			a.numbers[ack.Offset] = uint64(i)
		}
	}
	a.settle()
}

// unskipped returns the offset that a record would have without the skips of recoveries.
func (a *archive) unskipped(offset uint64) uint64 {
	if number, ok := a.numbers[offset]; ok {
		return number
	}
	return offset
}

// objects returns the paths of the segments in the store, in order.
func (a *archive) objects() (files []string) {
	for _, o := range must(tier.NewDir(a.fs, storeDir).List(a.t.Context(), a.id+"/"))(a.t) {
		if _, ok := tier.ParseName(o.Name); ok {
			files = append(files, path.Join(storeDir, o.Name))
		}
	}
	return files
}

// onRead applies a rule to the reads of some objects.
func (a *archive) onRead(rule *faultfs.Rule, files ...string) *faultfs.Rule {
	rule.Ops = []faultfs.Op{faultfs.ReadAt}
	rule.Path = func(name string) bool { return slices.Contains(files, name) }
	a.fs.Add(rule)
	return rule
}

func (a *archive) try(req control.RecoverRequest) (control.Recovery, error) {
	req.ID = a.id
	return a.api.RecoverStream(timeout(a.t, 2*time.Minute), req)
}

// wantState requests a recovery, and returns its first shard.
func (a *archive) wantState(state string, req control.RecoverRequest) control.ShardRecovery {
	a.t.Helper()
	r, err := a.try(req)
	if err != nil || r.Shards[0].State != state {
		a.t.Fatalf("got %+v, %v; want the state %s", r.Shards, err, state)
	}
	return r.Shards[0]
}

// replay returns the unskipped offsets of all records, each of which must have its first value, and the number of gaps.
func (a *archive) replay() (offsets []uint64, gaps int) {
	a.t.Helper()
	ctx := timeout(a.t, patience)
	s := must(a.client.Subscribe(ctx, "s", client.FromEarliest(), client.UntilMark()))(a.t)
	defer s.Close()
	for r, err := range s.Records(ctx) {
		if r.Gap != nil {
			gaps++
		}
		if err != nil || string(r.Value) != string(segmentedValue(int(a.unskipped(r.Offset)))) {
			a.t.Fatalf("offset %d has another value, or %v", r.Offset, err)
		}
		offsets = append(offsets, a.unskipped(r.Offset))
	}
	return offsets, gaps
}

func (a *archive) wantRecords(from, to uint64) {
	a.t.Helper()
	if got, gaps := a.replay(); len(got) != int(to-from) || got[0] != from || gaps > 0 {
		a.t.Fatalf("got the offsets %v and %d gaps, want %d up to %d", got, gaps, from, to)
	}
}

// wantUploaded requires that a shard has all of the written records except those of one open segment.
func (a *archive) wantUploaded(s control.ShardRecovery, from, written uint64) {
	a.t.Helper()
	s.ToOffset = a.unskipped(s.ToOffset-1) + 1
	if s.FromOffset != from || s.ToOffset+8 < written {
		a.t.Fatalf("recovered %+v, want the offsets from %d to nearly %d", s, from, written)
	}
	a.wantRecords(from, s.ToOffset)
}

// filledNode returns a single node whose stream has 60 records.
func filledNode(t *testing.T, b *Bubble) *archive {
	a := newArchive(t, b)
	a.startNode()
	a.claim()
	a.create(control.LogSpec{})
	a.write(0, 60)
	return a
}

func TestRecoverIntoANewCluster(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a, ctx := filledNode(t, b), t.Context()
		must(0, a.client.Queue("s").Group("g").Ensure(ctx, client.GroupConfig{From: client.PlaceLatest()}))(t)
		a.write(60, 100)
		must(a.client.Trim(ctx, "s", client.TrimBeforeOffset(0, 17)))(t) // no object has this entry
		want := a.update(control.LogPatch{MaxAge: new(control.Duration(time.Hour)), Shards: new(3), MoveKeys: true})
		a.stopNode()

		a.use(startBrokers(t, b, a.mount).Node)
		listed := must(a.api.StoredStreams(ctx))(t)
		if len(listed) != 1 || listed[0].Name != "default/default/s" || listed[0].InCluster || listed[0].Objects != len(a.objects()) {
			t.Fatalf("listed %+v", listed)
		}
		a.wantState(control.RecoveryReady, control.RecoverRequest{DryRun: true})
		if _, err := a.try(control.RecoverRequest{}); err == nil || !strings.Contains(err.Error(), "tier claim --force") {
			t.Fatalf("a recovery from another owner's store: %v", err)
		}
		a.claim()
		older := a.objects()
		older = older[:len(older)-2]
		downloads := a.onRead(&faultfs.Rule{}, older...)
		s := a.wantState(control.RecoveryDone, control.RecoverRequest{})
		if n := downloads.Seen(); n > 0 {
			t.Errorf("the recovery has read older objects %d times", n)
		}
		a.wantUploaded(s, 17, 100)
		time.Sleep(patience)
		want.Replicas = control.DefaultReplicas // no request has chosen the node's single copy
		got := must(a.api.Logs(control.PresetStream).Get(ctx, "default", "default", "s"))(t)
		if got.Version = want.Version; !reflect.DeepEqual(got, want) {
			t.Errorf("got the settings %+v, want %+v", got, want)
		}
		g := must(a.client.Queue("s").Consume(ctx, "g"))(t)
		defer g.Close()
		if m := must(nextMessage(timeout(t, patience), g))(t); m.Offset != 60 {
			t.Errorf("the group continues at offset %d", m.Offset)
		}
		a.wantState(control.RecoveryComplete, control.RecoverRequest{})
		if ack := must(a.client.Publisher("s").Publish(ctx, client.Record{}))(t); ack.Offset < 1<<40 {
			t.Errorf("a new record has offset %d, which the old cluster may have used", ack.Offset)
		}
		must(a.api.Logs(control.PresetQueue).Create(ctx, "default", "default", control.LogSpec{Name: "lost"}))(t)
		if ack := must(a.client.Publisher("lost").Publish(ctx, client.Record{}))(t); ack.Offset < 1<<40 {
			t.Errorf("a new log starts at offset %d, which a lost log of that name may have used", ack.Offset)
		}
		a.settle()
		if warnings := must(a.api.Status(ctx))(t).Warnings; len(warnings) > 0 {
			t.Errorf("the status warns: %+v", warnings)
		}
	})
}

func TestRecoverAfterAForcedPromotion(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a := newArchive(t, b)
		x := a.startCluster()
		a.create(control.LogSpec{Replicas: new(1)})
		a.write(0, 60)
		must(a.client.Trim(t.Context(), "s", client.TrimBeforeOffset(0, 3)))(t)
		a.settle()
		old, lost := a.objects(), x.leader()
		lost.Kill()
		x.promote()
		lost.Boot()
		x.awaitOnline()

		// The new history passes the old one, and so does its retention.
		a.update(control.LogPatch{Replicas: new(3), MaxBytes: new(int64(32 << 10))})
		x.awaitThreeCopies()
		a.write(1000, 1150)
		time.Sleep(time.Minute)
		a.update(control.LogPatch{MaxBytes: new(int64(0))})
		if left := a.objects(); slices.ContainsFunc(old, func(o string) bool { return !slices.Contains(left, o) }) {
			t.Fatalf("retention has left only %v of %v", left, old)
		}

		choices := a.wantState(control.RecoveryUndecided, control.RecoverRequest{AcceptLoss: true}).Histories
		if len(choices) != 2 || !choices[0].Current || choices[0].ToOffset != 150 {
			t.Fatalf("got the histories %+v", choices)
		}
		if s := a.wantState(control.RecoveryComplete, control.RecoverRequest{Histories: []string{control.HistoryLongest}}); s.FromOffset < 60 {
			t.Fatalf("retention has only reached offset %d", s.FromOffset)
		}
		first := control.RecoverRequest{Histories: []string{choices[1].ID}}
		s := a.wantState(control.RecoveryDone, first)
		a.wantUploaded(s, 3, 60)
		a.write(int(s.ToOffset), 100)
		if len(a.numbers) == 0 {
			t.Error("new records have the offsets of replaced ones")
		}
		a.wantState(control.RecoveryComplete, first)
		x.awaitThreeCopies()
		x.leader().Kill()
		a.wantRecords(3, 100)
	})
}

func TestRecoverAShardWhoseBrokerIsDown(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a := newArchive(t, b)
		x := a.startCluster()
		a.create(control.LogSpec{Replicas: new(1)})
		a.write(0, 60)
		ctx := timeout(t, 5*time.Minute)
		live := must(a.client.Subscribe(ctx, "s", client.FromOffset(0, 59)))(t)
		defer live.Close()
		next, stop := iter.Pull2(live.Records(ctx))
		defer stop()
		_, err, _ := next()
		must(0, err)(t)
		x.leader().Kill()
		time.Sleep(15 * time.Second)
		a.wantState(control.RecoveryLossy, control.RecoverRequest{})
		s := a.wantState(control.RecoveryDone, control.RecoverRequest{AcceptLoss: true})
		a.wantUploaded(s, 0, 60)

		// It has read records that were never uploaded.
		a.write(int(s.ToOffset), 70)
		r, err, _ := next()
		if r.Gap == nil || r.Gap.Reason != client.GapCut || a.unskipped(r.Offset) != s.ToOffset {
			t.Errorf("the reader got offset %d, gap %v, %v; want a cut at offset %d", r.Offset, r.Gap, err, s.ToOffset)
		}
	})
}

func (a *archive) loseFiles() {
	a.node.Stop()
	for _, name := range a.node.files("shards", "") {
		must(0, a.node.disk.Remove(name))(a.t)
	}
	a.node.Boot()
}

func TestRecoverALostDirectoryWithAMissingObject(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a := filledNode(t, b)
		a.loseFiles()
		middle := a.objects()[3]
		must(0, a.fs.Rename(middle, storeDir+"/aside"))(t)
		a.wantState(control.RecoveryLossy, control.RecoverRequest{})
		s := a.wantState(control.RecoveryDone, control.RecoverRequest{AcceptLoss: true})
		a.write(int(s.ToOffset), 80)
		if got, gaps := a.replay(); gaps != 1 || len(got) < 72 || got[0] != 0 {
			t.Fatalf("got the offsets %v and %d gaps", got, gaps)
		}

		must(0, a.fs.Rename(storeDir+"/aside", middle))(t)
		a.wantState(control.RecoveryDone, control.RecoverRequest{})
		a.wantRecords(0, 80)
		a.loseFiles()
		a.wantUploaded(a.wantState(control.RecoveryDone, control.RecoverRequest{}), 0, 80)
	})
}

func TestRecoveryNeedsTheClaim(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a := filledNode(t, b)
		a.loseFiles()
		must(0, tier.Claim(t.Context(), tier.NewDir(a.fs, storeDir), tier.Owner{Cluster: "other"}))(t)
		if _, err := a.try(control.RecoverRequest{}); err == nil || !strings.Contains(err.Error(), "another owner") {
			t.Fatalf("got %v", err)
		}
	})
}

func TestRecoveryFailsWhileAnObjectIsUnreadable(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a := filledNode(t, b)
		a.loseFiles()
		newest := slices.Max(a.objects())
		a.onRead(&faultfs.Rule{Max: 1, Err: errors.New("busy")}, newest)
		if r, err := a.try(control.RecoverRequest{AcceptLoss: true}); err == nil {
			t.Fatalf("recovered %+v without the newest object", r.Shards)
		}
		must(0, vfs.WriteFile(a.fs, newest, []byte("MARGAYIX")))(t)
		a.wantState(control.RecoveryLossy, control.RecoverRequest{})
		a.wantUploaded(a.wantState(control.RecoveryDone, control.RecoverRequest{AcceptLoss: true}), 0, 52)
	})
}

func TestRecoveryKeepsRecordsThatArriveMeanwhile(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a := filledNode(t, b)
		a.node.Stop()
		rollBack := a.node.snapshot(t, "shards", "made")
		a.node.Boot()
		a.write(60, 100)
		a.node.Stop()
		rollBack()
		a.node.Boot()

		// A recovery reads the newest object after it has looked at the shard.
		a.onRead(&faultfs.Rule{Max: 1, Hook: func(faultfs.Call) { a.write(60, 61) }}, slices.Max(a.objects()))
		if _, err := a.try(control.RecoverRequest{}); err == nil || !strings.Contains(err.Error(), "has received records") {
			t.Fatalf("got %v", err)
		}
		a.wantRecords(0, 61)
		a.wantState(control.RecoveryUndecided, control.RecoverRequest{})
		a.wantUploaded(a.wantState(control.RecoveryDone, control.RecoverRequest{Histories: []string{control.HistoryLongest}}), 0, 100)
		if len(a.node.files("lost", ".seg")) == 0 {
			t.Error("the replaced files are not in lost/")
		}
	})
}

func TestRecoverAnEmptiedStreamWhoseNameIsTaken(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		a, ctx := filledNode(t, b), t.Context()
		must(a.client.Trim(ctx, "s", client.TrimBeforeOffset(0, 60)))(t)
		a.settle()
		must(0, a.fs.Remove(path.Join(storeDir, a.id, "shard-0.json")))(t)
		must(0, a.fs.Remove(path.Join(storeDir, tier.OwnerName)))(t)
		a.claim() // of a store that was replaced by an empty one
		a.settle()
		a.startNode()
		a.claim()
		a.node.Create(control.StreamSpec{Name: "s"})
		if _, err := a.try(control.RecoverRequest{}); !errors.Is(err, code.AlreadyExists) {
			t.Fatalf("got %v", err)
		}
		a.wantState(control.RecoveryDone, control.RecoverRequest{Name: "default/default/old"})
		if ack := publish(t, a.client.Publisher("old"), client.Record{Value: []byte("v")}); ack.Offset < 60 {
			t.Errorf("the stream continues at offset %d", ack.Offset)
		}
		a.settle()
		if listed := must(a.api.StoredStreams(ctx))(t); len(listed) != 1 || listed[0].Settings.Name != "old" {
			t.Errorf("listed %+v", listed)
		}
		must(0, a.api.Logs(control.PresetStream).Delete(ctx, "default", "default", "old", 0))(t)
		a.settle()
		if listed := must(a.api.StoredStreams(ctx))(t); len(listed) > 0 {
			t.Errorf("listed %+v after the deletion", listed)
		}
	})
}
