// SPDX-License-Identifier: Apache-2.0

// Package diskhealth finds out whether a broker's disk fails, hangs or is slower than its peers'.
//
//   - [Monitor] collects the results of writes, and queues the recoveries of logs.
//   - A [Watch] shows the monitor how long one shard's loop has been waiting.
//   - [Pace] compares those waits with the peers' disks, and names the leaders that should resign.
//
// The package only judges. The host reports the result, and resigns for the leaders.
package diskhealth

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

const (
	// HungAfter is how long a shard may wait for the disk before it is reported as hung.
	HungAfter = 5 * time.Second
	// recoveryLogEvery is the interval between progress lines while many logs are recovered.
	recoveryLogEvery = 3 * time.Second
	// maxRecoveries is how many logs are replayed at once.
	maxRecoveries = 4
)

// Config configures a [Monitor]. All fields are required.
type Config struct {
	Clock  func() time.Time
	Logger *slog.Logger
	// NearlyFull reports whether a lack of free space explains a write that failed as full.
	NearlyFull func() bool
	// Describe returns an error's text as clients may see it.
	Describe func(error) string
	// Recovered is called with the duration of each recovery, without its time in the queue.
	Recovered func(time.Duration)
}

// Monitor tracks the shards that stay open although their file operations fail or hang. It is safe
// for concurrent use, and holds no lock while it touches the disk.
type Monitor struct {
	cfg     Config
	started time.Time
	writes  atomic.Uint64
	slow    atomic.Bool // set by [Pace.Review]

	recoveries recoveries

	watchMu sync.Mutex // separate, so that a search of all watches delays no write
	watches map[*Watch]struct{}

	mu     sync.Mutex
	failed map[control.ShardRef]error // each shard's write error, kept until a write succeeds or the shard is removed
}

// New returns a monitor of a healthy disk.
func New(cfg Config) *Monitor {
	m := &Monitor{cfg: cfg, started: cfg.Clock(), watches: map[*Watch]struct{}{}, failed: map[control.ShardRef]error{}}
	m.recoveries.permits = make(chan struct{}, maxRecoveries)
	return m
}

// uptime returns a monotonic time. It is positive, so that zero can mean "not running".
func (m *Monitor) uptime() time.Duration { return m.cfg.Clock().Sub(m.started) + 1 }

// CountWrite counts a call that changed a log or a record, unless it failed. It returns err.
func (m *Monitor) CountWrite(err error) error {
	if err == nil {
		m.writes.Add(1)
	}
	return err
}

// Writes returns the number of calls counted by [Monitor.CountWrite].
func (m *Monitor) Writes() uint64 { return m.writes.Load() }

// NoteWrite records the result of a shard's latest write. Pass nil if the shard has left the broker.
func (m *Monitor) NoteWrite(ref control.ShardRef, err error) {
	fault := m.isFault(err)
	m.mu.Lock()
	defer m.mu.Unlock()
	if fault {
		m.failed[ref] = err
	} else {
		delete(m.failed, ref)
	}
}

// isFault reports whether a write's result must be remembered until the shard's next write.
func (m *Monitor) isFault(err error) bool {
	switch {
	case err == nil:
		return false
	case errors.Is(err, storage.ErrFull) && m.cfg.NearlyFull():
		// A full disk is reported elsewhere, and recovers without another write. An exhausted quota
		// does not come here, because the disk still shows free space.
		return false
	case errors.Is(err, storage.ErrPoisoned):
		return false // the shard closes, and is reported as waiting to reopen
	}
	return true
}

// Failing reports whether the latest write of any shard has failed.
func (m *Monitor) Failing() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.failed) > 0
}

// Slow reports whether the disk has recently stalled while those of other brokers did not.
func (m *Monitor) Slow() bool { return m.slow.Load() }

// Unwritable returns the reason for each shard whose writes fail or hang.
func (m *Monitor) Unwritable() map[control.ShardRef]string {
	reasons := m.Hung()
	m.mu.Lock()
	defer m.mu.Unlock()
	for ref, err := range m.failed {
		reasons[ref] = cmp.Or(reasons[ref], "its last write failed: "+m.cfg.Describe(err))
	}
	return reasons
}

// Hung returns the reason for each shard with a file operation that does not return.
func (m *Monitor) Hung() map[control.ShardRef]string {
	reasons := map[control.ShardRef]string{}
	for _, w := range m.waits() {
		// A recovery may be long without being hung, and is reported as an opening.
		if w.took >= HungAfter && !w.recovering {
			reasons[w.ref] = fmt.Sprintf("a file operation has been waiting for the disk for %v", w.took.Round(time.Second))
		}
	}
	return reasons
}

// ProbeWrite opens one of the segments of the log in dir for writing, and changes nothing. It shows
// whether the file system is still read-only.
func ProbeWrite(fs vfs.FS, dir string, log storage.Log) error {
	segments := log.Segments()
	if len(segments) == 0 {
		return nil
	}
	f, err := fs.OpenFile(path.Join(dir, segment.Name(segments[0].BaseSequence)))
	if err != nil {
		return err
	}
	return f.Close()
}
