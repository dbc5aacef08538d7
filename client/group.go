// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"margay.dev/wire"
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
	// The response may have revealed added shards.
	shards := firstShards(cmd.r.shardCount())
	if !first.Created && len(shards) > 1 { // an earlier or concurrent call chose the settings
		have, err := cmd.state(0)
		if err != nil {
			return false, err
		}
		f.Settings = have.Settings
	}
	return first.Created, changeShards(shards, func(i int) *Error {
		if i == 0 {
			return nil
		}
		own := f
		own.Position = cfg.From.in(uint32(i))
		// The group may be older than the shard. A queue's shard has then adopted it, so a retry keeps its position.
		isCreator := first.Created || (first.Again && !extendsGroups(cmd.r.info))
		if isAdded(cmd.r.info, uint32(i)) && (!isCreator || own.Position.Kind == wire.PositionNone) {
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
	if g.name != "" || (op != wire.GroupCancel && op != wire.GroupReschedule) {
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
		if err := g.q.checkShard(ctx, r, s); err != nil {
			cancel()
			return nil, err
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
	if len(shards) > 0 {
		result, err := c.runOn(f, shards)
		return result.Count, err
	}
	n, err := c.runOnAll(f)
	if err != nil && g.q.pub.recreated(ctx, c.r, err) {
		return g.runOnShards(ctx, f)
	}
	return n, err
}

// runOn runs the command on some shards. The result has the sum of their counts, and the first shard's
// GroupID and Shards.
func (c *command) runOn(f *wire.GroupCommand, shards []uint32) (result wire.GroupDone, _ *Error) {
	counts := make([]uint64, len(shards))
	err := changeShards(shards, func(i int) *Error {
		own := *f
		if f.Rate > 0 {
			own.Rate = max(f.Rate/uint32(c.r.shardCount()), 1)
		}
		done, err := c.ask(shards[i], &own)
		if err != nil {
			return err
		}
		counts[i] = done.Count
		if i == 0 {
			result.GroupID, result.Shards = done.GroupID, done.Shards
		}
		return nil
	})
	result.Count = sum(counts)
	return result, err
}

func sum(counts []uint64) (n uint64) {
	for _, c := range counts {
		n += c
	}
	return n
}

// Place is a position at which a group starts or resumes. The zero value means the default.
type Place struct {
	shards  []uint32 // none: all of them
	at      wire.Position
	offsets map[uint32]uint64 // by shard; they take the place of at
}

// in returns the position in a shard, which has no kind if the place does not cover the shard.
func (p Place) in(shard uint32) wire.Position {
	if offset, has := p.offsets[shard]; has {
		return wire.Position{Kind: wire.PositionOffset, Offset: offset}
	}
	if len(p.shards) > 0 && !slices.Contains(p.shards, shard) {
		return wire.Position{}
	}
	return p.at
}

// lacksPosition reports whether the place has no position in one of the shards.
func (p Place) lacksPosition(shards []uint32) bool {
	return slices.ContainsFunc(shards, func(shard uint32) bool { return p.in(shard).Kind == wire.PositionNone })
}

// PlaceEarliest returns the position of the oldest retained message.
func PlaceEarliest() Place { return Place{at: wire.Position{Kind: wire.PositionEarliest}} }

// PlaceLatest returns the position after the newest message.
func PlaceLatest() Place { return Place{at: wire.Position{Kind: wire.PositionLatest}} }

// PlaceOffset returns the position of one message in one shard. Other shards are unaffected.
func PlaceOffset(shard uint32, offset uint64) Place {
	return Place{shards: []uint32{shard}, at: wire.Position{Kind: wire.PositionOffset, Offset: offset}}
}

// PlaceOffsets is like [PlaceOffset] for several shards. A new group needs an offset for each shard that its queue was
// created with. With the ends at which messages were counted, it skips no later message, unlike [PlaceLatest].
func PlaceOffsets(byShard map[uint32]uint64) Place {
	return Place{shards: slices.Sorted(maps.Keys(byShard)), offsets: maps.Clone(byShard)}
}

// PlaceTime returns the position of the first message appended at or after t, by the broker's
// clock.
func PlaceTime(t time.Time) Place {
	return Place{at: wire.Position{Kind: wire.PositionTime, Time: t.UnixMicro()}}
}

// InShard limits a position to one shard, for [Group.Seek]. Other shards are unaffected.
func (p Place) InShard(shard uint32) Place {
	p.shards = []uint32{shard}
	return p
}
