// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/process"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// churnLogs writes to logs that are compacted, trimmed and tiered. more waits for further writes.
func churnLogs(t *testing.T, s restorable, tiered bool) (more, stop func()) {
	ok, cc, small := succeeds(t), s.Context(), new(int64(4<<10))
	events := control.LogSpec{Name: "events", SegmentBytes: small}
	if tiered {
		events.Tiered, events.LocalMaxBytes, events.MaxBytes = new(true), small, new(16**small)
	}
	streams := s.Control().Logs(control.PresetStream)
	ok(streams.Create(within(t), cc.Tenant, cc.Namespace, events))
	ok(streams.Create(within(t), cc.Tenant, cc.Namespace, control.LogSpec{Name: "trimmed", SegmentBytes: small, MaxBytes: new(4 * *small)}))
	ok(streams.Create(within(t), cc.Tenant, cc.Namespace, control.LogSpec{Name: "volatile", Storage: new(control.StorageMemory)}))
	ok(s.Control().Logs(control.PresetCache).Create(within(t), cc.Tenant, cc.Namespace, control.LogSpec{Name: "compacted", SegmentBytes: small}))
	c := s.Connect()
	cache, kept, trimmed := c.Cache("compacted"), c.Publisher("events"), c.Publisher("trimmed")
	ok(cache.Put(within(t), "cold", []byte("x")))
	var acked, allowed atomic.Int64
	var writer errgroup.Group
	ctx, cancel := context.WithCancel(t.Context())
	wake := make(chan struct{}, 1)
	writer.Go(func() error {
		for r := record("", strings.Repeat("x", 700)); ; acked.Add(1) {
			for acked.Load() >= allowed.Load() { // or a fast machine would fill thousands of segments
				select {
				case <-wake:
				case <-ctx.Done():
					return nil
				}
			}
			_, put := cache.Put(t.Context(), "hot", r.Value)
			_, first := kept.Publish(t.Context(), r)
			_, second := trimmed.Publish(t.Context(), r)
			if err := errors.Join(put, first, second); err != nil {
				return err
			}
		}
	})
	more = func() {
		from := acked.Load()
		allowed.Store(from + 150)
		wait.Signal(wake)
		await.True(t, "writes", func() bool { return acked.Load() > from+60 })
	}
	return more, func() {
		cancel()
		ok(nil, writer.Wait())
	}
}

func TestStandbyResumesAfterKills(t *testing.T) {
	t.Parallel()
	p := process.Start(t, process.Config{})
	s := newFollowingSite(t, p)
	more, stop := churnLogs(t, p, true)
	for range 3 {
		more() // the logs' starts pass the copy
		s.start()
		s.awaitCurrent()
		more()
		s.end(syscall.SIGKILL)
	}
	stop()
	s.start()
	s.awaitEqual()
	await.True(t, "the report", func() bool {
		all, _ := p.Control().Standbys(within(t))
		return len(all) == 1 && all[0].State == control.StandbyFollowing
	})

	before := copiedFiles(s.dir)
	p.Must(nil, "stream", "delete", "events", "--yes")
	s.await("the deletion", func(status followingStatus) bool { return len(status.Deleted) == 1 })
	s.end(syscall.SIGTERM)
	if !slices.ContainsFunc(copiedFiles(s.dir), func(f copiedFile) bool { return filepath.Ext(f.name) == "" && slices.Contains(before, f) }) {
		t.Error("the objects of the deleted log are gone")
	}
	s.start("--keep-deleted=1s")
	s.awaitEqual()
}

func TestStandbyKeepsWhatARestoredPrimaryLacks(t *testing.T) {
	t.Parallel()
	p := process.Start(t, process.Config{})
	s, cc, backup := newFollowingSite(t, p), p.Context(), t.TempDir()
	create(t, p, control.StreamSpec{Name: "old"})
	create(t, p, control.StreamSpec{Name: "untouched"})
	p.Must(nil, "pub", "old", "kept")
	p.Must(nil, "backup", backup)
	create(t, p, control.StreamSpec{Name: "new"})
	p.Must(nil, "pub", "old", "lost")
	p.Must(nil, "pub", "new", "lost")
	s.start()
	s.awaitCurrent()
	refused := func(cc control.Context, dir, want string) {
		t.Helper()
		if out := operator.Run(t, cc, 4, "standby", "--data", dir); !strings.Contains(out, want) || strings.Contains(out, "has started") {
			t.Errorf("want only %q in:\n%s", want, out)
		}
	}
	refused(cc, s.dir, "in use")
	operator.Run(t, cc, 0, "standby", "status", "--data", s.dir)
	s.end(syscall.SIGTERM)
	operator.Run(t, cc, 4, "standby", "status", "--data", s.dir)
	before := copiedFiles(s.dir)
	other := process.Start(t, process.Config{}).Context()
	wrongKey := cc
	wrongKey.APIKey = other.APIKey
	refused(other, s.dir, "another cluster")
	refused(wrongKey, s.dir, "--grant backup")
	refused(cc, p.Data(), "belongs to a node")
	refused(cc, backup, "not empty")

	p.Stop()
	succeeds(t)(nil, os.RemoveAll(p.Data()))
	operator.Run(t, cc, 0, "restore", backup, "--data", p.Data())
	s.start("--keep-deleted=1s")
	p.Start()
	p.Must(nil, "pub", "old", "another")
	s.await("the divergence", func(status followingStatus) bool {
		return strings.Contains(status.Problem, "restored")
	})
	p.Must(nil, "pub", "untouched", "another")
	await.True(t, "the report", func() bool {
		all, _ := p.Control().Standbys(within(t))
		return len(all) == 1 && all[0].State == control.StandbyStopped
	})
	if !slices.Equal(copiedFiles(s.dir), before) {
		t.Error("the standby has copied from the restored primary")
	}
	p.Must(nil, "standby", "resync", "--data", s.dir)
	s.awaitEqual()
	var saved []copiedFile
	lost, _ := filepath.Glob(filepath.Join(s.dir, "lost", "*"))
	for _, dir := range lost {
		saved = append(saved, copiedFiles(dir)...)
	}
	if len(saved) != 2 || !slices.Contains(saved, before[0]) || !slices.Contains(saved, before[1]) {
		t.Errorf("lost/ has %v, want %v", saved, before)
	}
}

func TestStandbyFindsItsOwnDamage(t *testing.T) {
	t.Parallel()
	ok, p := succeeds(t), process.Start(t, process.Config{})
	s, cc := newFollowingSite(t, p), p.Context()
	ok(p.Control().Logs(control.PresetStream).Create(within(t), cc.Tenant, cc.Namespace, control.LogSpec{Name: "events", SegmentBytes: new(int64(4 << 10))}))
	publisher := p.Connect().Publisher("events")
	for i := range 12 {
		publish(t, publisher, "", archivedValue(i))
	}
	s.start()
	s.awaitCurrent()
	for _, damage := range []func(string) error{flipBit, os.Remove} {
		s.end(syscall.SIGTERM)
		ok(nil, damage(filepath.Join(s.dir, "shards", copiedFiles(s.dir)[1].name)))
		s.start()
		s.await("the damage", func(status followingStatus) bool { return status.Stopped == 1 })
		operator.Run(t, cc, 4, "standby", "status", "--data", s.dir)
		p.Must(nil, "standby", "resync", "--data", s.dir)
		s.awaitEqual()
	}
	s.end(syscall.SIGTERM)
	p.Stop()
	ok(nil, flipBit(filepath.Join(s.dir, "standby", "ledger")))
	operator.Run(t, cc, 4, "standby", "promote", "--data", s.dir)
	operator.Run(t, cc, 0, "standby", "promote", "--data", s.dir, "--force")
	wantArchived(t, process.Start(t, process.Config{Data: s.dir}), 12)
}

func TestStandbyStopsAtAFullDiskAndResumes(t *testing.T) {
	t.Parallel()
	const mount = `mount -t tmpfs -o size=64m tmpfs "$0"`
	if out, err := exec.Command("unshare", "-rm", "sh", "-c", mount, t.TempDir()).CombinedOutput(); err != nil {
		t.Skipf("cannot mount a private file system: %v %s", err, out)
	}
	p := process.Start(t, process.Config{})
	s := newFollowingSite(t, p)
	create(t, p, control.StreamSpec{Name: "s"})
	p.Must(nil, "pub", "s", "first")
	s.start()
	s.awaitCurrent()
	s.end(syscall.SIGTERM)
	publish(t, p.Connect().Publisher("s"), "", strings.Repeat("x", 500<<10))
	// await polls the status until it has a text, or the standby has ended.
	const script = mount + ` && cp -r "$1" "$0/d" && cat /dev/zero >"$0/filler" 2>/dev/null
		truncate -s -100K "$0/filler"
		await() { until "$2" standby status --data "$1/d" 2>&1 | grep "$3"; do kill -0 $! || exit; sleep 0.1; done; }
		"$2" standby --context "$3" --data "$0/d" &
		await "$0" "$2" "free disk space"
		rm "$0/filler"
		await "$0" "$2" "^following"
		kill $! && wait && cp -r "$0/d/." "$1" && echo resumed`
	shell := exec.CommandContext(within(t), "unshare", "-rmpf", "--kill-child", "sh", "-c", script, t.TempDir(), s.dir, process.Binary(t), s.context)
	if out, _ := shell.CombinedOutput(); !strings.HasSuffix(string(out), "resumed\n") {
		t.Errorf("on a full disk:\n%s", out)
	}
	s.start()
	s.awaitEqual()
}

func TestStandbyFollowsFailoversAndAddedShards(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for elections")
	}
	c := cluster.Start(t, cluster.Config{})
	s := newFollowingSite(t, c)
	s.start()
	more, stop := churnLogs(t, c, false)
	more()
	s.awaitCurrent()
	frozen := c.Leader("events", 0)
	c.Freeze(frozen)
	more()
	s.awaitCurrent()
	c.Resume(frozen)
	operator.Run(t, c.Context(), 0, "stream", "update", "events", "--shards=3", "--move-keys")
	more()
	c.Kill(c.Leader("compacted", 0))
	more()
	stop()
	s.awaitEqual()
}

func TestStandbyFollowsGrowthAndANewCA(t *testing.T) {
	if testing.Short() {
		t.Skip("forms a cluster")
	}
	a := startRotating(t, "a")
	create(t, a.Process, control.StreamSpec{Name: "s"})
	a.Must(nil, "pub", "s", "alone")
	s := newFollowingSite(t, a.Process)
	s.start()
	s.awaitCurrent()
	token := invitation(a.Process, "--count", "2")
	startRotating(t, "b", "--join", token)
	startRotating(t, "c", "--join", token)
	awaitVoters(t, a.Process, "a", "b", "c")
	await.True(t, "a context with all nodes", func() bool { return strings.Count(a.Context().HTTP, "https://") == 3 })
	s.awaitCurrent()
	s.end(syscall.SIGTERM)
	cc := a.Context() // only HTTPS teaches a client the new CA
	succeeds(t)(nil, control.SaveContext(s.context, &cc))
	s.start()
	for _, step := range []string{"rotate", "finish"} {
		s.awaitCurrent()
		a.Must(nil, "ca", step)
	}
	a.Stop()
	a.Start()
	a.Must(nil, "pub", "s", "rotated", "--timeout=1m")
	s.awaitEqual()

	// The context's file still has only the first CA.
	s.end(syscall.SIGKILL)
	s.start()
	s.awaitCurrent()
	s.end(syscall.SIGTERM)
	operator.Run(t, cc, 0, "standby", "promote", "--data", s.dir, "--planned")
	promoted := process.Start(t, process.Config{Data: s.dir}).Context()
	promoted.CA, promoted.APIKey = a.Must(nil, "ca", "status", "-o", "raw"), cc.APIKey
	if trusted := control.ParseCAs([]byte(promoted.CA)); len(trusted) != 1 || control.CAGeneration(trusted[0]) != 2 {
		t.Fatalf("want only the second CA in:\n%s", promoted.CA)
	}
	operator.Run(t, promoted, 0, "pub", "s", "promoted")

	signingKeys := func() int { return strings.Count(a.Must(nil, "signing-key", "list", "-o", "json"), `"id"`) }
	before := signingKeys()
	if r := a.Command(nil, "ca", "rotate"); !strings.Contains(r.Stderr, "read-only") || signingKeys() != before {
		t.Errorf("a read-only cluster has begun a rotation: %+v", r)
	}
}

func TestBackupWithABase(t *testing.T) {
	t.Parallel()
	ok, p := succeeds(t), process.Start(t, process.Config{})
	cc, base, next := p.Context(), t.TempDir(), t.TempDir()
	createArchive(t, p)
	archive(t, p, p.Data(), 0)
	p.Must(nil, "backup", base)
	before := treeSum(t, base)
	archive(t, p, p.Data(), archivedRecords)
	p.Must(nil, "backup", next, "--base", base)
	if treeSum(t, base) != before {
		t.Error("the base has changed")
	}
	first := filepath.Join("shards", copiedFiles(base)[0].name)
	was, _ := os.Stat(filepath.Join(base, first))
	is, _ := os.Stat(filepath.Join(next, first))
	if !os.SameFile(was, is) {
		t.Errorf("%s was transferred again", first)
	}
	restore := func(backup string, records int) {
		p.Stop()
		ok(nil, os.RemoveAll(p.Data()))
		operator.Run(t, cc, 0, "restore", backup, "--data", p.Data())
		p.Start()
		wantArchived(t, p, records)
	}
	restore(next, 2*archivedRecords)
	restore(base, archivedRecords)
	diverged := t.TempDir()
	p.Must(nil, "backup", diverged, "--base", next)
	restore(diverged, archivedRecords)
	ok(nil, flipBit(filepath.Join(base, first)))
	operator.Run(t, cc, 4, "backup", t.TempDir(), "--base", base)
}

func TestFeedPassesTheGapsOfARepair(t *testing.T) {
	t.Parallel()
	ok, p := succeeds(t), process.Start(t, process.Config{})
	cc, empty, early := p.Context(), t.TempDir(), t.TempDir()
	ok(p.Control().Logs(control.PresetStream).Create(within(t), cc.Tenant, cc.Namespace, control.LogSpec{Name: "s", SegmentBytes: new(int64(4 << 10))}))
	p.Must(nil, "backup", empty)
	c := p.Connect()
	for i, publisher := 0, c.Publisher("s"); i < 20; i++ {
		publish(t, publisher, "", archivedValue(i))
	}
	c.Close()
	p.Stop()
	files, _ := filepath.Glob(filepath.Join(p.Data(), "shards", "*", "0", "*.seg"))
	ok(nil, errors.Join(flipBit(files[0]), flipBit(files[3]), flipBit(files[len(files)-1])))
	operator.Run(t, cc, 0, "log", "repair", filepath.Dir(files[0]), "--accept-loss")
	p.Start()
	s := newFollowingSite(t, p)
	s.start()
	s.awaitEqual()
	p.Must(nil, "backup", early, "--base", empty)
	s.end(syscall.SIGKILL)
	p.Must(nil, "pub", "s", "after")
	s.start()
	s.awaitEqual()

	late, restored := t.TempDir(), process.New(t, process.Config{})
	p.Must(nil, "backup", late, "--base", early)
	operator.Run(t, cc, 0, "restore", late, "--data", restored.Data())
	restored.Start()
	read := []string{"sub", "s", "--from", "earliest", "--end", "-o", "raw"}
	if got := restored.Must(nil, read...); got != p.Must(nil, read...) || !strings.HasSuffix(got, "after\n") {
		t.Error("the restored stream differs")
	}
}
