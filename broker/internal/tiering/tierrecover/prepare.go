// SPDX-License-Identifier: Apache-2.0

package tierrecover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/broker/shard"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	openWait = time.Minute // for a shard that the broker leads
	openPoll = 20 * time.Millisecond
)

// prepare plans the recovery of some shards, and returns the seeds of those that are ready.
func (s *Service) prepare(ctx context.Context, order *brokerapi.Preparation) ([]brokerapi.PreparedShard, map[control.ShardRef]*Seed, error) {
	// Another owner would go on uploading, and would delete the recovered objects by its own retention.
	if !order.Request.DryRun {
		if _, err := s.checkOwner(ctx); err != nil {
			return nil, nil, err
		}
	}
	all := make([]preparation, len(order.Shards))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for i, target := range order.Shards {
		all[i] = preparation{service: s, order: order, target: target, ref: control.ShardRef{Log: order.Log.ID, Shard: target.Shard}}
		g.Go(func() error {
			if err := all[i].run(ctx); err != nil {
				return fmt.Errorf("shard %d: %w", target.Shard, err)
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return nil, nil, err
	}
	plans, seeds := make([]brokerapi.PreparedShard, len(all)), map[control.ShardRef]*Seed{}
	for i, p := range all {
		plans[i].ShardRecovery = p.plan
		if p.plan.State == control.RecoveryReady && !order.Request.DryRun {
			plans[i].Generation = p.seed.generation
			plans[i].KeepsLog = p.seed.batches == nil
			plans[i].End = p.end
			p.seed.plan = p.plan
			seeds[p.ref] = p.seed
		}
	}
	return plans, seeds, nil
}

// preparation plans the recovery of one shard.
type preparation struct {
	service *Service
	order   *brokerapi.Preparation
	target  brokerapi.ShardTarget
	ref     control.ShardRef

	plan control.ShardRecovery
	seed *Seed  // nil if the shard stays as it is
	end  uint64 // see [brokerapi.PreparedShard.End]
}

func (p *preparation) newCore() *shard.Core { return p.service.cfg.NewCore(&p.order.Log) }

func (p *preparation) run(ctx context.Context) (err error) {
	if err := p.checkFormat(ctx); err != nil {
		return err
	}
	// The objects first: one that the leader uploads after the view was taken would look like another history.
	var found storedShard
	if err := found.listObjects(ctx, p.service.cfg.Store, p.ref); err != nil {
		return err
	}
	own, err := p.awaitCopy(ctx)
	if err != nil {
		return err
	}
	if seed := p.service.taken(p.order.Request.Attempt, p.ref); seed != nil {
		p.plan, err = seed.outcome()
		if err != nil || p.plan.State == control.RecoveryDone {
			return err
		}
	}
	p.plan = control.ShardRecovery{Shard: p.ref.Shard}
	switch {
	case own.View != nil:
		found.current = newHistory(fmt.Sprint(p.ref.Shard, "-current"), own.View)
		found.histories = append(found.histories, found.current)
		p.end = found.current.End.Offset
	case own.Damaged:
		p.lose("its damaged files may have records that were never uploaded, which `margay log fetch` and `margay log repair` keep")
	case p.target.Loss != "":
		p.lose(p.target.Loss)
	}
	if err := found.findHistories(ctx, p.newCore); err != nil {
		return err
	}
	if err := p.joinParts(ctx, &found); err != nil {
		return err
	}
	if err := p.decide(ctx, &found); err != nil {
		return err
	}
	return p.storeJoined(ctx, &found)
}

// checkFormat refuses objects that the cluster's format version does not permit. A recovery never raises it.
func (p *preparation) checkFormat(ctx context.Context) error {
	if p.service.cfg.SharedIDs() {
		return nil
	}
	d, err := readDescription(ctx, p.service.cfg.Store, p.ref)
	if d.sharesIDs() {
		return fmt.Errorf("its objects need format version %d: run `margay format raise %[1]d --yes`", control.FormatSharedIDs)
	}
	return err
}

func (p *preparation) lose(what ...string) { p.plan.Losses = append(p.plan.Losses, what...) }

// awaitCopy waits until a shard that the broker leads is as the catalog knows it.
func (p *preparation) awaitCopy(ctx context.Context) (Copy, error) {
	if !p.target.Leads {
		return Copy{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, openWait)
	defer cancel()
	for {
		c, ok := p.service.cfg.Copy(p.ref)
		if ok && (c.View == nil || (c.View.Tiered() && c.View.Generation >= p.target.Generation)) {
			return c, nil
		}
		if !wait.Sleep(ctx, openPoll) {
			return Copy{}, errors.New("it does not open: see `margay status` and the broker's log")
		}
	}
}

func (p *preparation) decide(ctx context.Context, found *storedShard) (err error) {
	among := contenders(found.histories)
	if len(among) == 0 { // the shard has neither files nor objects
		among = []*history{{core: p.newCore()}}
	}
	p.plan.Histories = choices(among)
	for _, o := range found.damaged {
		p.lose(fmt.Sprintf("object %s is damaged", o.name))
	}
	switch chosen := choose(among, p.wanted(found)); chosen {
	case nil:
		p.plan.State = control.RecoveryUndecided
		return nil
	case found.current:
		err = p.fillHoles(ctx, found)
	default:
		err = p.replace(ctx, found, chosen)
	}
	switch {
	case len(p.plan.Losses) > 0 && !p.order.Request.AcceptLoss:
		p.plan.State = control.RecoveryLossy
	case p.seed == nil:
		p.plan.State = control.RecoveryComplete
	default:
		p.plan.State = control.RecoveryReady
	}
	return err
}

// wanted returns the operator's choices. The id of a history that was recovered earlier means the current one.
func (p *preparation) wanted(found *storedShard) []string {
	ids := p.order.Request.Histories
	for _, o := range found.objects {
		if found.current != nil && slices.Contains(ids, idOf(o.name)) && found.current.hasName(o) {
			return append(slices.Clone(ids), found.current.id)
		}
	}
	return ids
}

// newSeed returns a seed whose generation is above known, the catalog's and every uploader's.
func (p *preparation) newSeed(found *storedShard, known uint64) *Seed {
	known = max(known, p.target.Generation)
	for _, o := range found.objects {
		known = max(known, o.name.Generation)
	}
	return &Seed{generation: nextGeneration(known, p.service.cfg.Now()), newCore: p.newCore}
}

// fillHoles plans to keep the current log, and to add the objects of its holes.
func (p *preparation) fillHoles(ctx context.Context, found *storedShard) error {
	h := found.current
	p.plan.FromOffset, p.plan.ToOffset = h.start.Offset, h.End.Offset
	seed := p.newSeed(found, h.Generation())
	for hole := range h.manifest.Holes() {
		rows, err := found.rows(ctx, h, hole.From.Sequence, hole.To.Sequence)
		if err != nil {
			return err
		}
		seed.rows = append(seed.rows, rows...)
	}
	if len(withRows(h.manifest, seed.rows)) > len(h.manifest.Rows) {
		p.seed = seed
	}
	return nil
}

// replace plans to continue a history in the store, in place of any files.
func (p *preparation) replace(ctx context.Context, found *storedShard, h *history) error {
	d, err := readDescription(ctx, p.service.cfg.Store, p.ref)
	if err != nil {
		return err
	}
	var generation uint64
	knowsStart := false
	for _, s := range d.spans() {
		described := s.extent()
		h.start = h.startAfter(described)
		generation = max(generation, described.Generation())
		// A description is not written again for new records, but it is for a new generation.
		reachesEnd := described.continues(h.extent) || described.Generation() == h.Generation()
		knowsStart = knowsStart || reachesEnd
	}
	p.seed = p.newSeed(found, generation)
	if own := found.current; own != nil {
		h.start = h.startAfter(own.extent)
		p.plan.Replaced = own.ownRecords(h)
		if p.plan.Replaced == 0 { // the operator has not agreed to give up any record
			p.seed.onlyUpTo = new(own.End.Offset)
		}
	}
	rows, err := found.rows(ctx, h, h.start.Sequence, h.End.Sequence)
	if err != nil {
		return err
	}
	// Retention usually deletes objects after the last upload. Only this history's description rules that out.
	if !knowsStart && len(rows) > 0 {
		h.start = later(h.start, found.oldest(h, rows[0]))
	}
	p.lose(h.missing(rows)...)
	if p.target.Leads { // a new stream gets the store's settings
		p.lose(d.lowerLimits(&p.order.Log)...)
	}
	// The writer of an undescribed history may have raised the limits of a backup or of an old description.
	if !knowsStart && limitsOf(&p.order.Log).exceededBy(rows, p.service.cfg.Now()) {
		p.lose(outdatedLimits(p.target.Leads))
	}
	p.plan.FromOffset, p.plan.ToOffset = h.start.Offset, max(h.End.Offset, h.start.Offset)
	// The log's own time, if it has one: a wrong clock must not expire its records.
	now := cmp.Or(h.lastAppend, p.service.cfg.Now().UnixMicro())
	p.seed.batches, p.plan.Aborted = h.core.Seed(now, shard.Seed{
		Generation: p.seed.generation, Rows: rows, Start: h.start, Lossy: len(p.plan.Histories) > 0,
	})
	return nil
}
