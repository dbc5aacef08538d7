// SPDX-License-Identifier: Apache-2.0

package standby_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"margay.dev/cluster/tests/bubble"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/promote"
	"margay.dev/transfer/shardcopy"
	"margay.dev/transfer/standby"
	"margay.dev/wire/control"
)

const (
	reserve     = 32 << 20
	largeRecord = 64 << 10
)

// withFullStandby runs a test of a standby that has copied 40 records of a log, and has no space for 300 more.
func withFullStandby(t *testing.T, kind string, test func(p *pair, small *memfs.FS, log logInfo)) {
	t.Helper()
	bubble.Run(t, 1, func(t *testing.T, _ *bubble.Bubble) {
		n, small := startSingleNode(t), memfs.New(nil)
		p := newPair(t, n.site)
		p.fsys, p.padding = small, largeRecord
		small.SetCapacity(reserve + 60*largeRecord)
		log := p.create(kind)
		p.start()
		p.write(n.site, log, 40, 1000)
		p.noteCurrent()
		p.write(n.site, log, 300, 1000)
		eventually(t, "a full disk", func() bool { return p.state().Full })
		time.Sleep(10 * time.Second)
		s := p.state()
		if r := s.Report(time.Now()); !strings.Contains(r.Fault, "disk is full") || !s.Running {
			t.Fatalf("on a full disk, the report is %+v, and running is %v", r, s.Running)
		}
		if free := got(small.Free("/"))(t); free < reserve*9/10 {
			t.Fatalf("only %d bytes are free", free)
		}
		p.checkFiles()
		test(p, small, log)
	})
}

// promoteAndServe promotes the standby on its own disk, and checks what a node then serves.
func (p *pair) promoteAndServe() *promote.Report {
	p.t.Helper()
	p.stop()
	report := got(promote.Run(p.t.Context(), p.fsys, p.dir, promote.Options{}))(p.t)
	p.checkFiles()
	p.export(p.dir)
	p.serve(p.dir)
	return report
}

// export copies simulated files to the same names on the real file system.
func (p *pair) export(name string) {
	if !got(p.fsys.Stat(name))(p.t).Dir {
		noError(p.t, os.WriteFile(name, got(disk.ReadFile(p.fsys, name))(p.t), 0o600))
		return
	}
	noError(p.t, os.MkdirAll(name, 0o700))
	for _, entry := range got(p.fsys.List(name))(p.t) {
		p.export(filepath.Join(name, entry))
	}
}

func TestFullStandbyFollowsATrim(t *testing.T) {
	for _, kind := range []string{control.PresetStream, "tiered"} {
		t.Run(kind, func(t *testing.T) {
			withFullStandby(t, kind, func(p *pair, _ *memfs.FS, log logInfo) {
				p.trim(log, 20)
				p.noteCurrent()
				if p.state().Full {
					p.t.Error("the standby still reports a full disk")
				}
				p.promoteAndServe()
			})
		})
	}
}

// The trim frees less than the standby needs to reach the trim's own entry.
func TestFullStandbyIsPromotedAheadOfATrim(t *testing.T) {
	for _, kind := range []string{control.PresetStream, "tiered"} {
		t.Run(kind, func(t *testing.T) {
			withFullStandby(t, kind, func(p *pair, _ *memfs.FS, log logInfo) {
				p.trim(log, 320)
				time.Sleep(time.Minute)
				left := p.stored()
				if first := "<" + log.Name + " 2>"; left[first] || !p.copied[first] || !p.state().Full {
					p.t.Fatalf("want a full standby that has deleted %s; it has %v", first, left)
				}
				p.promoteAndServe()
			})
		})
	}
}

func TestFullStandbyKeepsKeysThatCompactionHasRelocated(t *testing.T) {
	bubble.Run(t, 1, func(t *testing.T, _ *bubble.Bubble) {
		n, small := startSingleNode(t), memfs.New(nil)
		p := newPair(t, n.site)
		p.fsys = small
		log := p.create(control.PresetCache)
		p.start()
		p.write(n.site, log, 40, 1000)
		p.noteCurrent()
		small.SetCapacity(small.Used() + reserve/4)
		eventually(t, "compaction to pass the copy", func() bool {
			p.write(n.site, log, 40, 1)
			time.Sleep(5 * time.Second)
			first := got(shardcopy.Segments(disk.OS(), filepath.Join(n.Dir(), "shards", log.ID, "0")))(t)[0]
			return first > p.state().Shards[0].Length
		})
		time.Sleep(10 * time.Second)
		p.promoteAndServe()
	})
}

func TestFullStandbyResumesOnceThereIsSpace(t *testing.T) {
	withFullStandby(t, "tiered", func(p *pair, small *memfs.FS, _ logInfo) {
		t := p.t
		p.stop()
		d := got(standby.Open(p.fsys, p.dir))(t)
		if err := errors.Join(d.CatchUp(t.Context(), p.options), d.Close()); !vfs.IsFull(err) {
			t.Errorf("a planned switch would end with %v", err)
		}
		p.start()
		eventually(t, "a running standby", func() bool { return p.state().Running && p.state().Full })
		small.SetCapacity(0)
		p.noteCurrent()
		if p.state().Full {
			p.t.Error("the standby still reports a full disk")
		}
	})
}

// A tiered shard's batches are ahead of its objects, and a promotion keeps them in lost/.
func TestFullStandbyIsPromoted(t *testing.T) {
	bubble.Run(t, 1, func(t *testing.T, _ *bubble.Bubble) {
		n, small := startSingleNode(t), memfs.New(nil)
		p := newPair(t, n.site)
		p.padding = largeRecord
		faults := faultfs.Wrap(small, &faultfs.Rule{
			Ops: []faultfs.Op{faultfs.Create}, Err: errors.New("no object arrives"),
			Path: func(name string) bool { return strings.Contains(name, "/tier/") },
		})
		p.fsys = faults
		log := p.create("tiered")
		p.start()
		for range 12 { // 3 records at a time, so that the complete copy can end inside a segment
			p.write(n.site, log, 3, 0)
			time.Sleep(5 * time.Second)
		}
		p.stop()
		p.checkFiles()
		if copied := p.state().Shards[0].NextOffset; len(p.copied) != 36 || copied >= 36 {
			t.Fatalf("the standby has %d records, and %d of them are complete", len(p.copied), copied)
		}
		faults.Clear()
		small.SetCapacity(small.Used() + 4*largeRecord) // less than a segment
		p.promoteAndServe()
	})
}
