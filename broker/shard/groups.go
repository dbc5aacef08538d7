// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"cmp"
	"math"
	"slices"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// JoinGroup adds a consumer to a group. The response sets [Answer.Joined].
type JoinGroup struct {
	Group    string
	Consumer *group.Consumer
	To       any
}

// LeaveGroup removes a consumer. If Orderly is set, its claims are released. Otherwise Delivered,
// the highest delivery number that it was sent, determines which attempts count.
type LeaveGroup struct {
	Consumer  *group.Consumer
	Orderly   bool
	Delivered uint64
	Dismissed bool // with Orderly: the consumer has not asked to leave, so its jobs may still be running
	Refused   bool // its join has failed in another shard; see [group.Groups.NoteUse]
	To        any
}

// Settle applies several settlements with one control batch. Each gets its own response, which
// lists the refused tokens.
type Settle struct{ List []*group.Settlement }

// ReplyBytes returns the size of the settlements' replies.
func (ev *Settle) ReplyBytes() (n int) {
	for _, x := range ev.List {
		for i := range x.Tokens {
			n += len(x.Tokens[i].Reply)
		}
	}
	return n
}

// ExtendClaims extends claims. The response is immediate and lists the refused tokens.
type ExtendClaims struct {
	group.Extension
	To any
}

// CreditBack reports that a consumer may have credit again.
type CreditBack struct{ Consumer *group.Consumer }

// GroupCommand applies a [group.Command].
type GroupCommand struct{ group.Command }

// Inspect calls Look on the shard's loop. The response waits until the state that it saw is
// committed.
type Inspect struct {
	Look func(*group.View)
	To   any
}

// GroupsScanned is the result of a scan in [Effects.Scans].
type GroupsScanned struct{ group.Scanned }

func (*JoinGroup) shardEvent()     {}
func (*LeaveGroup) shardEvent()    {}
func (*Settle) shardEvent()        {}
func (*ExtendClaims) shardEvent()  {}
func (CreditBack) shardEvent()     {}
func (*GroupCommand) shardEvent()  {}
func (*Inspect) shardEvent()       {}
func (*GroupsScanned) shardEvent() {}

// groupDriver connects the consumer groups to the log: it steps them, appends their entries and
// locates their relocated messages.
type groupDriver struct {
	env
	groups *group.Groups
	opened bool // groups.Open was called
	places places
	sizes  sizes // empty unless the log is a queue
	fill   fill

	callers   callers
	announced batch.Calls // by the latest batch of a replay
	drops     drops
	spaceWait spaceWait
}

// newGroups returns the groups of an empty log.
func (q *groupDriver) newGroups() *group.Groups {
	var relocated group.Carried
	if q.cfg.KeepUnsettled || q.cfg.KeepNewest {
		relocated = &q.places
	}
	g := group.New(q.cfg.Generation, relocated)
	if q.cfg.KeepNewest {
		g.SetCache()
	}
	g.SetLimits(q.cfg.GroupLimits, q.cfg.GroupMemory)
	g.SetShare(q.cfg.Shard, q.cfg.Shards)
	return g
}

// Close returns the core's share of [Config.GroupMemory]. The core must not be stepped afterwards.
func (c *Core) Close() { c.queue.groups.Close() }

// handle handles the events that concern groups.
func (q *groupDriver) handle(now int64, ev Event, eff *Effects) {
	switch ev := ev.(type) {
	case *JoinGroup:
		q.join(now, ev, eff)
	case *LeaveGroup:
		orderly := ev.Orderly || q.log.readOnly != nil // the consumer could not settle, so no attempt counts
		q.stepAppending(now, eff, func() {
			if !ev.Refused {
				q.groups.NoteUse(ev.Consumer)
			}
			if !ev.Orderly || ev.Dismissed {
				q.groups.KeepSlots(ev.Consumer, ev.Delivered)
			}
			q.groups.Leave(ev.Consumer, orderly, ev.Delivered)
		})
		if ev.To != nil {
			q.replies.respondAfterPending(Answer{To: ev.To}, eff)
		}
	case *Settle:
		q.settle(now, ev, eff)
	case *ExtendClaims:
		q.extend(now, ev, eff)
	case CreditBack:
		q.groups.CreditBack(ev.Consumer)
	case *GroupCommand:
		q.command(now, ev, eff)
	case *Inspect:
		q.inspect(now, ev, eff)
	case *Adopt:
		q.adopt(now, ev, eff)
	case *AwaitCall:
		q.awaitCall(now, ev, eff)
	case *GroupsScanned:
		step := q.step
		if len(ev.Lost) > 0 || slices.ContainsFunc(ev.Batches, batch.Batch.IsSkip) {
			step = q.stepAppending
		}
		step(now, eff, func() { q.groups.Scanned(&ev.Scanned) })
	}
}

// stepAppending runs a group step that may append entries.
func (q *groupDriver) stepAppending(now int64, eff *Effects, step func()) {
	if q.log.lost != nil || q.groups.Len() == 0 {
		q.step(now, eff, step)
		return
	}
	q.log.beginControl(now, entrySize, eff)
	q.step(now, eff, step)
}

// step runs a group step and collects its effects. If the step can append entries, the caller
// must have called beginControl.
func (q *groupDriver) step(now int64, eff *Effects, step func()) {
	if q.log.tiered() {
		q.groups.Tiered(q.log.localStart().Offset)
	}
	q.groups.Begin(q.log.at(now), q.log.length)
	step()
	fx := q.groups.End()
	for _, entries := range fx.Entries {
		q.log.control(now, eff, entries...)
	}
	eff.Hands = append(eff.Hands, fx.Hands...)
	eff.Scans = append(eff.Scans, fx.Scans...)
	eff.Gone = append(eff.Gone, fx.Gone...)
	eff.Abandoned = append(eff.Abandoned, fx.Abandoned...)
	if fx.Strict {
		q.log.durable.strict = q.log.length
	}
}

// check returns an error if the shard cannot serve groups.
func (q *groupDriver) check() *code.Error {
	switch {
	case q.log.lost != nil:
		return q.log.lost
	case q.cfg.Memory:
		return code.New(code.BadRequest, "a log in memory cannot have groups, because a restart would lose their state: use storage disk")
	}
	return nil
}

func (q *groupDriver) join(now int64, ev *JoinGroup, eff *Effects) {
	a := Answer{To: ev.To, Err: cmp.Or(q.check(), q.log.checkOpen(), q.log.readOnly, q.log.checkJoin())}
	if a.Err == nil {
		q.step(now, eff, func() { a.Joined, a.Err = q.groups.Join(ev.Group, ev.Consumer) })
	}
	if a.Err != nil && a.Err.Code == code.NotFound && q.log.lastLossy > 0 {
		a.Err = a.Err.At("", q.log.lastLossy) // a consumer that had joined before learns that its group may be lost
	}
	q.replies.respondAfterPending(a, eff)
}

func (q *groupDriver) settle(now int64, ev *Settle, eff *Effects) {
	if q.log.refusal() != nil {
		for _, x := range ev.List {
			eff.Answers = append(eff.Answers, Answer{To: x.To, Err: q.log.refusal()})
		}
		return
	}
	if q.groups.Len() > 0 {
		q.log.beginControl(now, entrySize*int64(len(ev.List))+int64(ev.ReplyBytes()), eff)
	}
	responses := make([]Answer, len(ev.List))
	q.step(now, eff, func() {
		for i, x := range ev.List {
			x.NoSpace = x.NoSpace || q.log.full
			responses[i].To = x.To
			responses[i].Failed, responses[i].Err = q.groups.SettleTokens(q.voidIfLost(x))
		}
	})
	for _, a := range responses {
		q.replies.respondAfterPending(a, eff)
	}
}

// voidIfLost makes the groups refuse a settlement that names a lost message, whose offset may now
// hold another. Its surviving messages are redelivered.
func (q *groupDriver) voidIfLost(x *group.Settlement) *group.Settlement {
	cut := q.log.cutOf(x.Generation)
	for i := range x.Tokens {
		if t := &x.Tokens[i]; t.Offset+uint64(max(t.Count, 1)) > cut {
			void := *x
			void.Generation = math.MaxUint64 // no claim is that recent
			return &void
		}
	}
	return x
}

func (q *groupDriver) extend(now int64, ev *ExtendClaims, eff *Effects) {
	a := Answer{To: ev.To, Err: q.log.lost}
	if a.Err == nil {
		q.step(now, eff, func() { a.Failed, a.Err = q.groups.Extend(&ev.Extension) })
	}
	eff.Answers = append(eff.Answers, a)
}

func (q *groupDriver) command(now int64, ev *GroupCommand, eff *Effects) {
	a := Answer{To: ev.To, Err: cmp.Or(q.check(), q.log.checkOpen())}
	if v := q.verdicts.ofCommand(ev.ID); v != nil && a.Err == nil {
		a.Err = v.err()
	}
	if a.Err == nil && !q.groups.Applied(ev.ID) {
		a.Err = q.log.readOnly
	}
	if a.Err == nil {
		q.log.beginControl(now, entrySize, eff)
		a.Err = q.checkReschedule(now, &ev.Command)
		if a.Err == nil {
			q.step(now, eff, func() { a.Done, a.Err = q.groups.Command(&ev.Command) })
		}
		if a.Err != nil && !q.awaitsGroup(ev, a.Err) {
			a.Err = q.verdicts.refuseCommand(now, ev.ID, a.Err, eff)
		}
		// Losing a group or a reset in a failover would end consumers or make fences go backwards.
		q.log.durable.strict = q.log.length
	}
	q.replies.respondAfterPending(a, eff)
}

// awaitsGroup reports whether a client may create the group and then send the same command again. Clients
// do so in the shards that were added to a stream.
func (q *groupDriver) awaitsGroup(ev *GroupCommand, err *code.Error) bool {
	return err.Code == code.NotFound && !q.cfg.KeepUnsettled && ev.Name != "" && ev.Op != group.Delete
}

// open tells the groups that this leader has begun, unless it has done so.
func (q *groupDriver) open(at int64) {
	if !q.opened {
		q.opened = true
		q.groups.Commit(q.log.mark)
		q.groups.SetPredecessor(q.log.gens.before(q.cfg.Generation))
		q.groups.Open(at)
	}
}

// turn lets the groups expire claims and deliver messages.
func (q *groupDriver) turn(now int64, mayAppend bool, eff *Effects) {
	if q.log.lost != nil {
		return
	}
	at := q.log.at(now)
	q.open(at)
	for range 4 { // the next step handles any remaining work
		if !q.groups.Wants(at) {
			return
		}
		due := mayAppend && q.groups.Due(at)
		if due {
			q.log.beginControl(now, entrySize, eff)
		}
		q.step(now, eff, func() { q.groups.Turn(due) })
		if !mayAppend {
			return
		}
	}
}

// settlementHolds returns the settlement attached to a publish, or an error if a claim in it has
// ended.
func (q *groupDriver) settlementHolds(p *Publish) (*batch.Settlement, *code.Error) {
	if !p.Batch.HasSettlement() { // first, because x is allocated
		return nil, nil
	}
	x, _, err := p.Batch.Settlement()
	if err != nil {
		return nil, code.New(code.CorruptBatch, "%w", err)
	}
	if err := q.check(); err != nil {
		return nil, err
	}
	if len(p.Derives) > 0 {
		return nil, code.New(code.BadRequest, "a batch with increments or touches cannot settle messages: publish them separately")
	}
	return &x, q.groups.Holds(&x)
}

// loseMessages tells the groups which messages a new log start deletes. It returns the entries that
// record the loss, which the caller appends in the same batch as the start.
func (q *groupDriver) loseMessages(now int64, to LogStart, cause Cause, h horizon, eff *Effects) []batch.Entry {
	var floor uint64 // no copy below it survives
	if cause == ByTrim || cause == ByRetention {
		floor = q.places.floor(h)
	}
	kept := func(offset uint64) bool { return offset >= floor && q.places.Place(offset) >= max(to.Sequence, 1) }
	q.groups.Begin(q.log.at(now), q.log.length)
	switch {
	case cause == ByTrim:
		q.groups.Trim(to.Offset, kept)
	case q.cfg.KeepNewest && cause == ByLiveness:
		q.groups.Supersede(to.Offset, kept)
	default:
		q.groups.Lose(to.Offset, kept)
	}
	fx := q.groups.End()
	if len(fx.Entries) == 0 {
		return nil
	}
	last := len(fx.Entries) - 1
	for _, entries := range fx.Entries[:last] {
		q.log.control(now, eff, entries...)
	}
	return fx.Entries[last]
}

// Pulse returns how often the caller must run to notice that it has stalled (us), or 0 if a stall would do
// no harm.
func (c *Core) Pulse() int64 {
	if c.log.lost != nil {
		return 0
	}
	return c.queue.groups.Pulse()
}

// SkipStall reports that no consumer could be served for the last stalled microseconds, which therefore do
// not age claims. The caller must report that before it steps any event that may append.
func (c *Core) SkipStall(now, stalled int64, eff *Effects) {
	c.queue.step(now, eff, func() { c.queue.groups.SkipStall(stalled) })
}
