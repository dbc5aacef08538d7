// SPDX-License-Identifier: Apache-2.0

package powercut

import (
	"fmt"
	"math"
	"math/rand/v2"
	"path"
	"regexp"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"time"

	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/transfer/disk"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // the tests copy thousands of disks, and keep few
	m.Run()
}

// A promise checks a disk after a power cut. It may change the disk.
type promise func(left *memfs.FS) error

// machine is a file system that records a cut before each call that changes or flushes anything. Any other
// call leaves the same disk as the next recorded one.
type machine struct {
	*faultfs.FS
	t    *testing.T
	disk *memfs.FS
	// flushTime, if set, returns the duration of a flush. Set it before the first call.
	flushTime func(name string) time.Duration

	mu       sync.Mutex
	cuts     []cut
	promised *promise
	removed  []string // every name that was passed to Remove
	flushing int      // flushes that wait for their flushTime
}

// cut is a machine at one moment.
type cut struct {
	before   faultfs.Call // zero after the last call
	disk     *memfs.FS
	removed  []string
	promised *promise
}

func newMachine(t *testing.T, d *memfs.FS, p promise) *machine {
	m := &machine{t: t, disk: d, promised: &p}
	m.FS = faultfs.Wrap(d, &faultfs.Rule{Hook: m.beforeCall})
	return m
}

func isFlush(c faultfs.Call) bool { return c.Op == faultfs.Sync || c.Op == faultfs.SyncDir }

func (m *machine) beforeCall(c faultfs.Call) {
	if !c.Op.Mutates() {
		return
	}
	if isFlush(c) && m.flushTime != nil {
		m.addFlushing(1)
		time.Sleep(m.flushTime(c.Name))
		m.addFlushing(-1)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.record(c)
	if c.Op == faultfs.Remove {
		m.removed = append(m.removed, c.Name)
	}
}

func (m *machine) record(before faultfs.Call) {
	m.cuts = append(m.cuts, cut{before, m.disk.Clone(), slices.Clip(m.removed), m.promised})
}

func (m *machine) addFlushing(n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.flushing += n
}

// activity returns the number of cuts so far, and whether a flush is in flight.
func (m *machine) activity() (cuts int, flushing bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.cuts), m.flushing > 0
}

// promise records a cut. That and all later cuts must keep p.
func (m *machine) promise(p promise) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.promised = &p
	m.record(faultfs.Call{})
}

// Import implements [disk.Importer]. It assumes that the catalog's database and the CA flush their own files.
func (m *machine) Import(dir string, write func(osDir string) error) error {
	return importer{m.FS, m.t}.Import(dir, write)
}

// importer is a file system on which a catalog can be restored, without cuts.
type importer struct {
	*faultfs.FS
	t *testing.T
}

func (i importer) Import(dir string, write func(osDir string) error) error {
	temp := i.t.TempDir()
	if err := write(temp); err != nil {
		return err
	}
	for name, data := range filesOf(disk.OS(), temp) {
		name = path.Join(dir, name)
		if err := vfs.MakeDir(i, path.Dir(dir), path.Dir(name)); err != nil {
			return err
		}
		if err := vfs.WriteFile(i, name, data); err != nil {
			return err
		}
	}
	return nil
}

// highest is a source that makes every random choice the last one. [memfs.FS.Crash] then keeps all names
// and sizes, and no unflushed byte.
type highest struct{}

func (highest) Uint64() uint64 { return math.MaxUint64 }

// outcomes iterates over what a power cut may leave: three extremes, and then some random mixes.
func (c *cut) outcomes(seed uint64, random int) func(func(string, *memfs.FS) bool) {
	return func(yield func(string, *memfs.FS) bool) {
		more := yield("only flushed data", c.disk.Crash(nil)) &&
			yield("flushed data and all removals", c.withRemovals(c.disk.Crash(nil))) &&
			yield("all names but no unflushed byte", c.disk.Crash(rand.New(highest{})))
		for i := uint64(0); more && i < uint64(random); i++ {
			more = yield(fmt.Sprintf("the mix %d/%d", seed, i), c.disk.Crash(rand.New(rand.NewPCG(seed, i))))
		}
	}
}

func (c *cut) withRemovals(left *memfs.FS) *memfs.FS {
	for _, name := range c.removed {
		if disk.Exists(left, name) && !disk.Exists(c.disk, name) {
			_ = disk.RemoveAll(left, name) // memfs cannot fail here
		}
	}
	return left
}

func (c *cut) String() string {
	if c.before.Op == "" {
		return "at rest"
	}
	return fmt.Sprintf("before %s of %s", c.before.Op, c.before.Name)
}

// restart returns a machine whose process was killed at the cut, without a loss of power.
func (c *cut) restart(t *testing.T) *machine {
	m := newMachine(t, c.disk.Clone(), *c.promised)
	m.removed = c.removed
	return m
}

// checkCuts ends the test unless each outcome of each cut keeps its promise.
func checkCuts(t *testing.T, history string, cuts []cut) {
	t.Helper()
	type state struct {
		promised *promise
		contents uint64
	}
	checked := map[state]bool{}
	for i, c := range cuts {
		for outcome, left := range c.outcomes(uint64(i), mixesOf(i)) {
			s := state{c.promised, fingerprint(left, "/")}
			if checked[s] {
				continue
			}
			checked[s] = true
			if err := (*c.promised)(left); err != nil {
				t.Fatalf("%s, cut %d of %d %v, with %s: %v", history, i, len(cuts), &c, outcome, err)
			}
		}
	}
}

// mixesOf returns the number of random outcomes of a cut.
func mixesOf(cut int) int {
	switch {
	case !testing.Short():
		return 3
	case cut%4 == 0:
		return 1
	}
	return 0
}

// afterDeletions returns the cuts that follow the deletion of bytes, and the last one.
func (m *machine) afterDeletions() (cuts []cut) {
	for i := 1; i < len(m.cuts); i++ {
		last := m.cuts[i-1]
		removed := last.before.Op == faultfs.Remove && disk.Exists(last.disk, last.before.Name)
		if removed || last.before.Op == faultfs.Truncate || i == len(m.cuts)-1 {
			cuts = append(cuts, m.cuts[i])
		}
	}
	return cuts
}

var numbers = regexp.MustCompile(`[0-9a-f]{8,}|[0-9]+`)

// sample returns the last cut before each kind of call, or without -short all cuts. It is for costly checks.
func sample(cuts []cut) (some []cut) {
	if !testing.Short() {
		return cuts
	}
	seen := map[string]bool{}
	for _, c := range slices.Backward(cuts) {
		kind := numbers.ReplaceAllString(c.String(), "")
		if !seen[kind] {
			seen[kind] = true
			some = append(some, c)
		}
	}
	return some
}

// beforeFlushes returns the cuts at which a killed process leaves the most unflushed changes.
func beforeFlushes(cuts []cut) []cut {
	return slices.DeleteFunc(slices.Clone(cuts), func(c cut) bool { return !isFlush(c.before) })
}
