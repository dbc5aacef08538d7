// SPDX-License-Identifier: Apache-2.0

package spool

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/internal/audit"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// history states the promise. If a command was let run without a warning, then after any power cut the
// control plane or the disk has exactly one entry for it. That claims no result that the command lacks.
type history struct {
	t     *testing.T
	plane *plane

	mu       sync.Mutex
	rng      *rand.Rand
	promised map[string]bool   // by resource
	results  map[string]string // results of the commands that have ended, by resource
}

func newHistory(t *testing.T, seed uint64) *history {
	return &history{t: t, plane: &plane{}, rng: rand.New(rand.NewPCG(seed, 1)), promised: map[string]bool{}, results: map[string]string{}}
}

// cutAtEachCall checks power cuts before every call to the disk.
func (h *history) cutAtEachCall(disk *memfs.FS) *faultfs.Rule {
	return &faultfs.Rule{Hook: func(call faultfs.Call) { h.check(disk, call) }}
}

func (h *history) check(disk *memfs.FS, before faultfs.Call) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, left := range []*memfs.FS{disk.Crash(nil), disk.Crash(h.rng), disk.Crash(h.rng)} {
		entries, err := newFile(left, dataDir, smallHalf).open()
		if err != nil {
			h.t.Errorf("power cut before %+v: %v", before, err)
		}
		keys := map[string]string{}
		for _, e := range append(entries, h.plane.stored()...) {
			if e.Actor == "" { // it counts the overflow
				continue
			}
			if key, have := keys[e.Resource]; have && key != e.Key {
				h.t.Errorf("power cut before %+v: %s has two entries", before, e.Resource)
			}
			if e.Result != code.OutcomeUnknown.Error() && e.Result != h.results[e.Resource] {
				h.t.Errorf("power cut before %+v: %s has the result %s, want %q", before, e.Resource, e.Result, h.results[e.Resource])
			}
			keys[e.Resource] = e.Key
		}
		for _, resource := range sortedKeys(h.promised) {
			if keys[resource] == "" && !h.t.Failed() {
				h.t.Errorf("power cut before %+v: %s has run, and has no entry", before, resource)
			}
		}
	}
}

// command runs a command on two shards, and lets some time pass.
func (h *history) command(b *broker, resource string, rng *rand.Rand) {
	part := func(shard uint32) audit.Command {
		c := trim(resource, shard, 1)
		c.Subject = resource // one caller's refusals would share an entry
		return c
	}
	first := b.Begin(part(0))
	warned := b.log.has("level=WARN", "resource="+resource+" ")
	h.mu.Lock()
	if !warned {
		h.promised[resource] = true
	}
	h.mu.Unlock()
	h.check(b.disk, faultfs.Call{Op: "the command"})

	second := b.Begin(part(1))
	time.Sleep(time.Duration(rng.IntN(400)) * time.Millisecond)
	result, err := control.AuditOK, error(nil)
	if rng.IntN(4) == 0 {
		result, err = code.NotFound.Error(), code.NotFound
	}
	h.mu.Lock()
	h.results[resource] = result
	h.mu.Unlock()
	first(err)
	second(err)
	time.Sleep(time.Duration(rng.IntN(400)) * time.Millisecond)
}

// finish requires that a healthy broker forwards every promised entry.
func (h *history) finish(disk *memfs.FS) {
	h.plane.set(false, false)
	b := start(h.t, disk, h.plane, smallHalf)
	time.Sleep(time.Minute)
	b.stop()
	h.check(newDisk(h.t), faultfs.Call{Op: "the loss of the disk at the end"})
}

func TestPowerCutAtEachFileCall(t *testing.T) {
	for seed := range uint64(3) {
		synctest.Test(t, func(t *testing.T) {
			h, rng, disk := newHistory(t, seed), rand.New(rand.NewPCG(seed, 2)), newDisk(t)
			for run := range 4 {
				b := start(t, disk, h.plane, smallHalf, h.cutAtEachCall(disk))
				for i := range 25 {
					if i%5 == 0 {
						h.plane.set(rng.IntN(2) == 0, rng.IntN(4) == 0)
					}
					h.command(b, fmt.Sprintf("/%d/%d", run, i), rng)
				}
				synctest.Wait()
				if disk = disk.Clone(); run%2 == 1 { // otherwise only the process is killed
					disk = disk.Crash(rng)
				}
				h.plane.set(true, false)
				b.stop()
			}
			h.finish(disk)
			if len(h.promised) < 50 {
				t.Errorf("seed %d: only %d commands had an entry", seed, len(h.promised))
			}
		})
	}
}

// Each call fails in turn, or the process is killed before it. Power cuts then follow every later call.
func TestPowerCutsAfterEachFailedCallAndKill(t *testing.T) {
	for _, kill := range []bool{false, true} {
		for call, reached := 0, true; reached; call++ {
			synctest.Test(t, func(t *testing.T) {
				h, rng, disk := newHistory(t, uint64(call)), rand.New(rand.NewPCG(1, 2)), newDisk(t)
				h.plane.set(true, false)
				earlier := start(t, disk, h.plane, smallHalf)
				h.command(earlier, "/earlier", rng)
				earlier.stop()

				fault := &faultfs.Rule{Skip: call, Max: 1, Err: syscall.EIO, Short: 100}
				var killed *memfs.FS
				if kill {
					fault = &faultfs.Rule{Skip: call, Max: 1, Hook: func(faultfs.Call) { killed = disk.Clone() }}
				}
				b := start(t, disk, h.plane, smallHalf, h.cutAtEachCall(disk), fault)
				for i := range 3 {
					h.command(b, fmt.Sprint("/", i), rng)
				}
				b.stop()
				reached = fault.Seen() > call
				if killed != nil {
					disk, h.promised = killed, map[string]bool{"/earlier": true}
					b = start(t, disk, h.plane, smallHalf, h.cutAtEachCall(disk))
					h.command(b, "/later", rng)
					b.stop()
				}
				h.finish(disk)
			})
		}
	}
}
