// SPDX-License-Identifier: Apache-2.0

// Package sim is a deterministic simulator. It runs one broker or a cluster, with clients, in virtual
// time, injects faults, and checks the outcome against docs/guarantees.md.
//
// The shard, host, storage, replication and election code is the code that ships. The disks, the
// network, the clocks and the scheduling are simulated. Every choice comes from the seed, so a run
// replays exactly with the same build.
//
// A run has four phases:
//
//  1. Clients work while faults are injected.
//  2. The faults stop. Shards must commit without brokers whose disks still stall, and elect leaders
//     without the control plane, also in a partition. All requests must then finish, and each log must
//     accept a new publisher.
//  3. The logs are audited, every node loses power, and the logs are audited again.
//  4. The checkers in cluster/internal/history examine what the clients saw.
//
// The queue workload, [Options.Queue], has a single client instead, and checks each result against a model.
// It ends with competing workers, whose starts are checked against the promises about attempts.
// The sharded workload, [Options.Sharded], has only such workers, and gives each several shards and lanes.
// The import workload, [Options.Import], checks each result against its source.
// The processor workload, [Options.Processor], compares the final logs with the runs of a processor's handler.
// The growth workload, [Options.Growth], adds shards to a queue, and checks each shard's groups and jobs.
package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"margay.dev/broker/host"
	"margay.dev/cluster/internal/history"
)

// Options configures a run.
type Options struct {
	// Trace, if set, is called with a line for each event.
	Trace func(line string)
	// Cluster selects three to five brokers with replicated logs instead of one broker.
	Cluster bool
	// Queue selects the queue workload, which compares one queue with a model of its guide.
	Queue bool
	// Import selects the import workload, which copies a log with gaps in its offsets. It overrides Queue.
	Import bool
	// Sharded selects the sharded workload, whose workers consume several shards. It overrides Queue.
	Sharded bool
	// Processor selects the processor workload, which checks that each record takes effect once. It overrides those above.
	Processor bool
	// Growth selects the growth workload, which adds shards to a queue. It overrides all others.
	Growth bool
}

// Flags returns the flags of the command simulate that select these options.
func (o Options) Flags() string {
	return fmt.Sprintf("--cluster=%t --queue=%t --import=%t --sharded=%t --processor=%t --growth=%t",
		o.Cluster, o.Queue, o.Import, o.Sharded, o.Processor, o.Growth)
}

// Result is the outcome of one seed.
type Result struct {
	Seed       uint64
	Hash       uint64 // hash of all events; equal for two runs of a seed
	Steps      int
	Acked      int
	Reads      int
	HandOuts   int
	Settles    int
	Ticks      int // ticks of schedules
	Starts     int // starts of broker processes
	Journaled  int
	Faults     map[string]int // by kind
	Violations []string
	Last       []string // the last trace lines, if there are violations
	// Replication counts the elections, truncations, rebuilds, lost copies and moves of a cluster run,
	// the uploads, remote reads and deleted objects of tiered streams, the outcomes that callers read,
	// and the rare steps of the other workloads.
	Replication map[string]int
}

// Run runs one seed. It is safe to run several concurrently.
func Run(seed uint64, o Options) Result { return newWorld(seed, o).run() }

func (w *world) run() Result {
	w.play()
	for _, t := range w.tasks.all {
		t.stop()
	}
	return w.result()
}

// world is the state of one run.
type world struct {
	seed  uint64
	rng   *rand.Rand
	now   time.Duration
	skew  time.Duration // skew of the wall clock
	walls []wallStep
	queue queue
	tasks tasks
	trace *trace

	plan    plan
	nodes   []*node
	catalog *catalog
	store   *store // nil unless a log is tiered
	starts  int
	actors  []actor
	conns   []*conn
	ledgers []*ledger

	deleted, recreated *ledger // two logs with one name; only the second is in ledgers
	wrongClock         *node
	loss               *loss
	notes              [][]byte // state notes that replays have found

	history   history.Recorder
	found     []string
	faults    map[string]int
	steps     int
	acked     int
	delivered int // messages delivered
	settles   int // settlements acknowledged
	ticks     int // ticks of schedules
	journaled int // flushes that a journal served
	uniques   uint64
	newcomers int
	calm      bool // no new faults or publishes

	faultsEnd   time.Duration // end of the faults that end by themselves
	busyUntil   time.Duration // clients work at full speed until then
	replication map[string]int
	scratch     [16 << 10]byte // for comparing replicas
}

// actor is a client.
type actor interface {
	start()
	// done reports whether the client has finished, once the faults have stopped.
	done() bool
}

const (
	maxSteps  = 200_000          // a run that takes more is considered stuck
	quiet     = 2 * time.Second  // for late packets and the grace periods of last wills
	drainTime = 60 * time.Second // for anything to finish after the faults have stopped
)

func newWorld(seed uint64, o Options) *world {
	w := &world{
		seed: seed, rng: rand.New(rand.NewPCG(seed, 0x6d6172676179)), trace: newTrace(o.Trace), faults: map[string]int{},
		replication: map[string]int{},
	}
	switch {
	case o.Growth:
		w.plan = drawGrowthPlan(w.rng, o.Cluster)
	case o.Processor:
		w.plan = drawProcessorPlan(w.rng, o.Cluster)
	case o.Import:
		w.plan = drawImportPlan(w.rng, o.Cluster)
	case o.Sharded:
		w.plan = drawShardedPlan(w.rng, o.Cluster)
	case o.Queue:
		w.plan = drawQueuePlan(w.rng, o.Cluster)
	default:
		w.drawPlan(o)
	}
	w.plan.drawNotes(rand.New(rand.NewPCG(seed, 0x6e6f746573)))
	if w.plan.tiering.on {
		w.store = newStore(w)
	}
	for i := range w.plan.nodes {
		w.nodes = append(w.nodes, newNode(w, i))
	}
	w.catalog = newCatalog(w)
	for i := range w.plan.logs {
		w.ledgers = append(w.ledgers, newLedger(w, &w.plan.logs[i]))
	}
	return w
}

func (w *world) drawPlan(o Options) {
	w.plan = draw(w.rng, o)
	w.plan.drawStall(rand.New(rand.NewPCG(w.seed, 0x7374616c6c)))
	w.plan.drawTiering(rand.New(rand.NewPCG(w.seed, 0x74696572)))
	w.plan.drawFilters(rand.New(rand.NewPCG(w.seed, 0x66696c746572)))
	w.plan.drawCalls(rand.New(rand.NewPCG(w.seed, 0x63616c6c)))
	w.plan.drawSharing(rand.New(rand.NewPCG(w.seed, 0x7368617265)))
	if erases(w.seed) {
		w.plan.drawErasure(rand.New(rand.NewPCG(w.seed, 0x6572617365)))
	}
	for i := range w.plan.logs {
		w.plan.logs[i].grouped = w.plan.logs[i].cachers > 0 && w.seed%3 == 0
	}
}

func (w *world) play() {
	defer w.reportPanic()
	w.logf("plan %s", &w.plan)
	for _, n := range w.nodes {
		n.boot()
	}
	if w.plan.grows {
		w.playGrowth()
		return
	}
	if w.plan.processes {
		w.playProcessor()
		return
	}
	if w.plan.driven && len(w.plan.logs) > 1 {
		w.playSharded()
		return
	}
	if w.plan.driven {
		w.playQueue()
		return
	}
	if w.plan.logs[0].Importing() {
		w.playImport()
		return
	}
	w.populate()
	for _, f := range w.plan.faults {
		w.after(f.at, "fault", func() { w.inject(f.kind, w.victim()) })
	}
	w.runUntil(w.plan.length)
	w.heal()
	w.checkStalls()
	w.checkElections()
	if w.finish() {
		w.checkHistories(true)
	}
	if w.loss != nil {
		w.auditLoss()
	}
}

// finish audits the logs before and after a power cut. It returns false if the run ends early.
func (w *world) finish() bool {
	if !w.settle(quiet) || w.loss != nil || !w.probe() || !w.settle(0) || !w.audit("audit", false) {
		return false
	}
	if !w.auditErasure() {
		return false
	}
	w.logf("the last power cut")
	w.blackout()
	if w.store != nil {
		w.store.inject(storePowerCut)
	}
	return w.settle(quiet/2) && w.loss == nil && w.audit("audit after the last power cut", true)
}

func (w *world) checkHistories(audited bool) {
	for _, l := range w.ledgers {
		l.checkAges()
		l.checkCacheHistory()
		l.checkQueueHistory()
		l.checkTicks()
		l.countOutcomes()
	}
	for _, v := range w.history.Check() {
		// A key that was deleted has no version. Only an audit tells the checker where a log starts.
		deleted := func(l *ledger) bool { return l.plan.shard == v.Shard && l.start > 0 }
		if audited || v.Kind != history.Condition || !slices.ContainsFunc(w.ledgers, deleted) {
			w.violate("%s", v)
		}
	}
}

func (w *world) audit(name string, last bool) bool {
	return w.auditStreams(name) && w.auditCaches() && w.auditQueues(last) && w.auditCalls() && w.auditReplicas() && w.auditArchives() &&
		w.auditNotes()
}

// settle waits until the clients are done and every log is served. It then allows a further time
// for late packets and last wills, and checks again.
func (w *world) settle(further time.Duration) bool {
	settled := func() bool { return w.unsettled() == nil }
	if w.await("the system to settle", settled) {
		w.runUntil(w.now + further)
	}
	return w.await("the system to settle", settled)
}

// unsettled returns a node that is down, a log without a leader, a changing replica set or a busy
// client, or else nil.
func (w *world) unsettled() any {
	for _, n := range w.nodes {
		if !n.proc.running() {
			return n.name
		}
	}
	for _, l := range w.ledgers {
		if _, s := w.leading(l.plan); s == nil {
			return l.plan.Name
		}
	}
	for i, a := range w.catalog.snap.Assignments {
		if r := a.Replication; r != nil && (r.Move != nil || r.Changing || r.Learner != "" || len(r.Lost)+len(r.Retired) > 0) {
			return r
		}
		if a != w.catalog.newest(i) {
			return "the catalog"
		}
	}
	for _, a := range w.actors {
		if w.loss == nil && !a.done() {
			return a
		}
	}
	return nil
}

// leading returns the assigned leader of a log and its shard. The shard is nil if it does not serve.
func (w *world) leading(l *logPlan) (*process, *host.Shard) {
	n := w.catalog.leader(l.ID)
	if n == nil || !n.proc.running() {
		return nil, nil
	}
	s, _ := n.proc.led(l.ID)
	return n.proc, s
}

// runUntil runs the events that are due up to end.
func (w *world) runUntil(end time.Duration) {
	for len(w.found) == 0 && w.queue.len() > 0 && w.queue.first().at <= end && w.steps < maxSteps {
		w.fire(w.queue.pop())
	}
	w.now = max(w.now, end)
}

// await runs events until done reports true, for at most drainTime. It returns false if the run has
// a violation.
func (w *world) await(what string, done func() bool) bool {
	for end := w.now + drainTime; len(w.found) == 0 && !done(); w.runUntil(w.now + 20*time.Millisecond) {
		if w.steps >= maxSteps || w.now > end {
			w.fail("liveness: still waiting for %s after %d steps; not ready: %v", what, w.steps, w.unsettled())
		}
	}
	return len(w.found) == 0
}

func (w *world) fire(e event) {
	w.now = max(w.now, e.at)
	w.steps++
	w.trace.note(w.now, e.kind)
	switch p := e.proc; {
	case p != nil && p.dead:
	case p != nil && w.now < p.paused:
		p.after(p.paused-w.now, e.kind, e.run)
	default:
		e.run()
	}
}

// violate records a violation, unless a [loss] has already ended the clients' histories.
func (w *world) violate(format string, args ...any) {
	if w.loss == nil {
		w.fail(format, args...)
	}
}

// fail records a violation, which ends the run.
func (w *world) fail(format string, args ...any) {
	w.found = append(w.found, fmt.Sprintf(format, args...))
}

func (w *world) logf(format string, args ...any) { w.trace.logf(w.now, format, args...) }

// debugf writes a line only if tracing is on. It does not affect the hash.
func (w *world) debugf(format string, args ...any) { w.trace.debugf(w.now, format, args...) }

func (w *world) result() Result {
	r := Result{
		Seed: w.seed, Hash: w.trace.sum(), Steps: w.steps, Acked: w.acked, Starts: w.starts, Faults: w.faults,
		Violations: w.found, HandOuts: w.delivered, Settles: w.settles, Replication: w.replication, Journaled: w.journaled,
		Ticks: w.ticks,
	}
	_, r.Reads = w.history.Counts()
	if len(w.found) > 0 {
		r.Last = w.trace.last()
	}
	return r
}
