// SPDX-License-Identifier: Apache-2.0

package group

import (
	"maps"
	"reflect"
	"slices"

	"margay.dev/broker/internal/indexes/keyfilter"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// CommandOp is what a command does.
type CommandOp uint8

// The operations.
const (
	Create     CommandOp = 1
	Update     CommandOp = 2
	Delete     CommandOp = 3
	Pause      CommandOp = 4
	Resume     CommandOp = 5
	Seek       CommandOp = 6
	Reset      CommandOp = 7
	Redrive    CommandOp = 8
	Discard    CommandOp = 9
	Cancel     CommandOp = 10
	Reschedule CommandOp = 11
)

// Command changes a group. A retry with the same ID is not applied again.
type Command struct {
	ID       [16]byte
	Op       CommandOp
	Name     string // group name; for Cancel and Reschedule, empty means all groups
	Group    uint64 // ID to assign (Create) or to expect; 0 accepts any
	Settings *batch.GroupSettings
	Cursor   uint64    // where a Create or Seek begins
	Offsets  []uint64  // for Redrive and Discard, empty means all dead letters
	Rate     uint32    // Redrive: messages per second, or 0 for all at once
	At       int64     // Reschedule: the new due time (us)
	Messages []Message // Reschedule: the messages at Offsets
	To       any
	// Keys are the topic patterns to which the caller's grant is limited, or nil. Only Create observes them.
	Keys []string
	// Keep lists the fields of Settings that an Update ignores.
	Keep batch.GroupFields
	// MinRunning is the lowest max_running that the command may give a throttle: the log's number of shards, or 0
	// if the command copies a group from another shard.
	MinRunning uint32
	// Shards is stored with the ID, and reported to each retry; see [batch.Command.Shards].
	Shards uint32
	// MessageKeys has the keys of the messages that [View.Unrouted] has returned for a Cancel, by offset.
	MessageKeys map[uint64][]byte
}

// keeping returns the command with the group's own values for the fields that it keeps.
func (x *Command) keeping(current *batch.GroupSettings) *Command {
	if x.Keep == 0 || x.Settings == nil {
		return x
	}
	merged := *x
	merged.Settings = new(x.Settings.WithFields(x.Keep, *current))
	return &merged
}

// Done is the result of a command.
type Done struct {
	Group   uint64
	Count   uint64 // groups or messages that it changed
	Shards  uint32 // [Command.Shards] of the attempt that was applied
	Again   bool   // it was applied before
	Created bool
	// Unchanged is set if an Update, Pause or Resume found the settings as it would leave them.
	Unchanged bool
}

// commands applies each [Command] once.
type commands struct {
	env    *env
	groups *registry
	ids    commandIDs
}

// apply applies a command unless its ID is known. A command that fails changes nothing.
func (c *commands) apply(x *Command) (*Done, *code.Error) {
	if was, seen := c.ids.seen[x.ID]; seen {
		return &Done{Group: was.Group, Count: was.Count, Shards: was.Shards, Again: true}, nil
	}
	if !c.ids.admit(c.env.asOf, c.env.limits.Commands) {
		return nil, code.New(code.TooMany, "the shard has reached its limit of %d group commands per minute", c.env.limits.Commands).
			With(code.DetailLimit, uint64(c.env.limits.Commands)).Retry(retryCommand)
	}
	done, err := c.do(x)
	if err != nil {
		return nil, err
	}
	done.Shards = x.Shards
	e := batch.Command{ID: x.ID, At: c.env.asOf, Group: done.Group, Count: done.Count, Shards: done.Shards}
	c.env.record(e)
	c.ids.put(&c.env.undo, e)
	return done, nil
}

func (c *commands) do(x *Command) (*Done, *code.Error) {
	if x.Op == Create {
		return c.create(x)
	}
	if x.Name == "" && (x.Op == Cancel || x.Op == Reschedule) {
		return c.everywhere(x)
	}
	g, err := c.target(x)
	if err != nil {
		return nil, err
	}
	before := *g.settings
	n, err := c.doTo(g, x)
	if err != nil {
		return nil, err
	}
	g.charge(g.usage())
	configures := x.Op == Update || x.Op == Pause || x.Op == Resume
	return &Done{Group: g.id, Count: n, Unchanged: configures && reflect.DeepEqual(before, *g.settings)}, nil
}

// target returns the existing group that a command names.
func (c *commands) target(x *Command) (*Group, *code.Error) {
	g, err := c.groups.named(x.Name)
	if err != nil && x.Op == Delete { // without the advice to create it
		return nil, code.New(code.NotFound, "the log has no group %q", x.Name)
	}
	if err != nil {
		return nil, err
	}
	if x.Group != 0 && x.Group != g.id {
		return nil, code.New(code.Conflict, "group %q was deleted and created again", x.Name)
	}
	return g, nil
}

func (c *commands) everywhere(x *Command) (*Done, *code.Error) {
	if len(c.groups.byID) == 0 {
		return nil, code.New(code.NotFound, "the log has no group: create one before cancelling or rescheduling messages")
	}
	for _, g := range c.groups.inOrder() { // a refusal below would be hidden by another group's success
		if err := g.checkRouted(x); err != nil {
			return nil, err
		}
	}
	done := &Done{}
	var refused *code.Error
	for _, g := range c.groups.inOrder() {
		n, err := c.doTo(g, x)
		if err != nil {
			refused = err
		}
		done.Count += n
	}
	if done.Count == 0 && refused != nil {
		return nil, refused
	}
	return done, nil
}

// started is called when a group starts at an offset, and so may need messages that all groups had passed.
func (c *commands) started(cursor uint64) {
	c.env.expiryScan.schedule()
	c.env.tierIndex.rewind(cursor)
	c.env.expiries.rewind()
	c.env.delayIndex.started(cursor)
}

func (c *commands) doTo(g *Group, x *Command) (uint64, *code.Error) {
	switch x.Op {
	case Update, Pause, Resume:
		return 1, g.update(x.keeping(g.settings))
	case Delete:
		c.groups.delete(g)
		return 1, nil
	case Seek:
		cursor, err := c.env.cursorAt(x.Cursor)
		if err != nil {
			return 0, err
		}
		e := g.entryAt(cursor)
		if c.env.keepsSkipped(g.settings, x.Cursor) {
			if err := g.checkNoDeadBefore(cursor); err != nil {
				return 0, err
			}
			selectOnlyFromCursor(&e)
		}
		g.seek(e)
		c.started(cursor)
		return 1, nil
	case Reset:
		cursor, err := c.env.cursorAt(0)
		if err != nil {
			return 0, err
		}
		for _, o := range sortedKeys(g.dead) {
			g.removeDead(g.dead[o], batch.DeadDiscarded)
		}
		g.seek(g.entryAt(cursor))
		c.started(cursor)
		return 1, nil
	case Redrive:
		return g.redrive(x)
	case Discard:
		return g.eachDead(x, func(d batch.Dead, _ int) { g.removeDead(d, batch.DeadDiscarded) })
	case Cancel:
		return g.cancel(x)
	case Reschedule:
		return g.reschedule(x)
	case Create:
	}
	return 0, code.New(code.BadRequest, "group command %d is unknown", x.Op)
}

// declare handles the creation of a group that exists. The caller then creates the group in the other shards,
// with the returned ID and the settings that it can read here.
func (g *Group) declare(x *Command) (*Done, *code.Error) {
	if err := g.checkPermits(x.Keys); err != nil {
		return nil, err
	}
	return &Done{Group: g.id}, nil
}

// checkSettings validates x.Settings. current is the group's throttle, or nil.
func (x *Command) checkSettings(current *batch.Throttle) *code.Error {
	if err := x.Settings.Validate(); err != nil {
		return code.New(code.BadRequest, "group %q: %w", x.Name, err)
	}
	return x.checkDivisible(x.Settings.Throttle, current)
}

// checkNew returns the settings and the cursor of a new group, or why it cannot be created.
func (c *commands) checkNew(x *Command) (settings batch.GroupSettings, cursor uint64, _ *code.Error) {
	if len(c.groups.byID) >= c.env.limits.Groups {
		return settings, 0, code.New(code.TooMany, "the log has reached its limit of %d groups: delete one", c.env.limits.Groups).
			With(code.DetailLimit, uint64(c.env.limits.Groups))
	}
	if x.Group == 0 || c.groups.byID[x.Group] != nil {
		return settings, 0, code.New(code.BadRequest, "create group: the ID must be nonzero and unique")
	}
	cursor, err := c.env.cursorAt(x.Cursor)
	if err != nil {
		return settings, 0, err
	}
	settings = batch.DefaultGroupSettings()
	if x.Settings != nil {
		if err := x.checkSettings(nil); err != nil {
			return settings, 0, err
		}
		settings = *x.Settings
	}
	settings.Throttle = storedThrottle(settings.Throttle)
	settings.Filter = settings.Filter.Sorted()
	if settings.Filter.Len() == 0 {
		settings.Filter = nil
	}
	if x.Keys != nil && !keyfilter.Within(settings.Filter, x.Keys) {
		return settings, 0, code.New(code.PermissionDenied, "group %q does not exist, and the token can create it only with a filter within the keys %q", x.Name, x.Keys)
	}
	return settings, cursor, nil
}

func (c *commands) create(x *Command) (*Done, *code.Error) {
	if g := c.groups.byName[x.Name]; g != nil {
		return g.declare(x)
	}
	settings, cursor, err := c.checkNew(x)
	if err != nil {
		return nil, err
	}
	if settings.Filter == nil && x.Cursor > 0 && c.env.router.keepsUnmatched() {
		// A group without a filter would count as having settled the unmatched messages before its cursor. The
		// empty filter also selects every message, but only from there on.
		settings.Filter = &batch.KeyFilter{}
	}
	c.add(x, settings, cursor)
	return &Done{Group: x.Group, Count: 1, Created: true}, nil
}

// add creates the group that x names. cursor is the offset that x.Cursor stands for.
func (c *commands) add(x *Command, settings batch.GroupSettings, cursor uint64) *Group {
	c.env.withholdDropped(&settings)
	settings.DeleteAfter = permanentIfZero(settings.DeleteAfter)
	e := batch.Group{
		ID: x.Group, Name: x.Name, Created: c.env.asOf, Updated: c.env.asOf, Settings: settings, Cursor: cursor,
		Totals: batch.GroupTotals{Base: c.env.log.base(cursor)},
	}
	if settings.Filter != nil {
		e.FilterFrom = cursor // earlier messages that no other group selects stay unmatched, and are kept
	}
	if c.env.keepsSkipped(&settings, x.Cursor) {
		selectOnlyFromCursor(&e)
	}
	c.env.record(e)
	c.groups.applyGroup(e)
	g := c.groups.byID[e.ID]
	g.skip(cursor)
	c.started(cursor)
	return g
}

// commandIDs remembers the IDs of applied commands in order to detect retries.
type commandIDs struct {
	seen  map[[16]byte]batch.Command
	order [][16]byte // oldest first
}

func newCommandIDs() commandIDs { return commandIDs{seen: map[[16]byte]batch.Command{}} }

func (c *commandIDs) put(u *undoLog, e batch.Command) {
	c.seen[e.ID] = e
	c.order = append(c.order, e.ID)
	u.note(nil, func() {
		delete(c.seen, e.ID)
		c.order = c.order[:len(c.order)-1]
	})
}

// admit forgets IDs older than CommandKept, or than commandLeast if the table is full, and reports
// whether another ID fits.
func (c *commandIDs) admit(at int64, limit int) bool {
	n := 0
	for n < len(c.order) {
		age := at - c.seen[c.order[n]].At
		if age <= CommandKept && (len(c.order)-n < limit || age <= commandLeast) {
			break
		}
		delete(c.seen, c.order[n])
		n++
	}
	c.order = slices.Delete(c.order, 0, n)
	return len(c.order) < limit
}

func (c *commandIDs) entries() (out []batch.Entry) {
	for _, id := range c.order {
		out = append(out, c.seen[id])
	}
	return out
}

func sortedKeys[V any](m map[uint64]V) []uint64 { return slices.Sorted(maps.Keys(m)) }
