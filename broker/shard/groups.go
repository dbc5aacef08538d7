// SPDX-License-Identifier: Apache-2.0

package shard

import (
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

// LeaveGroup removes a consumer. If Orderly is set, its claims are released. Otherwise Delivered
// and Begun, the highest delivery numbers that it was sent and had started, determine which
// attempts count.
type LeaveGroup struct {
	Consumer         *group.Consumer
	Orderly          bool
	Delivered, Begun uint64
	To               any
}

// Settle applies several settlements with one control batch. Each gets its own response, which
// lists the refused tokens.
type Settle struct{ List []*group.Settlement }

// ExtendClaims extends claims. The response is immediate and lists the refused tokens.
type ExtendClaims struct {
	group.Extension
	To any
}

// CreditBack reports that a consumer may have credit again.
type CreditBack struct{ Consumer *group.Consumer }

// GroupCommand applies a [group.Command].
type GroupCommand struct{ group.Command }

// Inspect calls Look on the core's goroutine. The response waits until the state that it saw is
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

// newGroups returns the groups of an empty log.
func (c *Core) newGroups() *group.Groups {
	var carried group.Carried
	if c.cfg.KeepUnsettled {
		carried = &c.places
	}
	g := group.New(c.cfg.Generation, carried)
	g.SetLimits(c.cfg.GroupLimits, c.cfg.GroupMemory)
	return g
}

// Close returns the core's share of [Config.GroupMemory]. The core must not be stepped afterwards.
func (c *Core) Close() { c.groups.Close() }

// groupEvent handles the events that concern groups.
func (c *Core) groupEvent(now int64, ev Event, eff *Effects) {
	switch ev := ev.(type) {
	case *JoinGroup:
		c.joinGroup(now, ev, eff)
	case *LeaveGroup:
		c.stepGroupsAppending(now, eff, func() { c.groups.Leave(ev.Consumer, ev.Orderly, ev.Delivered, ev.Begun) })
		if ev.To != nil {
			c.answerGroups(Answer{To: ev.To}, eff)
		}
	case *Settle:
		c.settle(now, ev, eff)
	case *ExtendClaims:
		c.extend(now, ev, eff)
	case CreditBack:
		c.groups.CreditBack(ev.Consumer)
	case *GroupCommand:
		c.groupCommand(now, ev, eff)
	case *Inspect:
		c.stepGroups(now, eff, func() { ev.Look(c.groups.View()) })
		c.answerGroups(Answer{To: ev.To, Err: c.lost}, eff)
	case *GroupsScanned:
		step := c.stepGroups
		if len(ev.Lost) > 0 {
			step = c.stepGroupsAppending
		}
		step(now, eff, func() { c.groups.Scanned(&ev.Scanned) })
	}
}

// stepGroupsAppending runs a group step that may append entries.
func (c *Core) stepGroupsAppending(now int64, eff *Effects, step func()) {
	if c.lost != nil || c.groups.Len() == 0 {
		c.stepGroups(now, eff, step)
		return
	}
	c.beginControl(now, entrySize, eff)
	c.stepGroups(now, eff, step)
}

// stepGroups runs a group step and collects its effects. If the step can append entries, the caller
// must have called beginControl.
func (c *Core) stepGroups(now int64, eff *Effects, step func()) {
	c.groups.Begin(c.at(now), c.length)
	step()
	fx := c.groups.End()
	for _, entries := range fx.Entries {
		c.control(now, eff, entries...)
	}
	eff.Hands = append(eff.Hands, fx.Hands...)
	eff.Scans = append(eff.Scans, fx.Scans...)
	eff.Gone = append(eff.Gone, fx.Gone...)
}

// answerGroups responds once all currently pending batches are committed.
func (c *Core) answerGroups(a Answer, eff *Effects) {
	if c.length == 0 {
		eff.Answers = append(eff.Answers, a)
		return
	}
	c.answerAfter(c.length-1, a, eff)
}

// checkGroups returns an error if the shard cannot serve groups.
func (c *Core) checkGroups() *code.Error {
	switch {
	case c.lost != nil:
		return c.lost
	case c.cfg.Memory:
		return code.New(code.BadRequest, "a log in memory cannot have groups, because a restart would lose their state: use storage disk")
	}
	return nil
}

func (c *Core) joinGroup(now int64, ev *JoinGroup, eff *Effects) {
	a := Answer{To: ev.To, Err: c.checkGroups()}
	if a.Err == nil {
		c.stepGroups(now, eff, func() { a.Joined, a.Err = c.groups.Join(ev.Group, ev.Consumer) })
	}
	c.answerGroups(a, eff)
}

func (c *Core) settle(now int64, ev *Settle, eff *Effects) {
	if c.lost != nil {
		for _, x := range ev.List {
			eff.Answers = append(eff.Answers, Answer{To: x.To, Err: c.lost})
		}
		return
	}
	if c.groups.Len() > 0 {
		c.beginControl(now, entrySize*int64(len(ev.List)), eff)
	}
	answers := make([]Answer, len(ev.List))
	c.stepGroups(now, eff, func() {
		for i, x := range ev.List {
			answers[i].To = x.To
			answers[i].Failed, answers[i].Err = c.groups.SettleTokens(x)
		}
	})
	for _, a := range answers {
		c.answerGroups(a, eff)
	}
}

func (c *Core) extend(now int64, ev *ExtendClaims, eff *Effects) {
	a := Answer{To: ev.To, Err: c.lost}
	if a.Err == nil {
		c.stepGroups(now, eff, func() { a.Failed, a.Err = c.groups.Extend(&ev.Extension) })
	}
	eff.Answers = append(eff.Answers, a)
}

func (c *Core) groupCommand(now int64, ev *GroupCommand, eff *Effects) {
	a := Answer{To: ev.To, Err: c.checkGroups()}
	if a.Err == nil {
		c.beginControl(now, entrySize, eff)
		c.stepGroups(now, eff, func() { a.Done, a.Err = c.groups.Command(&ev.Command) })
	}
	c.answerGroups(a, eff)
}

// groupsTurn lets the groups expire claims and deliver messages.
func (c *Core) groupsTurn(now int64, mayAppend bool, eff *Effects) {
	if c.lost != nil {
		return
	}
	at := c.at(now)
	if !c.grouping {
		c.grouping = true
		c.groups.Commit(c.mark)
		c.groups.Open(at)
	}
	for range 4 { // the next step handles any remaining work
		if !c.groups.Wants(at) {
			return
		}
		due := mayAppend && c.groups.Due(at)
		if due {
			c.beginControl(now, entrySize, eff)
		}
		c.stepGroups(now, eff, func() { c.groups.Turn(due) })
		if !mayAppend {
			return
		}
	}
}

// settlementHolds returns the settlement attached to a publish, or an error if a claim in it has
// ended.
func (c *Core) settlementHolds(p *Publish) (*batch.Settlement, *code.Error) {
	x, ok, err := p.Batch.Settlement()
	switch {
	case err != nil:
		return nil, code.New(code.CorruptBatch, "%w", err)
	case !ok:
		return nil, nil
	}
	if err := c.checkGroups(); err != nil {
		return nil, err
	}
	if len(p.Derives) > 0 {
		return nil, code.New(code.BadRequest, "a batch with increments or touches cannot settle messages: publish them separately")
	}
	return &x, c.groups.Holds(&x)
}

// replayGroups applies a group entry read from the log.
func (c *Core) replayGroups(e batch.Entry, checkpoint bool) { c.groups.Replay(e, checkpoint) }

// loseMessages tells the groups which messages a new log start deletes. It returns the entries that
// record the loss, which the caller appends in the same batch as the start.
func (c *Core) loseMessages(now int64, to LogStart, cause Cause, eff *Effects) []batch.Entry {
	kept := func(uint64) bool { return false }
	if c.cfg.KeepUnsettled && cause != ByTrim {
		kept = func(offset uint64) bool { return c.places.Place(offset) >= max(to.Sequence, 1) }
	}
	c.groups.Begin(c.at(now), c.length)
	c.groups.Lose(to.Offset, kept)
	fx := c.groups.End()
	if len(fx.Entries) == 0 {
		return nil
	}
	last := len(fx.Entries) - 1
	for _, entries := range fx.Entries[:last] {
		c.control(now, eff, entries...)
	}
	return fx.Entries[last]
}
