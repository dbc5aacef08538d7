// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// fill publishes about so many MiB through a leader.
func (x *trio) fill(m *member, mebibytes int) {
	x.t.Helper()
	value := make([]byte, 512<<10)
	for range 2 * mebibytes {
		x.sent++
		err := x.shard(m).Submit(hosttest.Request(x.t, x.answers, x.sent, value))
		x.settle()
		x.want(err == nil && x.acked(x.sent), "publish: %v, %v", err, x.answers.Errs[x.sent])
	}
}

func (x *trio) shardDir(m *member) string { return m.dir.ShardDir(x.catalog.Logs[0].ID, 0) }

func (x *trio) hasNote(m *member) bool {
	_, err := m.disk.Stat(path.Join(x.shardDir(m), "state"))
	return err == nil
}

func shardBytesRead(fs *memfs.FS) (sum int64) {
	for name, n := range fs.Stats().Read {
		if strings.Contains(name, "shards/") {
			sum += n
		}
	}
	return sum
}

// With the default settings, and a segment that is almost due for its next note.
func TestStartAndFailoverReadATenthOfAFullSegment(t *testing.T) {
	const mebibytes = 199
	x := newTrio(t, nil)
	x.fill(x.a, mebibytes)
	wantTenth := func(what string, m *member, generation uint64) {
		t.Helper()
		x.elect(m, generation)
		read := shardBytesRead(m.disk)
		t.Logf("%s: read %d KiB", what, read>>10)
		x.want(read <= mebibytes<<20/10, "%s: read %d bytes", what, read)
		x.want(x.shard(m).View().NextOffset == x.sent && x.acked(x.publish(m)), "%s: the log has changed", what)
	}
	x.b.disk.ResetStats()
	wantTenth("failover", x.b, 2)
	x.run(3 * time.Second) // a returns as a follower

	x.restart(&x.c, x.c.disk.Clone())
	x.catalog.Nodes[2] = x.c.node
	wantTenth("member after a kill", x.c, 3)
}

func overdueBytes(t *testing.T, r *hosttest.Rig) float64 {
	t.Helper()
	families, err := r.Registry.Gather()
	for _, f := range families {
		if f.GetName() == "margay_state_note_overdue_bytes" {
			return f.GetMetric()[0].GetGauge().GetValue()
		}
	}
	t.Fatalf("the gauge is missing: %v", err)
	return 0
}

func TestSingleCopyStartsFromItsNote(t *testing.T) {
	const mebibytes = 199
	fs, l := memfs.New(nil), hosttest.Log(nil)
	plane := hosttest.NewPlane(l)
	r := hosttest.Start(t, fs, plane)
	s, answers, value := r.Shard(l.ID, 0), hosttest.NewAnswers(), make([]byte, 512<<10)
	for i := range uint64(2 * mebibytes) {
		if _, err := hosttest.Ask(t, s, answers, hosttest.Request(t, answers, i+1, value)); err != nil {
			t.Fatal(err)
		}
	}
	hosttest.Eventually(t, "the note", func() bool { return overdueBytes(t, r) == 0 })
	killed := fs.Clone()
	r.Stop()
	for what, fs := range map[string]*memfs.FS{"a kill": killed, "a clean stop": fs.Clone()} {
		r := hosttest.Start(t, fs, plane)
		end := r.Shard(l.ID, 0).View().NextOffset
		if read := shardBytesRead(fs); read > mebibytes<<20/10 || end != 2*mebibytes {
			t.Errorf("after %s, the start read %d bytes, and the log ends at %d", what, read, end)
		}
		r.Stop()
	}
}

func TestQueuesAndSmallSegmentsHaveNoNote(t *testing.T) {
	for name, edit := range map[string]func(*control.Log){
		"queue":  func(l *control.Log) { l.Keep, l.SegmentBytes = control.KeepUnsettled, 256<<20 },
		"16 MiB": func(l *control.Log) { l.SegmentBytes = 16 << 20 },
	} {
		x := newTrio(t, edit)
		x.fill(x.a, 9)
		x.want(!x.hasNote(x.a) && !x.hasNote(x.b), "%s: there is a note", name)
	}
}

func TestNoteWaitsForDiskSpaceAndIsThenLeftAlone(t *testing.T) {
	x := newTrio(t, nil)
	x.fill(x.a, 9)
	x.want(x.hasNote(x.c), "no note was written")
	disk := x.c.disk.Clone()
	x.want(storage.RemoveStateNote(disk, x.shardDir(x.c)) == nil, "the note cannot be removed")
	x.restart(&x.c, disk)
	x.catalog.Nodes[2] = x.c.node
	disk.SetCapacity(disk.Used() + 100<<10) // less than the reserve
	x.c.CheckSpace()
	x.c.Apply(t.Context(), x.catalog)
	x.c.TurnReplica(t.Context(), x.c.Replicas()[0]) // the opening frees what was preallocated
	disk.SetCapacity(disk.Used() + 100<<10)
	x.c.CheckSpace()
	x.run(2 * time.Second)
	x.want(!x.hasNote(x.c), "a note was written on a full disk")

	disk.SetCapacity(0)
	x.c.CheckSpace()
	x.await(time.Minute, "a note is written", func() bool { return x.hasNote(x.c) })
	disk.ResetStats()
	x.run(5 * time.Second)
	for name := range disk.Stats().Written {
		x.want(!strings.Contains(name, "shards/"), "the idle shard wrote %s", name)
	}
}

func TestNoteWaitsForMemory(t *testing.T) {
	for name, fits := range map[string]func(bytes int64) bool{
		"before it starts": func(bytes int64) bool { return bytes == 0 },
		// The empty checkpoint needs less than this, and the replayed ids need more.
		"while it replays": func(bytes int64) bool { return bytes < 16<<10 },
	} {
		synctest.Test(t, func(t *testing.T) {
			var freed atomic.Bool
			var refusals atomic.Int64
			fs, l := memfs.New(nil), hosttest.Log(nil)
			r := hosttest.Start(t, fs, hosttest.NewPlane(l), func(c *host.Config) {
				c.NoteBytes = 512 << 10
				c.MemoryFits = func(bytes int64) bool {
					if freed.Load() || fits(bytes) {
						return true
					}
					refusals.Add(1)
					return false
				}
			})
			hasNote := func() bool {
				_, err := fs.Stat(path.Join(r.Dir.ShardDir(l.ID, 0), "state"))
				return err == nil
			}
			answers := hosttest.NewAnswers()
			for i := range uint64(2048) {
				id := batch.Header{Key: batch.DedupHeader, Value: hosttest.Value(i)}
				rec := batch.Record{Value: make([]byte, 256), Timestamp: 1, Headers: []batch.Header{id}}
				if _, err := hosttest.Ask(t, r.Shard(l.ID, 0), answers, hosttest.RequestOf(t, answers, i+1, rec)); err != nil {
					t.Fatal(err)
				}
			}
			hosttest.Eventually(t, "a second attempt", func() bool { return refusals.Load() >= 2 || hasNote() })
			if hasNote() {
				t.Fatalf("memory is short %s, and a note was written", name)
			}
			freed.Store(true)
			hosttest.Eventually(t, "the note", hasNote)
		})
	}
}

// R6
func TestFoundDamageRemovesTheNote(t *testing.T) {
	x := newTrio(t, nil)
	x.fill(x.a, 9)
	x.want(x.hasNote(x.c), "no note was written")
	ref := host.Ref{Log: x.catalog.Logs[0].ID}
	x.c.Host().ReportDamage(ref, &storage.CorruptError{File: path.Join(x.shardDir(x.c), segment.Name(0)), Reason: "a flipped bit"})
	x.settle()
	x.want(!x.hasNote(x.c), "the note remains")
}

func TestNotesStayOutOfTheDiskReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const reserve = 256 << 10
		var released atomic.Bool
		fs, l := memfs.New(nil), hosttest.Log(func(l *control.Log) { l.Shards = 2 })
		r := hosttest.Start(t, fs, hosttest.NewPlane(l), func(c *host.Config) {
			c.Reserve, c.NoteBytes = reserve, 64<<10
			c.MemoryFits = func(int64) bool { return released.Load() }
		})
		answers := hosttest.NewAnswers()
		for i := range uint64(512) { // each note needs 30 KiB
			id := batch.Header{Key: batch.DedupHeader, Value: hosttest.Value(i)}
			rec := batch.Record{Value: make([]byte, 256), Timestamp: 1, Headers: []batch.Header{id}}
			if _, err := hosttest.Ask(t, r.Shard(l.ID, uint32(i%2)), answers, hosttest.RequestOf(t, answers, i+1, rec)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(5 * time.Second)
		fs.SetCapacity(fs.Used() + reserve + 16<<10)
		time.Sleep(2 * time.Minute) // the space is measured
		released.Store(true)
		time.Sleep(time.Minute)
		if free, _ := fs.Free("/data"); free < reserve {
			t.Errorf("the notes have left %d bytes of a reserve of %d", free, reserve)
		}
	})
}
