// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"

	"github.com/hashicorp/raft"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
)

// format is the version of log entries and snapshots.
const format = 1

// commit is the only command in the log.
type commit struct {
	Base store.Head  `json:"base"`
	Next store.Head  `json:"next"`
	Rows []store.Row `json:"rows"`
}

// encode returns the format, a checksum and the JSON. The log's file has no checksums of its own.
func (c *commit) encode() ([]byte, error) {
	body, err := json.Marshal(c)
	return append(binary.BigEndian.AppendUint32([]byte{format}, crc32.ChecksumIEEE(body)), body...), err
}

func decodeCommit(b []byte) (c commit, err error) {
	const header = 5
	switch {
	case len(b) < header || binary.BigEndian.Uint32(b[1:]) != crc32.ChecksumIEEE(b[header:]):
		return c, errors.New("a log entry does not match its checksum")
	case b[0] != format:
		return c, fmt.Errorf("%w: a log entry has format %d", catalog.ErrNewer, b[0])
	}
	err = json.Unmarshal(b[header:], &c)
	return c, err
}

// errDiverged means that two members have applied different commits. Raft rules that out, unless a
// voter was restored from a disk snapshot and so helped to elect two leaders in one term.
var errDiverged = errors.New("this copy of the catalog differs from the leader's")

type rowID struct{ kind, key string }

type storedRow struct {
	value   []byte
	version uint64 // version of the commit that wrote the row
}

// machine is the replicated state: the rows and the head. It implements raft.FSM.
type machine struct {
	eraChanged func() // optional; set before the first use

	mu      sync.Mutex
	era     uint64 // rises with each [Recover]
	index   uint64 // Raft index of the last command
	head    store.Head
	rows    map[rowID]storedRow
	broken  error         // why a command could not be applied; the rows are then out of date
	changed chan struct{} // closed and replaced with each command

	membership membership
}

func newMachine() *machine {
	return &machine{rows: map[rowID]storedRow{}, changed: make(chan struct{})}
}

// Apply returns nil, store.ErrStale, or why the machine is broken.
func (m *machine) Apply(entry *raft.Log) any {
	c, err := decodeCommit(entry.Data)
	m.mu.Lock()
	defer m.mu.Unlock()
	defer m.notify()
	if entry.Index <= m.index { // see [machine.adopt]
		return errDiverged
	}
	m.index = entry.Index
	if err != nil {
		m.broken = err
	}
	switch {
	case m.broken != nil:
		return m.broken
	case m.has(c.Next): // repeated after a lost response
		return nil
	case m.head != c.Base && (c.Base.Version == 0 || m.has(c.Base)):
		return store.ErrStale
	case m.head != c.Base: // a leader proposes a commit only on its own head
		m.broken = errDiverged
		return m.broken
	}
	m.head = c.Next
	for _, r := range c.Rows {
		if r.Value == nil {
			delete(m.rows, rowID{r.Kind, r.Key})
		} else {
			m.rows[rowID{r.Kind, r.Key}] = storedRow{r.Value, c.Next.Version}
		}
	}
	m.noteCommit(c.Rows)
	return nil
}

func (m *machine) notify() {
	close(m.changed)
	m.changed = make(chan struct{})
}

// has reports whether h is one of the retained commits. The caller holds mu.
func (m *machine) has(h store.Head) bool {
	var stored store.Head
	row := m.rows[rowID{store.KindCommit, store.NumberKey(h.Version)}]
	return json.Unmarshal(row.value, &stored) == nil && stored == h
}

// locate reports whether c can apply next, and whether it has been applied.
func (m *machine) locate(c *commit) (next, applied bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.head == c.Base, m.has(c.Next), m.broken
}

func (m *machine) fault() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.broken
}

// load returns what store.Backend.Load does.
func (m *machine) load(since store.Head) (rows []store.Row, full bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.broken != nil || (since == m.head && since.Version > 0) {
		return nil, false, m.broken
	}
	full = !m.has(since)
	for id, r := range m.rows {
		if full || r.version > since.Version {
			rows = append(rows, store.Row{Kind: id.kind, Key: id.key, Value: r.value})
		}
	}
	return rows, full, nil
}

func (m *machine) watch() (store.Head, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.head, m.changed
}

func (m *machine) currentEra() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.era
}

func (m *machine) applied() (uint64, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.index, m.changed
}

// awaitCommand waits until the command at index is applied.
func (m *machine) awaitCommand(ctx context.Context, index uint64) error {
	for {
		applied, changed := m.applied()
		if applied >= index {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// snapshot is the stored form of a machine.
type snapshot struct {
	Format int           `json:"format"`
	Era    uint64        `json:"era"`
	Index  uint64        `json:"index"`
	Head   store.Head    `json:"head"`
	Rows   []snapshotRow `json:"rows"`
	// RecoveredBy is the id of the member that began the era. A stored snapshot may lack it.
	RecoveredBy string `json:"recovered_by,omitempty"`
}

type snapshotRow struct {
	store.Row
	Version uint64
}

func (m *machine) Snapshot() (raft.FSMSnapshot, error) { return m.snapshot() }

func (m *machine) snapshot() (*snapshot, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := &snapshot{Format: format, Era: m.era, Index: m.index, Head: m.head, RecoveredBy: m.membership.recoveredBy}
	for id, r := range m.rows {
		s.Rows = append(s.Rows, snapshotRow{store.Row{Kind: id.kind, Key: id.key, Value: r.value}, r.version})
	}
	return s, m.broken
}

func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	if err := json.NewEncoder(sink).Encode(s); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func (*snapshot) Release() {}

func (m *machine) Restore(from io.ReadCloser) error {
	var s snapshot
	if err := json.NewDecoder(from).Decode(&s); err != nil {
		return err
	}
	return m.adopt(&s, 0)
}

// adopt replaces the state, unless it has already seen a command after notAfter, if that is set. s may
// be ahead of this member's log, so Apply skips the commands that s includes.
func (m *machine) adopt(s *snapshot, notAfter uint64) error {
	if s.Format != format {
		return fmt.Errorf("%w: the snapshot has format %d", catalog.ErrNewer, s.Format)
	}
	rows := make(map[rowID]storedRow, len(s.Rows))
	for _, r := range s.Rows {
		rows[rowID{r.Kind, r.Key}] = storedRow{r.Value, r.Version}
	}
	m.mu.Lock()
	if notAfter > 0 && m.index > notAfter {
		m.mu.Unlock()
		return errDiverged
	}
	newEra := s.Era != m.era
	m.era, m.index, m.head, m.rows, m.broken = s.Era, s.Index, s.Head, rows, nil
	m.membership = membershipOf(s, rows)
	m.notify()
	m.mu.Unlock()
	if newEra && m.eraChanged != nil {
		m.eraChanged()
	}
	return nil
}
