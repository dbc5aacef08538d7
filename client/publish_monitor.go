// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client/internal/link"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	// monitorInterval is the time between two checks of a lane that is in use.
	monitorInterval = 250 * time.Millisecond
	// shardPatience is how long a shard may be unavailable before records without a key avoid it. A
	// planned change of leader takes less.
	shardPatience = 500 * time.Millisecond
	// withholdPoll is how often a lane that withholds a batch checks whether its broker has responded.
	withholdPoll = 20 * time.Millisecond
	// After silentShard without a response to a ping, a broker's shards count as unavailable. After
	// silentPath, publishes leave the connection if there is another path to the leader.
	silentShard = time.Second
	silentPath  = 3 * time.Second
	// hungShard is how long a shard may leave a batch unanswered before it counts as unavailable.
	hungShard = 5 * time.Second
	// directInterval is the time between attempts to reach a leader without forwarding.
	directInterval = 2 * time.Second
)

// laneHealth is what a lane knows about its shard and the path to it. lane.mu guards it.
type laneHealth struct {
	avoided atomic.Bool // records without a key go to other shards

	stream       *publishStream // nil while there is none
	stored       uint64         // number of batches
	proven       bool           // the stream has stored a batch, and the shard has not been down since
	refused      bool           // the last response reported the shard as down, or is long overdue
	damagedSince time.Time      // when a quarantine was first reported since a batch was last stored
	holdsSticky  bool           // route.sticky advances once the lane is proven
	lastAdded    uint64         // the value of route.batches when the lane last took a record

	monitored bool
	stop      context.CancelFunc // ends the monitor
}

// monitor watches a lane from its own goroutine, because run may be blocked in a dial or a write. It
// moves batches off an unavailable shard, and chooses between the direct and a forwarded path.
type monitor struct {
	*lane
	seen      uint64    // laneHealth.stored at the last check
	progress  time.Time // when the lane was last seen idle or storing
	redialed  time.Time // when the last attempt to reach the leader directly ended
	candidate int       // the lane that was last considered for taking over batches

	probes, detours link.Attempts
}

// startMonitor starts a monitor if the lane can have a use for one. The caller holds mu.
func (l *lane) startMonitor() {
	l.health.monitored = true
	if len(l.r.lanes) == 1 && !l.p.c.router.Clustered() {
		return
	}
	ctx, cancel := context.WithCancel(l.p.ctx)
	l.health.stop = cancel
	m := &monitor{lane: l, seen: l.health.stored, progress: time.Now(), candidate: int(l.shard)}
	l.p.wg.Go(func() {
		for more := true; more; {
			more = wait.Sleep(ctx, monitorInterval) && m.check(ctx)
		}
	})
}

// stopMonitor does not wait. The caller holds mu.
func (l *lane) stopMonitor() {
	if h := &l.health; h.stop != nil {
		h.stop()
		h.monitored, h.stop = false, nil
	}
}

// down reports whether the shard seems unavailable. On a single node, a lost connection affects all
// shards alike and does not count. The caller holds mu.
func (l *lane) down() bool {
	s := l.health.stream
	if s == nil {
		return l.p.c.router.Clustered()
	}
	return l.health.refused || l.p.c.router.Clustered() && s.conn.SilentFor(silentShard)
}

// check looks at the lane once. It returns false if the lane is no longer in use.
func (m *monitor) check(ctx context.Context) bool {
	m.mu.Lock()
	h := &m.health
	idle, storing := m.line.Len() == 0 && m.open == nil, h.stored != m.seen
	if idle || storing {
		m.progress = time.Now()
	}
	m.noteTransfer()
	if s := h.stream; s != nil && m.line.Outstanding() > 0 && !s.conn.SilentFor(silentPath) && m.line.Progress().After(m.progress) {
		m.progress = m.line.Progress() // the batch is still being sent or replicated
	}
	stalled := time.Since(m.progress)
	if stalled >= hungShard && m.line.Outstanding() > 0 {
		h.proven, h.refused = false, true
	}
	s, down, avoided := h.stream, m.down(), h.avoided.Load()
	// A batch is withheld only from a broker that has been silent for shardPatience already.
	waited := stalled >= shardPatience || m.withholds()
	movable := m.open != nil && !m.open.pinned
	for _, it := range m.line.Items() {
		movable = movable || !it.Value.pinned
	}
	m.seen = h.stored
	if ctx.Err() == nil && idle && !storing && !avoided {
		m.stopMonitor()
	}
	m.mu.Unlock()
	if ctx.Err() != nil {
		return false
	}
	if waited && m.p.c.router.Clustered() { // before evacuate, whose probes block until they have a live route
		m.p.c.router.FollowWidely() // the brokers that would report a new leader may be silent too
		m.p.c.router.Ping()         // so may the new leader, which then needs a detour
	}
	switch stuck := down && waited && len(m.r.lanes) > 1; {
	case stuck && movable:
		m.evacuate(ctx)
	case stuck:
		h.avoided.Store(true)
	case avoided && (!m.r.keyless.Load() || m.serves(ctx, m.lane)):
		m.resume()
	}
	if s != nil && m.p.c.router.Clustered() && (!idle || storing || avoided) {
		m.checkPath(ctx, s, stalled, down)
	}
	return true
}

// evacuate moves the lane's batches to a shard that is served, if it finds one. A shard that does not
// respond may be down too, so it delays the next candidate by only one interval.
func (m *monitor) evacuate(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan *lane, len(m.r.lanes)) // nil for a shard that is not served
	unseen, pending := len(m.r.lanes), 0
	for {
		var next <-chan time.Time
		if to := m.nextCandidate(&unseen); to != nil {
			pending++
			next = time.After(monitorInterval)
			probes.Go(func() {
				if !m.serves(ctx, to) {
					to = nil
				}
				results <- to
			})
		}
		if pending == 0 {
			return
		}
		select {
		case <-next:
		case to := <-results:
			pending--
			if to != nil {
				m.moveTo(to)
				return
			}
			if pending == 0 { // the next check continues, which limits the rate of probes
				return
			}
		}
	}
}

// nextCandidate returns the next other lane that is not avoided, or nil once it has seen all lanes.
func (m *monitor) nextCandidate(unseen *int) *lane {
	for *unseen > 0 {
		*unseen--
		m.candidate = (m.candidate + 1) % len(m.r.lanes)
		if to := m.r.lanes[m.candidate]; to != m.lane && !to.health.avoided.Load() {
			return to
		}
	}
	return nil
}

// serves asks a lane's shard whether it is served.
func (m *monitor) serves(ctx context.Context, l *lane) bool {
	ctx, done := m.probes.Next(ctx, l.p.c.router.Waits())
	defer done()
	err := l.p.c.askAsPublisher(ctx, probeOf(l.r.info.Log, l.shard), &wire.ProducerLast{})
	return err == nil || err.Class == Fatal && !shardDown(err) && !connectionFault(err)
}

// resume lets records without a key use the shard again.
func (m *monitor) resume() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.health.proven, m.health.refused, m.health.damagedSince = false, false, time.Time{}
	m.health.avoided.Store(false)
}

// checkPath replaces the stream if another path to the leader is better.
func (m *monitor) checkPath(ctx context.Context, s *publishStream, stalled time.Duration, down bool) {
	if stalled >= monitorInterval {
		s.conn.Ping()
	}
	// A new detour is not to blame for the wait on the path that it has replaced.
	stalledHere := min(stalled, time.Since(s.opened))
	switch {
	case s.forwarded && down && stalledHere >= silentPath:
		if s.conn.SilentFor(silentPath) {
			s.conn.Drop(code.Unavailable, "the broker does not respond")
		} else {
			s.superseded.Store(true)
		}
		m.progress = time.Now()
	case s.forwarded && time.Since(m.redialed) >= directInterval:
		dialing, cancel := context.WithTimeout(ctx, s.target.Waits().Plus(directPatience))
		_, err := s.target.Conn(dialing, link.Publishing)
		cancel()
		if m.redialed = time.Now(); err != nil {
			return
		}
		s.superseded.Store(true)
	case !s.forwarded && s.conn.SilentFor(silentPath):
		detour := openDetour(ctx, s.target, m.r.info.Log, &m.detours)
		if detour == nil {
			return
		}
		detour.close()
		if s.conn.SilentFor(silentPath) {
			s.target.AbandonPublishes(s.conn)
		}
		return
	default:
		return
	}
	m.p.c.router.Sweep()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.signal()
}
