// SPDX-License-Identifier: Apache-2.0

package spool

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/internal/audit"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/control"
)

const (
	dataDir = "/data"
	// smallHalf holds about twenty entries.
	smallHalf = 8 << 10
)

// plane is a control plane. It keeps the first entry with each key, as the catalog does.
type plane struct {
	mu           sync.Mutex
	down         bool
	dropResponse bool // it commits, and the broker sees an error
	entries      []control.AuditEntry
	received     int // including repeated entries
}

func (p *plane) send(_ context.Context, entries []control.AuditEntry) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.down {
		return errors.New("the control plane is down")
	}
	for _, e := range entries {
		p.received++
		if !slices.ContainsFunc(p.entries, func(have control.AuditEntry) bool { return have.Key == e.Key }) {
			p.entries = append(p.entries, e)
		}
	}
	if p.dropResponse {
		return errors.New("the response was lost")
	}
	return nil
}

func (p *plane) set(down, dropResponse bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.down, p.dropResponse = down, dropResponse
}

func (p *plane) stored() []control.AuditEntry {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.entries)
}

// logBuffer holds a broker's log.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) has(parts ...string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(strings.Split(l.text.String(), "\n"), func(line string) bool {
		return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(line, part) })
	})
}

// broker is one process with a spool. It runs in virtual time.
type broker struct {
	*Spool
	t      *testing.T
	disk   *memfs.FS
	faults *faultfs.FS
	plane  *plane
	log    logBuffer
	stop   func()
}

func newDisk(t *testing.T) *memfs.FS {
	t.Helper()
	disk := memfs.New(nil)
	if err := vfs.MakeDir(disk, "/", dataDir); err != nil {
		t.Fatal(err)
	}
	return disk
}

// start uses the default size if halfSize is zero.
func start(t *testing.T, disk *memfs.FS, p *plane, halfSize int, rules ...*faultfs.Rule) *broker {
	t.Helper()
	b := &broker{t: t, disk: disk, faults: faultfs.Wrap(disk, rules...), plane: p}
	b.Spool = Open(Config{
		FS: b.faults, Dir: dataDir, Node: "b1", Send: p.send, Wall: time.Now,
		Logger: slog.New(slog.NewTextHandler(&b.log, nil)), halfSize: halfSize,
	})
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { b.Run(ctx) })
	b.stop = func() {
		cancel()
		running.Wait()
		b.Close()
	}
	t.Cleanup(b.stop)
	return b
}

// powerCut returns the disk with only what was flushed. The process sends nothing more.
func (b *broker) powerCut() *memfs.FS {
	synctest.Wait()
	left := b.disk.Crash(nil)
	b.plane.set(true, false)
	b.stop()
	b.plane.set(false, false)
	return left
}

// run performs a command that succeeds at once.
func (b *broker) run(c audit.Command) { b.Begin(c)(nil) }

// expect lets the time pass, and compares the control plane's entries.
func (b *broker) expect(after time.Duration, want ...string) {
	b.t.Helper()
	time.Sleep(after)
	synctest.Wait()
	var got []string
	for _, e := range b.plane.stored() {
		got = append(got, describe(e))
	}
	if !slices.Equal(got, want) {
		b.t.Errorf("the control plane has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func describe(e control.AuditEntry) string {
	text := strings.Join(strings.Fields(strings.Join([]string{e.Actor, e.Action, e.Resource, e.Result, e.Detail}, " ")), " ")
	if e.Repeats > 0 {
		text += fmt.Sprintf(" x%d", 1+e.Repeats)
	}
	return text
}

// trim returns the part for one shard of a trim by acme/ann.
func trim(log string, shard uint32, before int) audit.Command {
	return audit.Command{
		Actor: "acme/ann", Address: "10.0.0.7", Action: audit.Trim, Tenant: "acme", Path: log,
		HasShard: true, Shard: shard, Detail: fmt.Sprint("before=", before),
	}
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
