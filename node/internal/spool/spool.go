// SPDX-License-Identifier: Apache-2.0

// Package spool keeps the audit entries of a node's destructive commands until the control plane has
// stored them. It never refuses a command.
//
// An entry takes these steps:
//
//  1. [Spool.Begin] creates it with the result outcome_unknown, and waits until the writer has flushed
//     it. Only then does the command run. It need not wait if a flushed summary counts equal commands.
//  2. The command's other shards join the entry. They wait for no further flush, because the file already
//     names the caller and leaves the outcome open.
//  3. Once no part has been running for [mergeWindow], the entry gets its result. It may then be
//     counted in an earlier entry, or be held to count later ones; see repeats.go.
//  4. The entry is sealed, and never changes again. The writer appends that without a flush. A restart
//     seals every entry as it was stored.
//  5. The sender forwards sealed entries, and then the writer notes that they were sent.
//
// A crash can undo step 5, so an entry may be sent again. The control plane recognizes it by its key.
package spool

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/internal/audit"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	// mergeWindow is how long an entry waits for further shards of its command.
	mergeWindow = 250 * time.Millisecond
	// maxFlushWait bounds a command's wait for the disk. It is below the timeouts of clients.
	maxFlushWait = 2 * time.Second
)

// Config configures an [Spool]. All fields but Registerer are required.
type Config struct {
	FS   vfs.FS
	Dir  string // the data directory, which the caller has locked
	Node string
	// Send returns nil once the control plane has committed the entries.
	Send       func(context.Context, []control.AuditEntry) error
	Wall       func() time.Time
	Logger     *slog.Logger
	Registerer prometheus.Registerer

	halfSize int // lets tests fill the file quickly
}

// Spool is safe for concurrent use.
type Spool struct {
	cfg        Config
	file       *file // owned by the writer
	wakeWriter chan struct{}
	wakeSender chan struct{}

	mu        sync.Mutex
	waiting   []*entry // the entries that have not been sent, oldest first
	held      int      // the sum of their sizes
	changed   []*entry // the entries whose latest state the writer has yet to take
	unlogged  []*entry // sealed entries that await their log line
	series    recent[seriesKey, series]
	tallies   recent[tallyKey, tally]
	futile    futileBudget
	summaries int    // entries that are counting
	draining  bool   // the broker may be removed soon, so no entry is held
	stopped   bool   // the writer and the sender are ending
	overflow  *entry // counts the commands that found the spool full; nil if there are none
	lost      int    // commands without an entry since the start

	failingSince time.Time // when sends began to fail; zero if the latest succeeded
	writeStarted time.Time // when the write in flight began; zero if there is none
	writeErr     error     // why the latest write failed
}

// Open reads the entries that an earlier process has left. It cannot fail: a broker must start even if its
// spool is unusable. The caller must call [Spool.Run] and then [Spool.Close].
func Open(cfg Config) *Spool {
	cfg.halfSize = cmp.Or(cfg.halfSize, defaultHalfSize)
	sp := &Spool{
		cfg: cfg, file: newFile(cfg.FS, cfg.Dir, cfg.halfSize),
		series: recent[seriesKey, series]{}, tallies: recent[tallyKey, tally]{},
		wakeWriter: make(chan struct{}, 1), wakeSender: make(chan struct{}, 1),
	}
	stored, err := sp.file.open()
	sp.adopt(stored)
	sp.noteWrite(err)
	if cfg.Registerer != nil {
		sp.register(cfg.Registerer)
	}
	return sp
}

// adopt adds the entries of an earlier process.
func (sp *Spool) adopt(stored []control.AuditEntry) {
	sp.mu.Lock()
	defer sp.mu.Unlock()
	for _, s := range stored {
		e := &entry{stored: s, state: sealed}
		sp.waiting = append(sp.waiting, e)
		sp.resize(e, lineSize(s))
	}
	wait.Signal(sp.wakeSender)
}

// Run writes and forwards entries until ctx ends, which must be after the last command. It then seals the
// open entries, and tries once more to forward them.
func (sp *Spool) Run(ctx context.Context) {
	writing, stopWriter := context.WithCancel(context.WithoutCancel(ctx))
	var writer sync.WaitGroup
	writer.Go(func() { sp.runWriter(writing) })
	reachable := sp.runSender(ctx)
	sp.sealAll()
	if reachable { // otherwise the attempt would only delay the shutdown
		sp.sendLast(ctx)
	}
	stopWriter()
	writer.Wait()
}

// Close releases the file. It is idempotent.
func (sp *Spool) Close() { sp.file.close() }

// Begin is an [audit.Recorder].
func (sp *Spool) Begin(c audit.Command) audit.Finish {
	c = bounded(c)
	e, patience := sp.admit(c)
	if e == nil {
		sp.logCommand("running a command that the audit spool cannot take", c)
		return func(error) {}
	}
	if !e.awaitFlush(patience) {
		sp.logCommand("running a command whose audit entry is not on disk", c)
	}
	return func(err error) { sp.finish(e, err) }
}

// bounded cuts the fields whose length a client chooses.
func bounded(c audit.Command) audit.Command {
	c.Actor = fmt.Sprintf("%.400s", c.Actor)
	c.Subject = fmt.Sprintf("%.400s", c.Subject)
	c.Path = fmt.Sprintf("%.400s", c.Path)
	c.Detail = audit.CleanDetail(c.Detail)
	return c
}

func (sp *Spool) logCommand(message string, c audit.Command) {
	sp.cfg.Logger.Warn(message, "actor", c.Actor, "address", c.Address, "action", c.Action, "resource", c.Path, "shard", c.Shard, "detail", c.Detail)
}

// admit adds a command to its entry, and returns how long to wait for that entry's flush. The entry is nil
// if the spool is full or has stopped.
func (sp *Spool) admit(c audit.Command) (_ *entry, patience time.Duration) {
	sp.mu.Lock()
	defer sp.unlock()
	if sp.stopped {
		return nil, 0
	}
	now := time.Now()
	s := sp.series.of(seriesKeyOf(c), now)
	if !s.continues(c, now) {
		if last := s.entry; last != nil && last.state == open && last.running == 0 {
			sp.conclude(last) // nothing can join it any more, and a rapid series must not fill the spool
		}
		s.begin(c)
		s.entry = sp.entryFor(s, c)
	}
	s.add(c, now)
	e := s.entry
	if e == nil {
		return nil, 0
	}
	e.running++
	e.stored.Detail = e.parts.detail()
	sp.noteChange(e)
	if sp.writeStarted.IsZero() {
		return e, maxFlushWait
	}
	return e, maxFlushWait - now.Sub(sp.writeStarted) // a disk that hangs must not delay each command again
}

// entryFor returns the entry for the command that has just begun in a series, or nil if there is no space.
func (sp *Spool) entryFor(s *series, c audit.Command) *entry {
	e := sp.newEntry(control.AuditEntry{
		Actor: c.Actor, Subject: c.Subject, Address: c.Address, RequestID: c.RequestID,
		Action: c.Action, Resource: c.Path, Tenant: c.Tenant, Result: resultUnknown,
	})
	e.series, e.seriesKey, e.parts = s, seriesKeyOf(c), s.parts
	if s.summary.isCounting() && !s.summary.awaitsFlush() && s.summary.durable {
		e.written, e.durable = nil, true // the summary names this command's caller, action and resource
	}
	if sp.held+e.maxSize() > sp.maxHeld() {
		sp.concludeFutile()
	}
	if sp.held+e.maxSize() > sp.maxHeld() {
		sp.countOverflow()
		return nil
	}
	sp.add(e)
	return e
}

// maxHeld bounds the lines of the entries that wait. It leaves a quarter of a half for appends.
func (sp *Spool) maxHeld() int { return sp.cfg.halfSize * 3 / 4 }

func (sp *Spool) newEntry(stored control.AuditEntry) *entry {
	stored.Time, stored.Node, stored.Key = sp.cfg.Wall().UTC().Truncate(time.Microsecond), sp.cfg.Node, rand.Text()
	return &entry{stored: stored, written: make(chan struct{})}
}

func (sp *Spool) add(e *entry) {
	sp.waiting = append(sp.waiting, e)
	sp.resize(e, e.maxSize())
}

func (sp *Spool) resize(e *entry, size int) {
	sp.held += size - e.size
	e.size = size
}

// countOverflow may exceed maxHeld by one entry, which stays open until the sender has made space.
func (sp *Spool) countOverflow() {
	sp.lost++
	if sp.overflow == nil {
		sp.overflow = sp.newEntry(control.AuditEntry{Action: audit.Overflow, Result: resultOverflow})
		sp.add(sp.overflow)
	} else {
		sp.overflow.stored.Repeats++
	}
	sp.noteChange(sp.overflow)
}

// noteChange passes an entry's new state to the writer. The caller holds mu.
func (sp *Spool) noteChange(e *entry) {
	if !e.changed {
		e.changed = true
		sp.changed = append(sp.changed, e)
	}
	wait.Signal(sp.wakeWriter)
}

// finish notes the result of one part. It may run in a shard's turn.
func (sp *Spool) finish(e *entry, err error) {
	sp.mu.Lock()
	defer sp.mu.Unlock()
	e.running--
	e.results.add(err)
	if e.running > 0 || e.state != open {
		return
	}
	if e.timer == nil {
		e.timer = time.AfterFunc(mergeWindow, func() { sp.concludeIfIdle(e) })
	} else {
		e.timer.Reset(mergeWindow)
	}
}

func (sp *Spool) concludeIfIdle(e *entry) {
	sp.mu.Lock()
	defer sp.unlock()
	due := e.running == 0 && e.state == open // otherwise finish sets the timer again
	if due {
		sp.conclude(e)
	}
}

func (sp *Spool) sealAll() {
	sp.mu.Lock()
	defer sp.unlock()
	sp.stopped = true
	for _, e := range slices.Clone(sp.waiting) {
		if e.state == open && e.running == 0 && e != sp.overflow {
			sp.conclude(e)
		}
	}
	for _, e := range sp.waiting {
		if e.state == open || e.state == counting {
			sp.seal(e)
		}
	}
}

// SetDraining reports whether the broker is being drained. A removed broker can forward nothing, so a
// draining one holds no entry back.
func (sp *Spool) SetDraining(draining bool) {
	sp.mu.Lock()
	defer sp.unlock()
	if sp.draining == draining {
		return
	}
	sp.draining = draining
	for _, e := range sp.waiting {
		if draining && e.state == counting {
			sp.seal(e)
		}
	}
}

// seal makes an entry final. The caller holds mu, and releases it with [Spool.unlock].
func (sp *Spool) seal(e *entry) {
	e.stopTimer()
	if e.state == counting {
		sp.summaries--
	}
	if e == sp.overflow {
		sp.overflow = nil
	} else {
		sp.unlogged = append(sp.unlogged, e)
	}
	e.state = sealed
	sp.resize(e, lineSize(e.stored))
	sp.noteChange(e)
	wait.Signal(sp.wakeSender)
}

// unlock releases mu, and then logs the entries that were sealed. A write to the log may block.
func (sp *Spool) unlock() {
	sealedNow := sp.unlogged
	sp.unlogged = nil
	sp.mu.Unlock()
	for _, e := range sealedNow {
		sp.logEntry(&e.stored)
	}
}

// logEntry leaves a trace that outlasts the loss of the disk.
func (sp *Spool) logEntry(e *control.AuditEntry) {
	sp.cfg.Logger.Info("audit entry", "actor", e.Actor, "address", e.Address, "action", e.Action, "resource", e.Resource,
		"detail", e.Detail, "result", e.Result, "times", 1+e.Repeats, "request", e.RequestID, "key", e.Key)
}

// Warnings returns the spool's part of the node's status.
func (sp *Spool) Warnings() (warnings []control.StatusWarning) {
	sp.mu.Lock()
	defer sp.mu.Unlock()
	warn := func(format string, args ...any) {
		reason := "the audit spool of " + sp.cfg.Node + " " + fmt.Sprintf(format, args...)
		warnings = append(warnings, control.StatusWarning{Name: control.WarningAuditOutbox, Reason: reason})
	}
	if sp.overflow != nil {
		warn("is full, and %d commands have only a line in that broker's log: restore or upgrade the control plane", 1+sp.overflow.stored.Repeats)
	}
	if sp.writeErr != nil || (!sp.writeStarted.IsZero() && time.Since(sp.writeStarted) >= maxFlushWait) {
		warn("cannot be written, so a crash would lose the entries that wait: %v", cmp.Or(sp.writeErr, errSlowDisk))
	}
	return warnings
}

func (sp *Spool) register(r prometheus.Registerer) {
	locked := func(value func() int) func() float64 {
		return func() float64 {
			sp.mu.Lock()
			defer sp.mu.Unlock()
			return float64(value())
		}
	}
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "margay_audit_outbox_entries",
		Help: "Audit entries that the control plane has yet to store.",
	}, locked(func() int { return len(sp.waiting) })))
	r.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "margay_audit_overflow_total",
		Help: "Commands that ran without an audit entry, because the spool was full.",
	}, locked(func() int { return sp.lost })))
}
