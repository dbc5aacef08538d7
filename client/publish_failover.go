// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"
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
	monitor   *monitor // nil if the lane is not in use, or needs none
}

// monitors checks a publisher's lanes that are in use, from one goroutine that ends with the last of them.
type monitors struct {
	mu      sync.Mutex
	added   []*monitor // those that the goroutine has yet to take over
	running bool
}

// monitor watches a lane, whose writer may be blocked in a dial or a write. It moves batches off an
// unavailable shard, and chooses between the direct and a forwarded path.
type monitor struct {
	*lane
	// stopAction is set while a goroutine acts on a check, and cancels it. lane.mu guards it. That goroutine
	// owns the other fields meanwhile.
	stopAction context.CancelFunc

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
	l.health.monitor = &monitor{lane: l, seen: l.health.stored, progress: time.Now(), candidate: int(l.shard)}
	all := &l.p.monitors
	all.mu.Lock()
	defer all.mu.Unlock()
	all.added = append(all.added, l.health.monitor)
	if !all.running {
		all.running = true
		l.p.wg.Go(func() { all.run(l.p.ctx) })
	}
}

func (all *monitors) run(ctx context.Context) {
	var active []*monitor
	for running := true; running && wait.Sleep(ctx, monitorInterval); {
		all.mu.Lock()
		active, all.added = append(active, all.added...), nil
		all.mu.Unlock()
		active = slices.DeleteFunc(active, func(m *monitor) bool { return !m.check(ctx) })
		all.mu.Lock()
		running = len(active)+len(all.added) > 0
		all.running = running
		all.mu.Unlock()
	}
}

// stopMonitor does not wait. The caller holds mu.
func (l *lane) stopMonitor() {
	h := &l.health
	if h.monitor == nil {
		return
	}
	if stop := h.monitor.stopAction; stop != nil {
		stop()
	}
	h.monitored, h.monitor = false, nil
}

// down reports whether the shard seems unavailable. On a single node, a lost connection affects all
// shards alike and does not count. The caller holds mu.
func (l *lane) down() bool {
	s := l.health.stream
	if s == nil {
		return l.p.c.router.Clustered()
	}
	return l.health.refused || (l.p.c.router.Clustered() && s.conn.SilentFor(silentShard))
}

// finding is the result of a check.
type finding struct {
	stream  *publishStream // nil if there is none
	stalled time.Duration  // how long the lane has made no progress
	down    bool           // see [lane.down]
	waited  bool           // the lane has been patient enough
	avoided bool           // records without a key avoid the shard
	movable bool           // a batch may be able to leave the shard
}

// check looks at the lane once. It returns false if the lane is no longer in use. It never blocks, because
// the other lanes' checks would wait: an action gets a goroutine, and suspends this lane's checks.
func (m *monitor) check(ctx context.Context) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := &m.health
	if h.monitor != m || m.stopAction != nil {
		return h.monitor == m
	}
	idle, storing := lineOf(m.lane).Len() == 0 && m.open == nil, h.stored != m.seen
	if idle || storing {
		m.progress = time.Now()
	}
	m.noteTransfer()
	if s := h.stream; s != nil && lineOf(m.lane).Outstanding() > 0 && !s.conn.SilentFor(silentPath) && lineOf(m.lane).Progress().After(m.progress) {
		m.progress = lineOf(m.lane).Progress() // the batch is still being sent or replicated
	}
	stalled := time.Since(m.progress)
	if stalled >= hungShard && lineOf(m.lane).Outstanding() > 0 {
		h.proven, h.refused = false, true
	}
	f := finding{stream: h.stream, stalled: stalled, down: m.down(), avoided: h.avoided.Load()}
	// A batch is withheld only from a broker that has been silent for shardPatience already.
	f.waited = stalled >= shardPatience || m.withholds()
	f.movable = m.open != nil && !m.open.pinned
	for _, it := range lineOf(m.lane).Items() {
		f.movable = f.movable || !it.Value.pinned
	}
	m.seen = h.stored
	if idle && !storing && !f.avoided {
		m.stopMonitor()
		return false
	}
	if !f.healthy() {
		ctx, m.stopAction = context.WithCancel(ctx)
		m.p.wg.Go(func() {
			m.act(ctx, f)
			m.mu.Lock()
			defer m.mu.Unlock()
			m.stopAction()
			m.stopAction = nil
		})
	}
	return true
}

// healthy reports whether [monitor.act] would do nothing.
func (f finding) healthy() bool {
	if s := f.stream; s != nil && (s.forwarded || s.conn.SilentFor(silentPath)) {
		return false
	}
	return f.stalled < monitorInterval && !f.waited && !f.avoided
}

func (m *monitor) act(ctx context.Context, f finding) {
	if f.waited && m.p.c.router.Clustered() { // before evacuate, whose probes block until they have a live route
		m.p.c.router.FollowWidely() // the brokers that would report a new leader may be silent too
		m.p.c.router.Ping()         // so may the new leader, which then needs a detour
	}
	switch stuck := f.down && f.waited && len(m.r.lanes) > 1; {
	case stuck && f.movable:
		m.evacuate(ctx)
	case stuck:
		m.health.avoided.Store(true)
	case f.avoided && (!m.r.keyless.Load() || m.serves(ctx, m.lane)):
		m.resume()
	}
	if f.stream != nil && m.p.c.router.Clustered() {
		m.checkPath(ctx, f.stream, f.stalled, f.down)
	}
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
	err := l.p.c.askAsPublisher(ctx, l.r.info.Log, l.shard, probeOf(l.r.info.Log, l.shard), &wire.ProducerLast{})
	return err == nil || (err.Class == Fatal && !shardDown(err) && !connectionFault(err))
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
	m.wakeRun()
}

// mobility decides whether a batch may leave an unavailable shard. Each shard must still store a
// publisher's records in the order of the calls. Therefore:
//
//  1. Records without a key stay with one lane until that lane has stored a batch. If its shard is
//     unavailable, they queue there in order and no later one overtakes them.
//  2. A batch may join another lane if that lane has taken no record since the batch began.
//  3. It may also if all its callers still wait, because later records are then concurrent with it.
type mobility struct {
	number    uint64      // the value of route.batches when the batch began
	pinned    bool        // the batch has a settlement, or a record that must go to this shard
	unawaited atomic.Bool // a caller has continued without the outcome
}

// awaited reports whether all callers of the batch still wait for it.
func (f *flight) awaited() bool { return !f.unawaited.Load() }

// added notes that a record has joined f. The caller holds mu.
func (l *lane) added(f *flight, free, awaited bool) {
	f.pinned = f.pinned || !free
	if !awaited && !f.unawaited.Load() {
		f.unawaited.Store(true)
	}
	l.health.lastAdded = l.r.batches.Load()
}

// succeeded notes that the shard has stored a batch. The caller holds mu.
func (l *lane) succeeded() {
	h := &l.health
	h.stored++
	if h.proven {
		return
	}
	h.proven, h.refused, h.damagedSince = true, false, time.Time{}
	h.avoided.Store(false)
	l.releaseSticky()
}

// sealedKeyless passes further records without a key to the next shard, once this one is known to be
// served. The caller holds mu.
func (l *lane) sealedKeyless() {
	if !l.r.keyless.Load() {
		l.r.keyless.Store(true)
	}
	l.health.holdsSticky = true
	if l.health.proven && !l.suspect() {
		l.releaseSticky()
	}
}

// suspect reports whether the lane's broker has left a ping unanswered, and the log has other shards
// to turn to. The caller holds mu.
func (l *lane) suspect() bool {
	s := l.health.stream
	return s != nil && s.conn.SilentFor(shardPatience) && len(l.r.lanes) > 1 && l.p.c.router.Clustered()
}

// withholds reports whether the next batch must wait until the broker responds to a ping. A killed
// broker does not close its QUIC connections, and a batch that was written to one may be stored, so it
// could never move to another shard. The caller holds mu.
func (l *lane) withholds() bool {
	if lineOf(l).Outstanding() > 0 || !l.suspect() {
		return false
	}
	next := l.open
	if items := lineOf(l).Items(); len(items) > 0 {
		next = items[0].Value
	}
	return next != nil && !next.pinned
}

func (l *lane) releaseSticky() {
	if l.health.holdsSticky {
		l.health.holdsSticky = false
		l.r.advanceSticky(l.shard)
	}
}

// failed notes a refusal. If the shard is quarantined, it makes err retryable for a batch that may be
// about to move to another shard. The caller holds mu.
func (l *lane) failed(ticket uint64, err *Error) {
	h := &l.health
	if h.refused = shardDown(err); !h.refused {
		l.releaseSticky()
		return
	}
	h.proven = false
	if err.Code != code.Quarantined || len(l.r.lanes) == 1 {
		return
	}
	if h.damagedSince.IsZero() {
		h.damagedSince = time.Now()
	}
	evacuation := shardPatience + l.p.c.router.Waits().Patience() // the time to find a shard that is served
	for _, it := range lineOf(l).Items() {
		if it.Ticket == ticket && !it.Value.pinned && time.Since(h.damagedSince) < evacuation {
			err.Class = Refused
		}
	}
}

// shardDown reports whether an error means that a shard is not served, rather than busy or full.
func shardDown(err *Error) bool {
	switch err.Code {
	case code.Unavailable, code.NotLeader, code.Opening, code.ShuttingDown, code.OutcomeUnknown, code.Quarantined:
		return true
	default:
		return false
	}
}

// moveTo passes the batches that may leave l to a lane whose shard is served, and directs further
// records without a key away from l.
func (l *lane) moveTo(to *lane) {
	l.r.moving.Lock() // no other code holds the locks of two lanes
	defer l.r.moving.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	to.mu.Lock()
	defer to.mu.Unlock()
	if !l.down() || !l.started || l.fatal != nil || to.fatal != nil || l.p.ctx.Err() != nil {
		return
	}
	l.seal()
	moved := lineOf(l).Withdraw(func(f *flight) bool {
		return !f.pinned && (f.number > to.health.lastAdded || !f.unawaited.Load())
	})
	l.health.avoided.Store(true)
	l.r.sticky.CompareAndSwap(l.shard, to.shard)
	if len(moved) == 0 {
		return
	}
	to.seal()
	for _, it := range moved {
		it.Value.lane.Store(to)
		lineOf(to).Push(it)
	}
	to.health.lastAdded, to.health.holdsSticky = l.r.batches.Load(), !to.health.proven
	to.wakeWriter(time.Now())
	to.armExpiry() // these deadlines may precede the one that the timer is set to
	to.wakeRun()
	l.wakeRun()
}
