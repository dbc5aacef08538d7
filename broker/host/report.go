// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"margay.dev/broker/internal/shards/leader"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// State is the state of a shard on this broker.
type State uint8

// The states, in order of severity.
const (
	Open        State = iota
	Opening           // its log is being read
	Waiting           // it failed and is opened again after a while
	NoRoom            // no descriptor is left for its log
	Quarantined       // its data is damaged: it is closed, or some reads fail
	states
)

var stateNames = [states]string{"open", "opening", "waiting", "no_room", "quarantined"}

// String returns the name used in metrics and status reports.
func (s State) String() string { return stateNames[s] }

// Unwell is a shard that is not open, or is open but cannot write.
type Unwell struct {
	Ref    Ref
	Log    string // the log's full name
	State  State
	Reason string
}

// Status returns u as the API shows it.
func (u Unwell) Status() control.StatusShard {
	return control.StatusShard{Log: u.Log, Shard: u.Ref.Shard, State: u.State.String(), Reason: u.Reason}
}

// Report is the host's health, for readiness and status.
type Report struct {
	Ready       bool
	Shards      [states]int // number of shards in each State
	Unwell      []Unwell    // shards that are not open or cannot write, the worst first
	Quarantined map[Ref]string
	Unwritable  map[Ref]string // shards, led or followed, whose writes fail or hang, with the reason
	ClockSkew   time.Duration  // the greatest skew of a shard's time
	ClockError  time.Duration  // how far the wall clock is ahead of [Host.Time], or zero if they agree
	DiskFull    bool
	DiskSlow    bool   // the disk has recently stalled while those of other brokers did not
	Free        uint64 // free bytes on the disk
	Reserve     uint64 // records are refused if fewer bytes than this are free
	Unknown     int    // number of shard directories that the catalog does not list; they are kept
}

// health is what the host's loop publishes for other goroutines.
type health struct {
	mu      sync.Mutex
	shards  map[Ref]Unwell        // state of each shard that this broker is to lead or that is faulty, even if it is open
	open    map[Ref]*Shard        // shards that serve clients
	purges  map[batch.LogID]error // why the objects of a deleted log are not deleted yet
	unknown int                   // shard directories that are not in the catalog
	loaded  bool                  // a catalog has been applied
	applied uint64                // catalog version whose shards have finished opening
	moved   chan struct{}         // closed when applied changes
}

// Report returns the host's health. It checks the disk's free space.
func (h *Host) Report() Report {
	h.space.Measure()
	clockError := h.time.WallAhead()
	h.health.mu.Lock()
	defer h.health.mu.Unlock()
	r := Report{
		Ready: h.health.loaded, Quarantined: map[Ref]string{}, Unknown: h.health.unknown,
		DiskFull: h.space.KnownFull(), Free: h.space.Free(), Reserve: h.space.Reserve(),
		Unwritable: h.disk.Unwritable(), DiskSlow: h.disk.Slow(), ClockError: clockError,
	}
	for ref, s := range h.health.shards {
		if open := h.health.open[ref]; open != nil {
			r.ClockSkew = max(r.ClockSkew, open.Skew())
		}
		unwell := h.examine(&s, r.Unwritable)
		r.Shards[s.State]++
		switch s.State {
		case Open:
		case Quarantined: // waiting would not help, so it does not delay readiness
			r.Quarantined[ref] = s.Reason
		default:
			r.Ready = false
		}
		if unwell {
			r.Unwell = append(r.Unwell, s)
		}
	}
	slices.SortFunc(r.Unwell, func(a, b Unwell) int {
		return cmp.Or(cmp.Compare(b.State, a.State), cmp.Compare(a.Log, b.Log), cmp.Compare(a.Ref.Shard, b.Ref.Shard))
	})
	return r
}

// Unwell returns those of the shards that are not open or cannot write.
func (h *Host) Unwell(shards []Ref) (found []Unwell) {
	unwritable := h.disk.Unwritable()
	h.health.mu.Lock()
	defer h.health.mu.Unlock()
	for _, ref := range shards {
		s, known := h.health.shards[ref]
		if !known {
			continue
		}
		if unwell := h.examine(&s, unwritable); unwell {
			found = append(found, s)
		}
	}
	return found
}

// examine adds the faults of an open shard to its published state. The caller holds health.mu.
func (h *Host) examine(s *Unwell, unwritable map[Ref]string) (unwell bool) {
	if open := h.health.open[s.Ref]; open != nil {
		if err := leader.Damage(open); err != nil {
			s.State, s.Reason = Quarantined, h.store.FaultText(err)
		}
	}
	if s.State != Open {
		return true
	}
	s.Reason = unwritable[s.Ref]
	return s.Reason != ""
}

// noteHealth publishes the state of one shard.
func (h *Host) noteHealth(ref Ref, l *catalogLog) {
	h.health.mu.Lock()
	defer h.health.mu.Unlock()
	if old, ok := h.health.shards[ref]; ok {
		h.metrics.shards[old.State].Dec()
	}
	delete(h.health.shards, ref)
	delete(h.health.open, ref)
	s, a := h.entries[ref], l.assignments[ref.Shard]
	if s == nil || !h.assigned(l, a) {
		h.disk.NoteWrite(ref, nil) // no later write would clear its last failure
		return
	}
	if s.status.Serving != nil {
		h.health.open[ref] = s.status.Serving
	}
	if state, reason := s.state(h.cfg.Dir); a.Leader == h.cfg.Node || state > Opening {
		h.health.shards[ref] = Unwell{ref, l.log.FullName(), state, reason}
		h.metrics.shards[state].Inc()
	}
}

// noteApplied publishes the catalog version once no lone copy is still opening.
func (h *Host) noteApplied() {
	h.health.mu.Lock()
	h.health.loaded = h.catalog.version > 0
	if h.catalog.version != h.health.applied && h.opening == 0 {
		h.health.applied = h.catalog.version
		close(h.health.moved)
		h.health.moved = make(chan struct{})
		if h.cluster != nil {
			wait.Signal(h.cluster.Changed())
		}
	}
	h.health.mu.Unlock()
	if !h.ready && h.catalog.version > 0 && h.opening == 0 {
		h.ready = true
		if h.cfg.OnReady != nil {
			h.cfg.OnReady()
		}
	}
}

// countUnknown counts the shard directories that are not in the catalog.
func (h *Host) countUnknown() {
	dirs, err := h.cfg.Dir.List()
	if err != nil {
		return
	}
	const maxNamed = 20
	n := 0
	var named []string
	for _, d := range dirs {
		if l := h.catalog.logs[d.Log]; l == nil || l.absent {
			n++
			if len(named) < maxNamed && !slices.Contains(named, d.Log.String()) {
				named = append(named, d.Log.String())
			}
		}
	}
	if n > 0 && n != h.health.unknown {
		h.log.Warn("shards on the disk are not in the catalog; they are kept and not served", "shards", n, "log_ids", named,
			"remedy", "list them with `margay shard orphans`, then run `margay shard attach` or `margay shard drop`")
	}
	h.metrics.unknown.Set(float64(n))
	h.health.mu.Lock()
	defer h.health.mu.Unlock()
	h.health.unknown = n
}

// Shards returns the shards that are open for clients.
func (h *Host) Shards() []*Shard {
	h.health.mu.Lock()
	defer h.health.mu.Unlock()
	return slices.Collect(maps.Values(h.health.open))
}

// ShardsAmong returns those of the shards that are open for clients.
func (h *Host) ShardsAmong(refs []Ref) (shards []*Shard) {
	h.health.mu.Lock()
	defer h.health.mu.Unlock()
	for _, ref := range refs {
		if s := h.health.open[ref]; s != nil {
			shards = append(shards, s)
		}
	}
	return shards
}
