// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/shard"
	"margay.dev/cluster/internal/history"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// plan is the configuration drawn from a seed: nodes, logs, clients, limits and faults.
type plan struct {
	copies    []int // the sizes that a replica set may be given, ascending
	copyRate  int64
	length    time.Duration
	logs      []logPlan
	faults    []fault
	latency   time.Duration
	flush     time.Duration // longest duration of a normal flush
	aimed     bool          // fail the writes of selected requests; see failNextWrite
	driven    bool          // a [queueDriver] is the only client, and injects the faults
	processes bool          // the logs are those of a [processing]
	grows     bool          // the logs are the shards of a [growth]

	limits     shard.Limits
	groupBytes int64
	noteBytes  int64 // log bytes between two state notes; zero for the default, which no run reaches

	nodes     int
	window    int  // bytes in flight to one follower; zero for the default
	congested bool // the queues between brokers are sometimes full
	chased    bool // new leaders often fail while they take over

	outlasting bool  // an outage of the control plane outlasts the other faults
	stall      stall // see drawStall
	tiering    tieringPlan
	sharing    sharingPlan
}

func (p *plan) replicated() bool { return p.nodes > 1 }

// logPlan is one log and its clients.
type logPlan struct {
	control.Log
	shard history.Shard // the history's name for its only shard

	publishers, named, anonymous, conditional, dedup int
	subscribers, cursors, lasts                      int
	cachers                                          int // if positive, the log is a cache and has no other clients
	pushers                                          int // if positive, the log is a queue
	groups                                           []groupPlan
	calls                                            bool // its pushers make calls, and its consumers reply
	trims                                            bool
	changes                                          bool // its settings change during the run
	grouped                                          bool // a cache that has groups, whose consumers are cacheWorkers
	visited                                          bool // by short-lived clients that look it up by name
	compacted                                        bool // on request
	lagOnly                                          bool // only its longest lag causes compactions

	// The catalog applies these from tieringPlan.at on.
	tiered        bool
	localMaxBytes int64
	localMaxAge   time.Duration
}

// fault is a scheduled fault.
type fault struct {
	at   time.Duration
	kind string
}

// Kinds of faults.
const (
	kill       = "kill"
	powerCut   = "power cut"
	killAt     = "kill at a call" // during a call of the file system
	powerCutAt = "power cut at a call"
	stop       = "orderly stop"
	pause      = "pause"
	clockStep  = "clock step"
	breakConns = "connections broken"
	oneWay     = "one-way cut"
	catalogOut = "catalog away"
	writeFails = "write fails"
	shortWrite = "short write"
	flushFails = "flush fails"
	namesFail  = "directory flush fails"
	createFail = "create fails"
	removeFail = "remove fails"
	readFails  = "read fails"
	diskFull   = "disk full"
	slowDisk   = "slow disk"
	retryStorm = "slow flushes, broken connections, then a flush that fails"
	shortDeath = "short write, and the end soon after"
)

// faultKinds lists the faults of a single node. Repeated kinds are drawn more often.
var faultKinds = []string{
	kill, killAt, powerCut, powerCut, powerCutAt, powerCutAt, powerCutAt, stop, pause, clockStep, breakConns, breakConns, oneWay,
	catalogOut, writeFails, shortWrite, flushFails, flushFails, namesFail, createFail, removeFail, readFails, diskFull, slowDisk, retryStorm, retryStorm,
	shortDeath,
}

func draw(rng *rand.Rand, o Options) plan {
	p := plan{
		nodes:   1,
		length:  time.Duration(1+rng.IntN(3)) * time.Second,
		latency: time.Duration(20+rng.IntN(2000)) * time.Microsecond,
		flush:   time.Duration(50+rng.IntN(5000)) * time.Microsecond,
	}
	if rng.IntN(4) == 0 {
		p.flush = time.Duration(5+rng.IntN(60)) * time.Millisecond
	}
	p.aimed = rng.IntN(3) == 0
	if rng.IntN(3) == 0 {
		p.drawLimits(rng)
	}
	if o.Cluster {
		p.drawCluster(rng)
		p.drawControlPlane(rng)
		return p
	}
	for i := range 1 + rng.IntN(2) {
		p.logs = append(p.logs, drawLog(rng, i))
	}
	if rng.IntN(2) == 0 {
		p.logs = append(p.logs, drawCache(rng, len(p.logs)))
	}
	if rng.IntN(2) == 0 {
		p.logs = append(p.logs, drawQueue(rng, len(p.logs)))
	}
	for range rng.IntN(7) {
		p.faults = append(p.faults, fault{
			at: time.Duration(rng.Int64N(int64(p.length))), kind: faultKinds[rng.IntN(len(faultKinds))],
		})
	}
	return p
}

// drawLimits makes some limits small enough for a run to reach them.
func (p *plan) drawLimits(rng *rand.Rand) {
	tiny := func(least, most int) int { return oneOf(rng, 0, least+rng.IntN(most-least+1)) }
	p.limits = shard.Limits{
		Producers: tiny(2, 4), LastRecords: tiny(1, 1), DedupIDs: tiny(2, 20), Keys: tiny(4, 12),
		Groups: group.Limits{Ranges: tiny(2, 4), Parked: tiny(1, 4), LookAhead: tiny(1, 8)},
	}
	p.groupBytes = int64(tiny(1, 4096))
}

func (p *plan) drawCluster(rng *rand.Rand) {
	p.nodes, p.length = oneOf(rng, 3, 3, 3, 4, 4, 5), time.Duration(3+rng.IntN(5))*time.Second
	if p.copies = []int{3}; p.nodes == 5 {
		p.copies = oneOf(rng, []int{5}, []int{3, 5})
	} else if rng.IntN(4) == 0 {
		p.copies = []int{1, 3}
	}
	p.copyRate = oneOf[int64](rng, 0, 128<<10)
	p.window = oneOf(rng, 0, 0, 1, 512, 4<<10)
	p.congested, p.chased = rng.IntN(5) == 0, rng.IntN(3) == 0
	for i := range oneOf(rng, 1, 1, 1, 2) {
		l := oneOf(rng, drawLog, drawCache, drawQueue)(rng, i)
		l.Replicas, l.Storage, l.MinAck = oneOf(rng, p.copies...), control.StorageDisk, control.AckQuorum
		l.groups, l.pushers = l.groups[:min(len(l.groups), 2)], min(l.pushers, 2)
		if l.cachers+l.pushers > 0 { // their checks allow no loss
			l.Fsync, l.FsyncInterval = control.FsyncAlways, 0
		} else if rng.IntN(4) == 0 {
			l.Ack, l.MinAck = control.AckLeader, control.AckLeader
		}
		p.logs = append(p.logs, l)
	}
	for range rng.IntN(4) {
		p.faults = append(p.faults, fault{time.Duration(rng.Int64N(int64(p.length))), move})
	}
	var at time.Duration
	for i := range 1 + rng.IntN(7) {
		if i > 0 && rng.IntN(3) == 0 { // overlap the previous fault
			at += time.Duration(rng.Int64N(int64(300 * time.Millisecond)))
		} else {
			at = time.Duration(rng.Int64N(int64(p.length)))
		}
		p.faults = append(p.faults, fault{at, oneOf(rng, oneOf(rng, faultKinds, clusterFaultKinds)...)})
	}
	if kind := oneOf(rng, misleadingKinds...); rng.IntN(2) == 0 {
		p.mislead(rng, kind)
	}
}

// never is later than the end of any run.
const never = 1000 * time.Hour

// drawControlPlane adds the faults of the control plane that elections among replicas must survive.
func (p *plan) drawControlPlane(rng *rand.Rand) {
	anytime := func() time.Duration { return time.Duration(rng.Int64N(int64(p.length))) }
	_, _, _ = anytime(), anytime(), rng.IntN(8) // tests and mutations name seeds, whose plans depend on these draws
	if p.outlasting = rng.IntN(2) == 0; p.outlasting && rng.IntN(2) == 0 {
		p.faults = append(p.faults, fault{anytime(), longOutage})
	}
	for range oneOf(rng, 0, 0, 1, 2) {
		p.faults = append(p.faults, fault{anytime(), restore})
	}
}

// mislead adds a fault of one of the misleadingKinds, and settings under which it can do harm.
func (p *plan) mislead(rng *rand.Rand, kind string) {
	count := 1 + rng.IntN(2)
	switch kind {
	case recreate:
		count = 1
		p.logs = append(p.logs, drawRecreated(rng, len(p.logs), p.copies))
	case wrongClock:
		// If all clocks stepped too, no majority would agree with true time.
		p.faults = slices.DeleteFunc(p.faults, func(f fault) bool { return f.kind == clockStep })
		for i := range p.logs {
			if l := &p.logs[i]; l.Keep == control.KeepAll && l.pushers == 0 && rng.IntN(4) > 0 {
				l.MaxAge, l.MaxBytes, l.OnFull = longest/time.Duration(1+rng.IntN(3)), 0, control.OnFullRefuse
				l.Fsync, l.FsyncInterval, l.Ack, l.MinAck = control.FsyncAlways, 0, control.AckQuorum, control.AckQuorum
			}
		}
	default:
		p.keepMajority()
	}
	for range count {
		p.faults = append(p.faults, fault{p.length/4 + time.Duration(rng.Int64N(int64(p.length/2))), kind})
	}
}

// keepMajority gives every log at least three copies.
func (p *plan) keepMajority() {
	if p.copies[0] == 1 {
		p.copies = p.copies[1:]
		for i := range p.logs {
			p.logs[i].Replicas = p.copies[0]
		}
	}
}

// has reports whether a fault of this kind is scheduled.
func (p *plan) has(kind string) bool {
	return slices.ContainsFunc(p.faults, func(f fault) bool { return f.kind == kind })
}

func oneOf[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

func drawLog(rng *rand.Rand, i int) logPlan {
	l := logPlan{
		ID: batch.LogID{byte(i + 1)}, Name: fmt.Sprintf("log%d", i), Shards: 1,
		Fsync:        oneOf(rng, control.FsyncAlways, control.FsyncAlways, control.FsyncAlways, control.FsyncInterval, control.FsyncNever),
		Storage:      oneOf(rng, control.StorageDisk, control.StorageDisk, control.StorageDisk, control.StorageDisk, control.StorageDisk, control.StorageMemory),
		MinAck:       oneOf(rng, control.AckNone, control.AckQuorum, control.AckQuorum),
		OnFull:       oneOf(rng, control.OnFullRefuse, control.OnFullDropOldest),
		SegmentBytes: oneOf[int64](rng, 4<<10, 4<<10, 8<<10, 1<<20),
		DedupWindow:  time.Hour,
	}
	l.SetDefaults()
	if l.Fsync == control.FsyncInterval {
		l.FsyncInterval = time.Duration(1+rng.IntN(300)) * time.Millisecond
	}
	l.shard = history.Shard{Log: l.Name}
	l.publishers, l.named, l.anonymous = rng.IntN(3), rng.IntN(2), rng.IntN(2)
	if l.publishers+l.named == 0 {
		l.publishers = 1
	}
	l.dedup, l.conditional = rng.IntN(2), rng.IntN(4)
	l.subscribers, l.cursors, l.lasts = 1+rng.IntN(4), rng.IntN(3), rng.IntN(3)
	if rng.IntN(3) == 0 {
		l.MaxBytes = oneOf[int64](rng, 16<<10, 32<<10, 64<<10)
	}
	if rng.IntN(4) == 0 {
		l.MaxAge = time.Duration(300+rng.IntN(1500)) * time.Millisecond
	}
	l.trims, l.changes = rng.IntN(4) == 0, rng.IntN(4) == 0
	if rng.IntN(5) == 0 {
		l.keepNewest()
	}
	return l
}

// keepNewest makes the log keep the newest record of each key.
func (l *logPlan) keepNewest() {
	l.Keep, l.Storage, l.OnFull, l.MaxBytes, l.MaxAge = control.KeepNewest, control.StorageDisk, control.OnFullRefuse, 0, 0
	l.SetDefaults()
}

// drawCache draws a log whose clients read and write by key.
func drawCache(rng *rand.Rand, i int) logPlan {
	l := logPlan{
		ID: batch.LogID{byte(i + 1)}, Name: fmt.Sprintf("cache%d", i), Shards: 1, Preset: control.PresetCache,
		MinAck: oneOf(rng, control.AckNone, control.AckQuorum), SegmentBytes: oneOf[int64](rng, 4<<10, 4<<10, 8<<10),
		DedupWindow: time.Hour,
	}
	l.SetDefaults()
	l.shard = history.Shard{Log: l.Name}
	l.cachers, l.changes = 2+rng.IntN(4), rng.IntN(4) == 0
	return l
}

// untouched reports whether only a trim may delete records.
func (l *logPlan) untouched() bool {
	return l.MaxBytes == 0 && l.MaxAge == 0 && l.OnFull == control.OnFullRefuse && l.Storage == control.StorageDisk &&
		l.Keep == control.KeepAll
}

// durable reports whether acknowledged records survive a power cut and a failover.
func (l *logPlan) durable() bool {
	return l.Storage == control.StorageDisk && l.Fsync == control.FsyncAlways && l.Ack != control.AckLeader
}

func (p *plan) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, latency %s, flush %s;", p.length, p.latency, p.flush)
	fmt.Fprintf(&b, " %d nodes, window %d, limits %+v, group memory %d;", p.nodes, p.window, p.limits, p.groupBytes)
	if p.noteBytes != 0 {
		fmt.Fprintf(&b, " notes every %d bytes;", p.noteBytes)
	}
	for i := range p.logs {
		l := &p.logs[i]
		fmt.Fprintf(&b, " %s: %s fsync %s %s min-ack %s segments %d max-bytes %d max-age %s on-full %s keep %s;", l.Name, l.Storage, l.Fsync,
			l.FsyncInterval, l.MinAck, l.SegmentBytes, l.MaxBytes, l.MaxAge, l.OnFull, l.Keep)
		if l.grouped {
			b.WriteString(" with groups;")
		}
		if l.calls {
			b.WriteString(" with calls;")
		}
		if l.tiered {
			fmt.Fprintf(&b, " tiered from %s, local-max-bytes %d local-max-age %s;", p.tiering.at, l.localMaxBytes, l.localMaxAge)
		}
	}
	for _, f := range p.faults {
		fmt.Fprintf(&b, " %s at %s;", f.kind, f.at)
	}
	return b.String()
}
