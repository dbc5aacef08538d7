// SPDX-License-Identifier: Apache-2.0

// Package repair finds and mends damage in one replica's log, with the batches of other copies.
//
// A [Repairer] replaces damaged sealed segments, supplies its own to peers, and rereads the log to
// look for more damage. The functions in gaps.go concern another kind of repair: an operator's, which
// deletes what no copy can supply and leaves a gap in the log.
package repair

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const (
	fetchTimeout = 2 * time.Second  // period of silence, before the next peer is asked
	patience     = 15 * time.Second // without progress, before the copy may be replaced as a whole
	retryPause   = time.Second      // after a failure, or while no peer can be asked
	// A segment that is damaged again after maxRepeats repairs, each within repeatWindow of the one
	// before, counts as beyond repair.
	maxRepeats   = 3
	repeatWindow = time.Minute
)

// Log is the replica's log, which may close and reopen between calls.
type Log interface {
	// Opened returns the log, or nil while it is closed.
	Opened() storage.Log
	// Flawed reports whether damage is known in the open log.
	Flawed() bool
	// ReadFailed records the damage or the disk fault that a read returned.
	ReadFailed(error)
	// Repaired reports that a file is intact again. If the log is closed, it should open now.
	Repaired(file string)
}

// Peers reaches the other brokers.
type Peers interface {
	// Connected reports whether this broker has a session to node.
	Connected(node string) bool
	// Send sends a message on this broker's own session, whose data lane does not delay leases. The
	// message may be lost.
	Send(node string, m *replica.Message)
	// Supplying reports whether node's reply to a fetch is arriving.
	Supplying(node string, shard control.ShardRef) bool
	// Pace counts bytes against the broker's copy rate, and returns when more may be copied.
	Pace(bytes int) time.Duration
}

// Space is the free space of the data disk.
type Space interface {
	// Exhausted reports whether a replacement must not grow.
	Exhausted() bool
	// Wrote counts bytes that were added to a replacement.
	Wrote(bytes int64)
}

// Config configures a [Repairer]. All fields are required.
type Config struct {
	Shard      control.ShardRef
	Node       string          // the name of this broker
	Options    storage.Options // options of the log
	Memory     bool            // the log has no files
	PieceBytes int             // size of one message of batches
	Log        Log
	Peers      Peers
	Space      Space
	Boot       func() time.Duration // the lease clock, on which all times in this package are
	Installed  func()               // called for each replaced segment
}

// Repairer replaces a replica's damaged sealed segment with the batches of other copies:
//
//  1. A read, the scrub or the opening of the log finds the damage. The replica reports it as being
//     repaired, so the control plane keeps the copy.
//  2. The replica fetches the segment piece by piece. If a peer cannot supply a piece, it asks the
//     next. If the peers are damaged at that batch, it uses its own.
//  3. It installs the new file, and then checks the rest of its log.
//
// If no copy supplies a piece, the repair is stalled. The control plane may then replace the whole
// copy. Until it does, the replica keeps trying. The replica's turns own the Repairer.
type Repairer struct {
	cfg   Config
	check check

	file     string               // the damaged file, or "" if there is nothing to repair
	job      *storage.Replacement // the new file; nil between attempts
	stalled  bool
	due      time.Duration // when the next step runs
	progress time.Duration // when the last piece arrived

	peer    string                    // the last one asked
	pending bool                      // peer has yet to reply
	refused map[string]replica.Reason // why peers cannot supply the wanted piece

	last    string        // the file that was repaired last
	lastAt  time.Duration // when that was
	repeats int           // how often in a row
}

// New returns a Repairer with nothing to do.
func New(cfg Config) *Repairer { return &Repairer{cfg: cfg} }

// Stalled reports whether the repair makes no progress, so that the copy may be replaced.
func (r *Repairer) Stalled() bool { return r.stalled }

// Awaited reports whether a log that cannot be opened should stay in its replica set. If the repair
// stalls, the control plane excludes the copy once the others can do without it. It cannot do that in
// a set of two.
func (r *Repairer) Awaited(set *brokerapi.Replication) bool {
	return r.job != nil && (!r.stalled || len(set.Members) > 2)
}

// Pause returns how long the repair and the check can wait for the next call.
func (r *Repairer) Pause() time.Duration {
	d := time.Hour
	if r.file != "" {
		d = r.due - r.cfg.Boot()
	}
	if r.checkReady() {
		d = min(d, r.check.due-r.cfg.Boot())
	}
	return d
}

// Close discards an unfinished replacement.
func (r *Repairer) Close() {
	if r.job != nil {
		r.job.Close()
	}
	r.job = nil
	r.pending = false
	r.refused = nil
}

// Advance starts, continues or abandons a repair. damaged is the result of [SegmentOf], or "" if
// nothing is to be repaired.
func (r *Repairer) Advance(damaged string, set *brokerapi.Replication) {
	if damaged == "" && r.file == "" {
		return
	}
	now := r.cfg.Boot()
	switch {
	case damaged == "": // the segment was deleted, or the copy is lost
		r.Close()
		r.file = ""
		r.stalled = false
		r.due = 0
		return
	case damaged != r.file && (r.job == nil || r.stalled):
		// Readers may report several segments in turn, so a repair that progresses is finished first.
		r.Close()
		r.file = damaged
	}
	if now < r.due {
		return
	}
	var err error
	if r.job == nil {
		base, _, _ := segment.ParseName(path.Base(r.file))
		err = r.start(now, base)
	}
	if err == nil {
		err = r.fetch(now, set)
	}
	if err != nil {
		r.fail(now, err)
	}
}

func (r *Repairer) start(now time.Duration, base uint64) (err error) {
	log := r.cfg.Log.Opened()
	switch {
	case r.file == r.last && r.repeats >= maxRepeats && now < r.lastAt+repeatWindow:
		return errors.New("the damage returns after each repair")
	case log != nil && base < log.State().StartSequence:
		return errors.New("the segment lies before the start of the open log")
	}
	r.job, err = storage.NewReplacement(r.cfg.Options, base)
	r.progress = now
	r.refused = map[string]replica.Reason{}
	return err
}

// fail discards the replacement, and schedules another attempt.
func (r *Repairer) fail(now time.Duration, err error) {
	r.due = now + retryPause
	if r.job != nil {
		r.due = now + patience // the next attempt fetches the segment again
	}
	r.Close()
	r.stall(err)
}

func (r *Repairer) stall(why error) {
	if !r.stalled {
		r.stalled = true
		r.cfg.Options.Logger.Warn("cannot repair a damaged segment from other replicas", "shard", r.cfg.Shard.Shard, "file", r.file, "error", why)
	}
}

// fetch asks a peer for the next piece.
func (r *Repairer) fetch(now time.Duration, set *brokerapi.Replication) error {
	if r.pending && r.cfg.Peers.Supplying(r.peer, r.cfg.Shard) { // asking again would only load a slow link
		r.progress = now
		r.due = now + fetchTimeout
		return nil
	}
	sources, connected, absent := r.sources(set)
	if connected == 0 && absent > 0 {
		r.progress = now // the copy could not be rebuilt either
	} else if now >= r.progress+patience {
		r.stall(fmt.Errorf("no replica has supplied the next batch for %s", patience))
	}
	want := r.job.Wanted()
	if len(sources) == 0 {
		// Peers come first, because only they are checked against the anchor: the local file could be
		// an outdated one.
		if r.peerIsDamaged() {
			if own, err := storage.ReadPiece(r.cfg.Options, want, 1); err == nil {
				return r.addPiece(now, own)
			}
		}
		if absent == 0 { // otherwise a holder may yet return with the piece
			r.stall(fmt.Errorf("no replica can supply batch %d", want.Sequence))
		}
		clear(r.refused) // a peer may have repaired its own copy by the next attempt
		r.due = now + retryPause
		return nil
	}
	// Stay with a peer that supplies, and pass over one that did not reply in time.
	i := slices.Index(sources, r.peer)
	if r.pending || i < 0 {
		i = (i + 1) % len(sources)
	}
	r.peer = sources[i]
	r.pending = true
	r.due = now + fetchTimeout
	r.cfg.Peers.Send(r.peer, fetchOf(r.cfg.Shard, want))
	return nil
}

// sources returns the peers that may have the wanted piece, and counts the connected and the absent
// holders of a copy.
func (r *Repairer) sources(set *brokerapi.Replication) (sources []string, connected, absent int) {
	for _, node := range append(slices.Clone(set.Members), set.Learner) {
		if node == "" || node == r.cfg.Node || !set.Holds(node) {
			continue
		}
		if !r.cfg.Peers.Connected(node) {
			absent++
			continue
		}
		connected++
		if r.refused[node] == 0 {
			sources = append(sources, node)
		}
	}
	return sources, connected, absent
}

// peerIsDamaged reports whether a peer has the segment, but cannot read the wanted piece.
func (r *Repairer) peerIsDamaged() bool {
	for _, reason := range r.refused {
		if reason == replica.DiskError {
			return true
		}
	}
	return false
}

// fetchOf returns the [replica.Fetch] for a piece. It is the inverse of pieceOf.
func fetchOf(ref control.ShardRef, p storage.Piece) *replica.Message {
	return &replica.Message{
		Kind: replica.Fetch, Shard: ref, Start: p.Base, Position: brokerapi.Position{Length: p.Sequence},
		Received: uint64(p.Position), Mark: p.Anchor, Generation: p.Generation,
	}
}

// pieceOf returns the piece that a [replica.Fetch] or [replica.Supply] names.
func pieceOf(m *replica.Message) storage.Piece {
	return storage.Piece{Base: m.Start, Sequence: m.Position.Length, Position: int64(m.Received), Anchor: m.Mark, Generation: m.Generation}
}

// Handles reports whether messages of this kind belong to a repair.
func Handles(kind replica.Kind) bool { return kind == replica.Fetch || kind == replica.Supply }

// Receive handles a message for which [Handles] is true.
func (r *Repairer) Receive(now time.Duration, from string, m *replica.Message) {
	switch {
	case m.Kind == replica.Fetch:
		r.supply(from, m)
	case r.job == nil || pieceOf(m) != r.job.Wanted(): // a late reply
	case m.Reason != 0:
		r.refused[from] = m.Reason
		r.pending = false
		r.due = now
	default:
		r.peer = from
		if err := r.addPiece(now, m.Batches); err != nil {
			r.fail(now, err)
		}
	}
}

// supply replies to a fetch. A damaged copy supplies its intact parts, even if its log cannot be opened.
func (r *Repairer) supply(to string, fetch *replica.Message) {
	if !r.cfg.Peers.Connected(to) { // the reply would be dropped
		return
	}
	reply, err := *fetch, storage.ErrNotHeld
	if !r.cfg.Memory {
		reply.Batches, err = storage.ReadPiece(r.cfg.Options, pieceOf(fetch), r.cfg.PieceBytes)
	}
	reply.Kind = replica.Supply
	reply.Reason = 0
	if _, damaged := errors.AsType[*storage.CorruptError](err); damaged {
		reply.Reason = replica.DiskError
		r.startCheck() // a peer's position is no proof of damage
	} else if err != nil {
		reply.Reason = replica.Gap
	}
	r.cfg.Peers.Send(to, &reply) // if it is lost, the peer asks again
}

// addPiece writes the wanted batches, and installs the segment once it is complete.
func (r *Repairer) addPiece(now time.Duration, batches []batch.Batch) error {
	if r.cfg.Space.Exhausted() {
		return storage.ErrFull
	}
	if err := r.job.Add(batches); err != nil {
		return err
	}
	size := (&replica.Message{Batches: batches}).Bytes()
	r.cfg.Space.Wrote(int64(size))
	clear(r.refused) // a peer that lacks one piece may have the next
	r.pending = false
	r.progress = now
	r.due = r.cfg.Peers.Pace(size)
	if !r.job.Complete() {
		return nil
	}
	disk, _ := r.cfg.Log.Opened().(*storage.Disk) // nil if the damage keeps the log closed
	if err := r.job.Install(disk); err != nil {
		return err
	}
	r.cfg.Installed()
	r.cfg.Options.Logger.Warn("replaced a damaged segment with the batches of other replicas",
		"shard", r.cfg.Shard.Shard, "file", segment.Name(r.job.Wanted().Base))
	next, missing := r.job.Missing()
	r.Close()
	if missing { // the file of the following segment is gone too
		return r.start(now, next)
	}
	r.finish(now)
	return nil
}

func (r *Repairer) finish(now time.Duration) {
	if r.file != r.last || now >= r.lastAt+repeatWindow {
		r.repeats = 0
	}
	r.repeats++
	r.last = r.file
	r.lastAt = now
	r.file = ""
	r.stalled = false
	r.cfg.Log.Repaired(r.last)
	r.startCheck() // a disk that damaged one segment may have damaged more
}

// SegmentOf returns the damaged file if it is a segment, and otherwise "". damage may be nil.
func SegmentOf(damage *storage.CorruptError) string {
	if damage == nil {
		return ""
	}
	if _, suffix, ok := segment.ParseName(path.Base(damage.File)); !ok || suffix != segment.Suffix {
		return ""
	}
	return damage.File
}

// ForgetDeleted clears recorded damage if its segment has been deleted from log.
func ForgetDeleted(damage *atomic.Pointer[storage.CorruptError], log storage.Log) {
	d := damage.Load()
	if d == nil {
		return
	}
	isDamaged := func(s storage.SegmentInfo) bool { return segment.Name(s.BaseSequence) == path.Base(d.File) }
	if !slices.ContainsFunc(log.Segments(), isDamaged) {
		damage.Store(nil)
	}
}
