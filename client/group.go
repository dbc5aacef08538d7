// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Group is a handle for a consumer group, which need not exist yet. The consumers of a group share
// the queue's messages. Each shard keeps its own state for the group, so a failed operation may
// have been applied in some shards. It is safe to repeat.
type Group struct {
	q    *Queue
	name string
}

// Group returns a handle for the named group.
func (q *Queue) Group(name string) *Group { return &Group{q, name} }

// Name returns the group's name.
func (g *Group) Name() string { return g.name }

// Unlimited, as [GroupConfig.MaxAttempts], allows any number of attempts.
const Unlimited = -1

// GroupConfig holds a group's settings. Zero fields take their defaults.
type GroupConfig struct {
	// AckWait is the time allowed to settle a message or extend its claim, from 100 ms to 12 h. The
	// default is 30 s.
	AckWait time.Duration
	// MaxAttempts is the number of failed attempts after which a message becomes a dead letter, or
	// [Unlimited]. The default is 10.
	MaxAttempts int
	// Backoff lists the delays before each redelivery; the last one repeats. It may hold 16 values
	// from 1 ms to 24 h. The default is 100 ms, 1 s, 5 s, 30 s, 1 min.
	Backoff []time.Duration
	// OrderByKey delivers each key's messages one at a time, in order. A message awaiting
	// redelivery blocks later ones with its key. Records without a key are not ordered.
	OrderByKey bool
	// FairKeys serves keys round-robin.
	FairKeys bool
	// DeadLetterExpired turns expired messages into dead letters instead of settling them.
	DeadLetterExpired bool
	// PriorityAge is the wait after which lower priorities share a quarter of the deliveries, up to
	// 24 h. The default is 1 min.
	PriorityAge time.Duration
	// MaxDeadLetters is the number of dead letters at which delivery stops, from 1 to 100,000. The
	// default is 10,000.
	MaxDeadLetters int
	// From is where a new group starts. The default is the earliest message.
	From Place
	// Filter selects the group's messages by key. If it is nil, a new group gets every message, and an
	// existing one keeps its filter. An empty one removes the filter.
	//
	// A changed filter applies from the group's position: its first waiting message, or the end of the log,
	// but after all that it has claimed or settled. A seek applies it to earlier messages too. A queue
	// applies its setting unmatched to the messages that no group selects.
	Filter *KeyFilter
	// DeleteAfter makes the group temporary: it is deleted, as by [Group.Delete], after this long without a
	// consumer, from 1 s to 365 days. Time in which it is paused, or no consumer could join, does not count. If
	// DeleteAfter is zero, a new group is permanent, and an existing one keeps its setting. [Permanent] removes it.
	DeleteAfter time.Duration `json:",omitempty"`
	// Throttle limits how many messages the group's consumers hold at once, and how fast they get them. If it is
	// nil, a new group has none, and an existing one keeps its throttle. An empty one removes the throttle. A
	// change applies from the next delivery, and ends no claim.
	Throttle *Throttle `json:",omitempty"`

	// storedThrottle is what Throttle was when it was read from the broker, or last applied by [Group.Change]. Copies
	// share Throttle, so only this shows an edit in place. It is nil unless a throttle was read.
	storedThrottle *Throttle
}

// settings validates the configuration and converts it to its wire form.
func (c *GroupConfig) settings() (batch.GroupSettings, *Error) {
	s := batch.DefaultGroupSettings()
	var faults []string
	us := func(what string, d time.Duration, into *uint64) {
		if d < 0 {
			faults = append(faults, fmt.Sprintf("%s of %v is negative", what, d))
		} else if d > 0 {
			*into = uint64((d + time.Microsecond - 1) / time.Microsecond)
		}
	}
	us("AckWait", c.AckWait, &s.AckWait)
	us("PriorityAge", c.PriorityAge, &s.PriorityAge)
	if len(c.Backoff) > 0 {
		s.Backoff = make([]uint64, len(c.Backoff))
		for i, d := range c.Backoff {
			us("Backoff", d, &s.Backoff[i])
		}
	}
	switch n := c.MaxAttempts; {
	case n == Unlimited:
		s.MaxAttempts = 0
	case n > 0 && int64(n) <= math.MaxUint32:
		s.MaxAttempts = uint32(n)
	case n != 0:
		faults = append(faults, fmt.Sprintf("MaxAttempts of %d: want at least 1, or Unlimited", n))
	}
	switch n := c.MaxDeadLetters; {
	case n > 0 && n <= batch.MaxDead:
		s.MaxDead = uint32(n)
	case n != 0:
		faults = append(faults, fmt.Sprintf("MaxDeadLetters of %d: want 1 to %d", n, batch.MaxDead))
	}
	s.OrderByKey, s.FairKeys, s.DeadExpired = c.OrderByKey, c.FairKeys, c.DeadLetterExpired
	s.Filter = (*batch.KeyFilter)(c.Filter).Sorted()
	switch c.DeleteAfter {
	case 0:
	case Permanent:
		s.DeleteAfter = new(uint64)
	default:
		s.DeleteAfter = new(uint64)
		us("DeleteAfter", c.DeleteAfter, s.DeleteAfter)
	}
	throttle, unfit := c.Throttle.wireForm()
	s.Throttle, faults = throttle, append(faults, unfit...)
	const subject = "group settings: "
	if err := s.Validate(); err != nil {
		faults = append(faults, strings.TrimPrefix(err.Error(), subject))
	}
	if len(faults) > 0 {
		return s, code.New(code.BadRequest, subject+"%s", strings.Join(faults, "; "))
	}
	return s, nil
}

// configOf converts wire settings to a configuration with all defaults filled in.
func configOf(s *batch.GroupSettings) GroupConfig {
	c := GroupConfig{
		AckWait: micros(s.AckWait), MaxAttempts: int(s.MaxAttempts), OrderByKey: s.OrderByKey, FairKeys: s.FairKeys,
		DeadLetterExpired: s.DeadExpired, PriorityAge: micros(s.PriorityAge), MaxDeadLetters: int(s.MaxDead),
		Filter: (*KeyFilter)(presentFilter(s)), Throttle: throttleOf(s.Throttle), storedThrottle: throttleOf(s.Throttle),
	}
	if s.MaxAttempts == 0 {
		c.MaxAttempts = Unlimited
	}
	if s.Temporary() {
		c.DeleteAfter = micros(*s.DeleteAfter)
	}
	for _, us := range s.Backoff {
		c.Backoff = append(c.Backoff, micros(us))
	}
	return c
}

func micros(us uint64) time.Duration {
	return time.Duration(min(us, uint64(math.MaxInt64/int64(time.Microsecond)))) * time.Microsecond
}

// Ensure leaves omitted settings as they are, and changes no existing group. It creates a missing group, with
// defaults for zero fields. Otherwise it verifies the other fields, except From, and returns [ErrConflict] if
// one differs. It also completes a group that exists in only some shards.
//
// A service calls it at each start, and omits the settings that operators tune. To overwrite settings, use
// [Group.Set].
func (g *Group) Ensure(ctx context.Context, cfg GroupConfig) error {
	_, err := g.declare(ctx, cfg, "; omit those settings to keep the group's values, or change them with Group.Set or `margay group update`")
	return err
}

// Declare leaves omitted settings as they are: it is [Group.Ensure], and also reports whether this call
// created the group.
func (g *Group) Declare(ctx context.Context, cfg GroupConfig) (created bool, _ error) {
	return g.declare(ctx, cfg, "") // the REST API passes the message on, and its callers have other remedies
}

// declare appends remedy to the message of a conflict of settings.
func (g *Group) declare(ctx context.Context, cfg GroupConfig, remedy string) (created bool, _ error) {
	created, refused := g.createIfMissing(ctx, &cfg)
	if refused != nil {
		return created, refused
	}
	info, err := g.Info(ctx)
	if err != nil {
		return created, err
	}
	want, _ := cfg.settings() // validated by createIfMissing
	if differences := info.Config.differences(configOf(&want), &cfg); len(differences) > 0 {
		return created, code.New(code.Conflict, "group %s of %s already exists with different settings: %s%s",
			g.name, g.q.name, strings.Join(differences, "; "), remedy)
	}
	return created, nil
}

// Set resets omitted settings to their defaults, which undoes an operator's tuning. Only an omitted
// [GroupConfig.Filter], [GroupConfig.DeleteAfter] or [GroupConfig.Throttle] is kept. It creates a missing group,
// which starts at From. To change only some settings, use [Group.Change].
func (g *Group) Set(ctx context.Context, cfg GroupConfig) error {
	if err := g.create(ctx, &cfg); err != nil {
		return err
	}
	return g.Update(ctx, cfg) // even if the first shard agrees: an earlier call may have reached only that
}

func (g *Group) create(ctx context.Context, cfg *GroupConfig) *Error {
	_, err := g.createIfMissing(ctx, cfg)
	return err
}

// createIfMissing creates the group in the first shard, which decides its id and settings, and then in the
// others.
func (g *Group) createIfMissing(ctx context.Context, cfg *GroupConfig) (created bool, _ *Error) {
	settings, err := cfg.settings()
	if err != nil {
		return false, err.InLog(g.q.name)
	}
	cmd, err := g.begin(ctx, wire.GroupCreate, cfg.From.shards)
	if err != nil {
		return false, err
	}
	defer cmd.cancel()
	if len(cfg.From.shards) > 0 && cfg.From.lacksPosition(firstShards(originalShards(cmd.r.info))) {
		return false, code.New(code.BadRequest, "group %s of %s: cannot start at an offset, because the queue has %d shards", g.name, g.q.name, len(cmd.r.lanes))
	}
	f := wire.GroupCommand{Op: wire.GroupCreate, HasSettings: true, Settings: settings, Position: cfg.From.in(0)}
	if err := cmd.adoptRemainder(&f); err != nil {
		return false, err
	}
	first, err := cmd.ask(0, &f)
	if err != nil && g.q.pub.recreated(ctx, cmd.r, err) {
		return g.createIfMissing(ctx, cfg)
	}
	if err != nil {
		return false, err
	}
	if first.Created { // a mistyped name runs every job again
		g.q.c.cfg.logger.Info("created a group", "queue", g.q.name, "group", g.name)
	}
	f.GroupID = first.GroupID
	if !first.Created && len(cmd.r.lanes) > 1 { // an earlier or concurrent call chose the settings
		have, err := cmd.state(0)
		if err != nil {
			return false, err
		}
		f.Settings = have.Settings
	}
	return first.Created, changeShards(firstShards(len(cmd.r.lanes)), func(i int) *Error {
		if i == 0 {
			return nil
		}
		own := f
		own.Position = cfg.From.in(uint32(i))
		// The group may be older than the shard.
		if isAdded(cmd.r.info, uint32(i)) && (!first.Created || own.Position.Kind == wire.PositionNone) {
			own.Position = PlaceEarliest().at
		}
		done, err := cmd.ask(uint32(i), &own)
		if err == nil && done.GroupID != f.GroupID {
			err = code.New(code.Conflict, "group %s of %s: shard %d has another group of that name", g.name, g.q.name, i)
		}
		return err
	})
}

// Update resets omitted settings to their defaults, unlike `margay group update`. It is [Group.Set] for a group
// that must exist, and ignores From. If concurrent updates all succeed, every shard ends with the settings of
// the same one. That also holds for [Group.Pause] and [Group.Resume].
func (g *Group) Update(ctx context.Context, cfg GroupConfig) error {
	settings, err := cfg.settings()
	if err != nil {
		return err.InLog(g.q.name)
	}
	return orNil(g.configure(ctx, &wire.GroupCommand{Op: wire.GroupUpdate, HasSettings: true, Settings: settings}))
}

// Pause stops deliveries until [Group.Resume]. Messages in flight can still be settled.
func (g *Group) Pause(ctx context.Context) error {
	return orNil(g.configure(ctx, &wire.GroupCommand{Op: wire.GroupPause}))
}

// Resume restarts deliveries after [Group.Pause].
func (g *Group) Resume(ctx context.Context) error {
	return orNil(g.configure(ctx, &wire.GroupCommand{Op: wire.GroupResume}))
}

// Seek moves the group to a position. Earlier messages count as settled. Later ones are delivered,
// even if they were settled or dead-lettered before. All claims end. A time more than a minute ahead of
// the broker's clock fails with [ErrBadRequest].
func (g *Group) Seek(ctx context.Context, to Place) error {
	if len(to.shards) > 0 && !to.lacksPosition(to.shards) {
		return g.seekInShards(ctx, to)
	}
	if to.at.Kind == wire.PositionNone {
		return code.New(code.BadRequest, "seek group %s of %s: a position is required", g.name, g.q.name)
	}
	_, err := g.runOnShards(ctx, &wire.GroupCommand{Op: wire.GroupSeek, Position: to.at})
	return orNil(err)
}

func (g *Group) seekInShards(ctx context.Context, to Place) error {
	c, err := g.begin(ctx, wire.GroupSeek, to.shards)
	if err != nil {
		return err
	}
	defer c.cancel()
	return orNil(changeShards(to.shards, func(i int) *Error {
		_, err := c.ask(to.shards[i], &wire.GroupCommand{Op: wire.GroupSeek, Position: to.in(to.shards[i])})
		return err
	}))
}

// Reset restarts the group at the earliest message, and clears its attempts, dead letters and
// totals.
func (g *Group) Reset(ctx context.Context) error {
	_, err := g.runOnShards(ctx, &wire.GroupCommand{Op: wire.GroupReset})
	return orNil(err)
}

// Delete deletes the group. Its consumers end with [ErrDeleted]. The error is [ErrNotFound] if the
// group does not exist, including when an earlier call deleted it but lost the response.
func (g *Group) Delete(ctx context.Context) error {
	_, err := g.runOnShards(ctx, &wire.GroupCommand{Op: wire.GroupDelete})
	return orNil(err)
}

// command is one group operation across its shards.
type command struct {
	g      *Group
	r      *route
	ctx    context.Context //nolint:containedctx // as long as the operation
	cancel context.CancelFunc
	key    string // see [commandID]
}

// begin resolves the queue, and checks that it has the shards.
func (g *Group) begin(ctx context.Context, op wire.GroupOp, shards []uint32) (*command, *Error) {
	if g.name != "" || op != wire.GroupCancel && op != wire.GroupReschedule {
		if err := checkGroup(g.q.name, g.name); err != nil {
			return nil, err
		}
	}
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	r, err := g.q.resolve(ctx)
	if err != nil {
		cancel()
		return nil, err
	}
	for _, s := range shards {
		if int64(s) >= int64(len(r.lanes)) {
			cancel()
			return nil, code.New(code.NotFound, "queue %s has no shard %d", g.q.name, s)
		}
	}
	return &command{g: g, r: r, ctx: ctx, cancel: cancel, key: commandKey(ctx)}, nil
}

// ask runs the command on one shard.
func (c *command) ask(shard uint32, f *wire.GroupCommand) (*wire.GroupDone, *Error) {
	own := *f
	own.ID = commandID(c.key, "group", uint8(f.Op), c.g.name, f.Offsets)
	own.Log, own.Group, own.Shard = c.r.info.Log, c.g.name, shard
	done := &wire.GroupDone{}
	if err := c.send(&own, done); err != nil {
		c.g.q.gone(c.r, err)
		if err.Class != Fatal && !atLimit(err) {
			err.Class = Unknown // an earlier attempt may have succeeded
		}
		return nil, err.InLog(c.g.q.name)
	}
	return done, nil
}

// runOnShards runs a command on the given shards, or on all, and returns the number of messages
// affected.
func (g *Group) runOnShards(ctx context.Context, f *wire.GroupCommand, shards ...uint32) (uint64, *Error) {
	c, err := g.begin(ctx, f.Op, shards)
	if err != nil {
		return 0, err
	}
	defer c.cancel()
	all := len(shards) == 0
	if all {
		shards = firstShards(len(c.r.lanes))
	}
	counts := make([]uint64, len(shards))
	err = changeShards(shards, func(i int) *Error {
		own := *f
		if f.Rate > 0 {
			own.Rate = max(f.Rate/uint32(len(shards)), 1)
		}
		done, err := c.ask(shards[i], &own)
		if err == nil {
			counts[i] = done.Count
		}
		return err
	})
	if err != nil && all && g.q.pub.recreated(ctx, c.r, err) {
		return g.runOnShards(ctx, f)
	}
	return sum(counts), err
}

func sum(counts []uint64) (n uint64) {
	for _, c := range counts {
		n += c
	}
	return n
}
