// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"context"
	"slices"
	"time"

	"margay.dev/broker/host"
	"margay.dev/internal/brokerapi"
	"margay.dev/router"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// process is one run of a broker. It schedules the steps that the broker's goroutines would take.
// If it dies in a file system call, the current step finishes without reaching disk or network.
type process struct {
	w        *world
	node     *node
	gate     *gate
	host     *host.Stepped // nil while it starts
	table    *router.Table
	dead     bool
	stopping bool
	paused   time.Duration // frozen until then
	loops    []*loop
	subs     []*served

	working  bool     // a background job is scheduled or running
	job      *task    // runs that job, on a single node
	jobDue   bool     // job waits for the running turns to end
	retrying bool     // the host's next retry is scheduled
	locked   bool     // a task sleeps exclusively
	blocked  []func() // see when
	turns    int      // turns in progress
	atomic   int      // depth of calls to atomically

	journaled uint64 // entries of its journal that the world has counted

	// Set in a cluster only.
	cluster     *host.Cluster
	incarnation brokerapi.Incarnation
	links       []*link
	dialing     map[*node]time.Duration // when the last dial times out
	ticks       int
}

func (p *process) running() bool { return p != nil && p.host != nil && !p.dead && !p.stopping }

// atomically runs f with a disk that takes no time. It is for code that holds a log's locks.
func (p *process) atomically(f func()) {
	p.atomic++
	defer func() { p.atomic-- }()
	f()
}

// check reports an error of a step that cannot fail.
func (p *process) check(err error) {
	if err != nil {
		p.w.violate("step of %s: %v", p.node.name, err)
	}
}

// apply gives the host a version of the catalog.
func (p *process) apply(snap brokerapi.Snapshot) {
	p.node.previous, p.node.saved = p.node.saved, snap
	p.check(p.host.Apply(context.Background(), snap))
	p.sync()
}

// sync schedules whatever the host has started: jobs, shards, replicas and retries.
func (p *process) sync() {
	if p.dead {
		return
	}
	for _, s := range p.host.Shards() {
		if p.loopOf(s) == nil {
			p.addLoop(&loop{shard: s}, s.Ref).ledger.opened(s)
		}
	}
	for _, r := range p.host.Replicas() {
		if !slices.ContainsFunc(p.loops, func(l *loop) bool { return l.replica == r }) {
			p.addLoop(&loop{replica: r}, r.Ref)
		}
	}
	if d := p.host.UntilAgain(); d < time.Hour && !p.retrying {
		p.retrying = true
		p.after(d, "retry", func() {
			p.retrying = false
			p.check(p.host.Again(context.Background()))
			p.sync()
		})
	}
	p.pollJobs()
	p.scheduleWriteBack()
	if p.stopping && len(p.loops) == 0 && p.closeDir() {
		p.w.logf("%s stopped", p.node.name)
		p.exit(p.w.downtime())
	}
}

// pollJobs is [process.poll] after a call that may have started background work.
func (p *process) pollJobs() {
	if p.host.Jobs() > 0 && !p.working {
		p.scheduleJobs()
	}
	p.poll()
}

// poll schedules the loops that have work, and sends a heartbeat if the host asks for one.
func (p *process) poll() {
	for _, l := range p.loops {
		if !l.running && l.driven().Busy() {
			l.schedule()
		}
	}
	select {
	case <-p.host.Host().HeartbeatChanged():
		p.sendHeartbeat()
	default:
	}
}

// scheduleJobs schedules the host's background work. In a cluster this includes the leaders'
// flushes, which hold a lock that turns take too. There the time of a flush passes first, and the
// jobs then run atomically between turns.
func (p *process) scheduleJobs() {
	p.working = true
	work := func() {
		p.w.undoClockStep()
		p.check(p.host.Work(context.Background()))
	}
	done := func() {
		p.working, p.jobDue = false, false
		p.unblock()
		p.sync()
	}
	if p.cluster == nil {
		p.after(p.w.between(0, 200*time.Microsecond), "job", func() {
			p.w.spawn(func() {
				p.job = p.w.tasks.current
				work()
				p.job = nil
				done()
			})
		})
		return
	}
	jobs := p.host.Jobs()
	p.when(p.gate.duration(faultfs.Sync)+p.node.disk.stall.delay(faultfs.Sync), "job", func() bool {
		if p.node.disk.stall.hangs(faultfs.Sync) {
			return false
		}
		p.jobDue = true
		return !slices.ContainsFunc(p.loops, func(l *loop) bool { return l.running })
	}, func() {
		for range jobs {
			p.atomically(work)
		}
		p.atomically(p.exitIfRolledBack)
		done()
	})
}

// exitIfRolledBack ends a broker whose peer has proved that its directory was rolled back.
func (p *process) exitIfRolledBack() {
	if err := p.host.Disown(); err != nil && !p.dead {
		if p.w.logf("%s exits: %v", p.node.name, err); !p.node.damaged {
			p.w.violate("%s was not rolled back: %v", p.node.name, err)
		}
		p.w.replication["rollbacks that peers noticed"]++
		p.kill(p.w.downtime())
	}
}

func (p *process) loopOf(s *host.Shard) *loop {
	for _, l := range p.loops {
		if l.shard == s || (l.replica != nil && l.replica.Ref == s.Ref) {
			return l
		}
	}
	return nil
}

// whenIdle runs f between two turns of a shard.
func (p *process) whenIdle(s *host.Shard, f func()) {
	if l := p.loopOf(s); l != nil && l.running {
		l.after = append(l.after, f)
		return
	}
	f()
}

// wake schedules a turn of a shard that was given a request.
func (p *process) wake(s *host.Shard) {
	if l := p.loopOf(s); l != nil {
		l.schedule()
	}
}

// led returns the shard of a log if this broker may serve it, as the broker's ingress does.
func (p *process) led(id batch.LogID) (*host.Shard, *code.Error) {
	r := p.table.Load().Resolve(router.LogID(id), 0)
	if r.Reason == router.Quarantined {
		p.w.violate("R6 a shard was closed as damaged: %s", r.Fault)
		return nil, code.New(code.Quarantined, "%s", r.Fault)
	}
	s, ok := r.Shard.(*host.Shard)
	if !ok || r.Outcome != router.Local {
		return nil, code.New(code.Opening, "the shard is not open here").Retry(20 * time.Millisecond)
	}
	if err := s.CheckLease(); err != nil {
		return nil, err
	}
	if l := p.loopOf(s); l != nil && l.replica != nil {
		l.serves(s)
	}
	return s, nil
}

// stop begins an orderly shutdown.
func (p *process) stop() {
	p.stopping = true
	p.host.Stop()
	p.sync()
}
