// SPDX-License-Identifier: Apache-2.0

// Package outbox keeps the audit entries of a node's destructive commands until the control plane has
// stored them. It never refuses a command.
//
// An entry takes these steps:
//
//  1. [Outbox.Begin] creates it with the result outcome_unknown, and waits until the writer has flushed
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
package outbox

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

// Config configures an [Outbox]. All fields but Registerer are required.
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

// Outbox is safe for concurrent use.
type Outbox struct {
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
	overflow  *entry // counts the commands that found the outbox full; nil if there are none
	lost      int    // commands without an entry since the start

	failingSince time.Time // when sends began to fail; zero if the latest succeeded
	writeStarted time.Time // when the write in flight began; zero if there is none
	writeErr     error     // why the latest write failed
}

// Open reads the entries that an earlier process has left. It cannot fail: a broker must start even if its
// outbox is unusable. The caller must call [Outbox.Run] and then [Outbox.Close].
func Open(cfg Config) *Outbox {
	cfg.halfSize = cmp.Or(cfg.halfSize, defaultHalfSize)
	o := &Outbox{
		cfg: cfg, file: newFile(cfg.FS, cfg.Dir, cfg.halfSize),
		series: recent[seriesKey, series]{}, tallies: recent[tallyKey, tally]{},
		wakeWriter: make(chan struct{}, 1), wakeSender: make(chan struct{}, 1),
	}
	stored, err := o.file.open()
	o.adopt(stored)
	o.noteWrite(err)
	if cfg.Registerer != nil {
		o.register(cfg.Registerer)
	}
	return o
}

// adopt adds the entries of an earlier process.
func (o *Outbox) adopt(stored []control.AuditEntry) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range stored {
		e := &entry{stored: s, state: sealed}
		o.waiting = append(o.waiting, e)
		o.resize(e, lineSize(s))
	}
	wait.Signal(o.wakeSender)
}

// Run writes and forwards entries until ctx ends, which must be after the last command. It then seals the
// open entries, and tries once more to forward them.
func (o *Outbox) Run(ctx context.Context) {
	writing, stopWriter := context.WithCancel(context.WithoutCancel(ctx))
	var writer sync.WaitGroup
	writer.Go(func() { o.runWriter(writing) })
	reachable := o.runSender(ctx)
	o.sealAll()
	if reachable { // otherwise the attempt would only delay the shutdown
		o.sendLast(ctx)
	}
	stopWriter()
	writer.Wait()
}

// Close releases the file. It is idempotent.
func (o *Outbox) Close() { o.file.close() }

// Begin is an [audit.Recorder].
func (o *Outbox) Begin(c audit.Command) audit.Finish {
	c = bounded(c)
	e, patience := o.admit(c)
	if e == nil {
		o.logCommand("running a command that the audit outbox cannot take", c)
		return func(error) {}
	}
	if !e.awaitFlush(patience) {
		o.logCommand("running a command whose audit entry is not on disk", c)
	}
	return func(err error) { o.finish(e, err) }
}

// bounded cuts the fields whose length a client chooses.
func bounded(c audit.Command) audit.Command {
	c.Actor = fmt.Sprintf("%.400s", c.Actor)
	c.Subject = fmt.Sprintf("%.400s", c.Subject)
	c.Path = fmt.Sprintf("%.400s", c.Path)
	c.Detail = audit.CleanDetail(c.Detail)
	return c
}

func (o *Outbox) logCommand(message string, c audit.Command) {
	o.cfg.Logger.Warn(message, "actor", c.Actor, "address", c.Address, "action", c.Action, "resource", c.Path, "shard", c.Shard, "detail", c.Detail)
}

// admit adds a command to its entry, and returns how long to wait for that entry's flush. The entry is nil
// if the outbox is full or has stopped.
func (o *Outbox) admit(c audit.Command) (_ *entry, patience time.Duration) {
	o.mu.Lock()
	defer o.unlock()
	if o.stopped {
		return nil, 0
	}
	now := time.Now()
	s := o.series.of(seriesKeyOf(c), now)
	if !s.continues(c, now) {
		if last := s.entry; last != nil && last.state == open && last.running == 0 {
			o.conclude(last) // nothing can join it any more, and a rapid series must not fill the outbox
		}
		s.begin(c)
		s.entry = o.entryFor(s, c)
	}
	s.add(c, now)
	e := s.entry
	if e == nil {
		return nil, 0
	}
	e.running++
	e.stored.Detail = e.parts.detail()
	o.noteChange(e)
	if o.writeStarted.IsZero() {
		return e, maxFlushWait
	}
	return e, maxFlushWait - now.Sub(o.writeStarted) // a disk that hangs must not delay each command again
}

// entryFor returns the entry for the command that has just begun in a series, or nil if there is no space.
func (o *Outbox) entryFor(s *series, c audit.Command) *entry {
	e := o.newEntry(control.AuditEntry{
		Actor: c.Actor, Subject: c.Subject, Address: c.Address, RequestID: c.RequestID,
		Action: c.Action, Resource: c.Path, Tenant: c.Tenant, Result: resultUnknown,
	})
	e.series, e.seriesKey, e.parts = s, seriesKeyOf(c), s.parts
	if s.summary.isCounting() && !s.summary.awaitsFlush() && s.summary.durable {
		e.written, e.durable = nil, true // the summary names this command's caller, action and resource
	}
	if o.held+e.maxSize() > o.maxHeld() {
		o.concludeFutile()
	}
	if o.held+e.maxSize() > o.maxHeld() {
		o.countOverflow()
		return nil
	}
	o.add(e)
	return e
}

// maxHeld bounds the lines of the entries that wait. It leaves a quarter of a half for appends.
func (o *Outbox) maxHeld() int { return o.cfg.halfSize * 3 / 4 }

func (o *Outbox) newEntry(stored control.AuditEntry) *entry {
	stored.Time, stored.Node, stored.Key = o.cfg.Wall().UTC().Truncate(time.Microsecond), o.cfg.Node, rand.Text()
	return &entry{stored: stored, written: make(chan struct{})}
}

func (o *Outbox) add(e *entry) {
	o.waiting = append(o.waiting, e)
	o.resize(e, e.maxSize())
}

func (o *Outbox) resize(e *entry, size int) {
	o.held += size - e.size
	e.size = size
}

// countOverflow may exceed maxHeld by one entry, which stays open until the sender has made space.
func (o *Outbox) countOverflow() {
	o.lost++
	if o.overflow == nil {
		o.overflow = o.newEntry(control.AuditEntry{Action: audit.Overflow, Result: resultOverflow})
		o.add(o.overflow)
	} else {
		o.overflow.stored.Repeats++
	}
	o.noteChange(o.overflow)
}

// noteChange passes an entry's new state to the writer. The caller holds mu.
func (o *Outbox) noteChange(e *entry) {
	if !e.changed {
		e.changed = true
		o.changed = append(o.changed, e)
	}
	wait.Signal(o.wakeWriter)
}

// finish notes the result of one part. It may run in a shard's turn.
func (o *Outbox) finish(e *entry, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	e.running--
	e.results.add(err)
	if e.running > 0 || e.state != open {
		return
	}
	if e.timer == nil {
		e.timer = time.AfterFunc(mergeWindow, func() { o.concludeIfIdle(e) })
	} else {
		e.timer.Reset(mergeWindow)
	}
}

func (o *Outbox) concludeIfIdle(e *entry) {
	o.mu.Lock()
	defer o.unlock()
	due := e.running == 0 && e.state == open // otherwise finish sets the timer again
	if due {
		o.conclude(e)
	}
}

func (o *Outbox) sealAll() {
	o.mu.Lock()
	defer o.unlock()
	o.stopped = true
	for _, e := range slices.Clone(o.waiting) {
		if e.state == open && e.running == 0 && e != o.overflow {
			o.conclude(e)
		}
	}
	for _, e := range o.waiting {
		if e.state == open || e.state == counting {
			o.seal(e)
		}
	}
}

// SetDraining reports whether the broker is being drained. A removed broker can forward nothing, so a
// draining one holds no entry back.
func (o *Outbox) SetDraining(draining bool) {
	o.mu.Lock()
	defer o.unlock()
	if o.draining == draining {
		return
	}
	o.draining = draining
	for _, e := range o.waiting {
		if draining && e.state == counting {
			o.seal(e)
		}
	}
}

// seal makes an entry final. The caller holds mu, and releases it with [Outbox.unlock].
func (o *Outbox) seal(e *entry) {
	e.stopTimer()
	if e.state == counting {
		o.summaries--
	}
	if e == o.overflow {
		o.overflow = nil
	} else {
		o.unlogged = append(o.unlogged, e)
	}
	e.state = sealed
	o.resize(e, lineSize(e.stored))
	o.noteChange(e)
	wait.Signal(o.wakeSender)
}

// unlock releases mu, and then logs the entries that were sealed. A write to the log may block.
func (o *Outbox) unlock() {
	sealedNow := o.unlogged
	o.unlogged = nil
	o.mu.Unlock()
	for _, e := range sealedNow {
		o.logEntry(&e.stored)
	}
}

// logEntry leaves a trace that outlasts the loss of the disk.
func (o *Outbox) logEntry(e *control.AuditEntry) {
	o.cfg.Logger.Info("audit entry", "actor", e.Actor, "address", e.Address, "action", e.Action, "resource", e.Resource,
		"detail", e.Detail, "result", e.Result, "times", 1+e.Repeats, "request", e.RequestID, "key", e.Key)
}

// Warnings returns the outbox's part of the node's status.
func (o *Outbox) Warnings() (warnings []control.StatusWarning) {
	o.mu.Lock()
	defer o.mu.Unlock()
	warn := func(format string, args ...any) {
		reason := "the audit outbox of " + o.cfg.Node + " " + fmt.Sprintf(format, args...)
		warnings = append(warnings, control.StatusWarning{Name: control.WarningAuditOutbox, Reason: reason})
	}
	if o.overflow != nil {
		warn("is full, and %d commands have only a line in that broker's log: restore or upgrade the control plane", 1+o.overflow.stored.Repeats)
	}
	if o.writeErr != nil || !o.writeStarted.IsZero() && time.Since(o.writeStarted) >= maxFlushWait {
		warn("cannot be written, so a crash would lose the entries that wait: %v", cmp.Or(o.writeErr, errSlowDisk))
	}
	return warnings
}

func (o *Outbox) register(r prometheus.Registerer) {
	locked := func(value func() int) func() float64 {
		return func() float64 {
			o.mu.Lock()
			defer o.mu.Unlock()
			return float64(value())
		}
	}
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "margay_audit_outbox_entries",
		Help: "Audit entries that the control plane has yet to store.",
	}, locked(func() int { return len(o.waiting) })))
	r.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "margay_audit_overflow_total",
		Help: "Commands that ran without an audit entry, because the outbox was full.",
	}, locked(func() int { return o.lost })))
}
