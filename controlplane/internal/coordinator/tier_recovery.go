// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/election"
	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/offsets"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// streamRecovery is one request's view of a recovery. No instance remembers it, so the next request of the
// attempt may go to any, and derives the same jobs unless the catalog has changed.
type streamRecovery struct {
	req     control.RecoverRequest
	log     control.Log
	exists  bool
	targets []brokerapi.ShardTarget   // by shard
	plans   []brokerapi.PreparedShard // by shard
}

// RecoverStream advances the recovery of a stream from the store. Once the brokers have prepared all shards, it
// reduces each to its leader, commits its generation, and reports that it is pending. A later request finds them
// recovered.
func (c *Coordinator) RecoverStream(ctx context.Context, req control.RecoverRequest) (control.Recovery, error) {
	r := &streamRecovery{req: req}
	err := c.prepareRecovery(ctx, r)
	if err == nil && r.isDue() {
		err = c.commitRecovery(ctx, r)
	}
	if errors.Is(err, errPending) {
		return control.Recovery{Pending: true}, nil
	}
	if err != nil {
		return control.Recovery{}, err
	}
	out := control.Recovery{Pending: r.isDue(), Stream: new(control.NewLogDocument(&r.log))}
	for _, p := range r.plans {
		out.Shards = append(out.Shards, p.ShardRecovery)
	}
	return out, nil
}

// isDue reports whether some shard is to change, and none waits for the operator.
func (r *streamRecovery) isDue() bool {
	has := func(state string) bool {
		return slices.ContainsFunc(r.plans, func(p brokerapi.PreparedShard) bool { return p.State == state })
	}
	return !r.req.DryRun && has(control.RecoveryReady) && !has(control.RecoveryUndecided) && !has(control.RecoveryLossy)
}

var historyPattern = regexp.MustCompile(`^(newest|longest|\d{1,4}-([0-9a-f]{8}|current))$`)

func checkHistories(wanted []string) error {
	for _, h := range wanted {
		if !historyPattern.MatchString(h) {
			return refuseRecovery("the history %.40q is neither newest, longest nor an id that a dry run shows", h)
		}
	}
	if slices.Contains(wanted, control.HistoryNewest) && slices.Contains(wanted, control.HistoryLongest) {
		return refuseRecovery("choose either the newest history or the longest")
	}
	return nil
}

func (c *Coordinator) prepareRecovery(ctx context.Context, r *streamRecovery) error {
	deadline := time.Now().Add(storeJobWait)
	id, err := batch.ParseLogID(r.req.ID)
	if err != nil || id.IsZero() {
		return refuseRecovery("%.40q is not the id of a stream", r.req.ID)
	}
	if err := checkHistories(r.req.Histories); err != nil {
		return err
	}
	found, err := c.storedLogs(ctx, deadline, r.req.Attempt, id)
	if err != nil {
		return err
	}
	stored := brokerapi.StoredLog{ID: id}
	if len(found) > 0 {
		stored = found[0]
	}
	err = c.store.View(ctx, func(st *store.State) (err error) {
		if own, known := st.Logs[id]; known {
			r.log, r.exists = own.Log, true
			err = checkExisting(&r.log, &stored, &r.req)
		} else {
			r.log, err = recoveredLog(st, &stored, &r.req)
		}
		if err == nil {
			r.targets, err = c.recoveryTargets(c.newClusterState(st, c.fleetWithOrphans()), r)
		}
		return err
	})
	if err != nil {
		return err
	}
	results, err := c.runStoreJobs(ctx, deadline, r.jobs())
	for _, result := range results {
		r.plans = append(r.plans, result.Shards...)
	}
	slices.SortFunc(r.plans, func(a, b brokerapi.PreparedShard) int { return int(a.Shard) - int(b.Shard) })
	return err
}

func (r *streamRecovery) jobs() map[string]brokerapi.StoreJob {
	jobs := map[string]brokerapi.StoreJob{}
	for _, t := range r.targets {
		if _, ok := jobs[t.Node]; !ok {
			order := &brokerapi.Preparation{Request: r.req, Log: r.log}
			jobs[t.Node] = brokerapi.StoreJob{Attempt: r.req.Attempt, Prepare: order}
		}
		p := jobs[t.Node].Prepare
		p.Shards = append(p.Shards, t)
	}
	return jobs
}

// recoveryTargets chooses the broker that recovers each shard.
func (c *Coordinator) recoveryTargets(s *clusterState, r *streamRecovery) (targets []brokerapi.ShardTarget, err error) {
	if !r.exists {
		return s.newTargets(&r.log)
	}
	for shard := range uint32(r.log.Shards) {
		a, ok := s.Shards[control.ShardRef{Log: r.log.ID, Shard: shard}]
		if !ok {
			return nil, refuseRecovery("%s was deleted", r.log.FullName())
		}
		a.Assignment = s.view.Latest(a.Assignment)
		t := brokerapi.ShardTarget{Shard: shard, Node: a.Leader, Generation: a.Generation, Leads: true}
		if lostMajority := c.local == nil && s.checkPromotion(a, "") == nil; lostMajority {
			t.Node, t.Leads = s.survivor(a), false
			t.Loss = fmt.Sprintf("the copies on %s are down or lost, and may have records that were never uploaded", strings.Join(a.Members(), ", "))
			if len(s.intact(a, isUp)) > 0 || s.hasRemnant(a, t.Node) { // that copy may be ahead of the store
				return nil, refuseRecovery("%s has lost its majority, but a copy is left: first run `margay shard promote`", s.name(a))
			}
		}
		if _, up := s.live[t.Node]; !up {
			return nil, code.New(code.Unavailable, "recover the stream: %s has no leader yet", s.name(a))
		}
		targets = append(targets, t)
	}
	return targets, nil
}

// newTargets spreads the shards of a new log over the brokers. It ignores their load, which could change
// between two requests of one attempt.
func (s *clusterState) newTargets(l *control.Log) (targets []brokerapi.ShardTarget, _ error) {
	var nodes []string
	orphaned := map[uint32]string{}
	for _, node := range slices.Sorted(maps.Keys(s.live)) {
		r := s.live[node]
		if !s.Nodes[node].Draining && !r.unfit() {
			nodes = append(nodes, node)
		}
		if i := slices.IndexFunc(r.Orphans, func(o control.Orphan) bool { return o.ID == l.ID.String() }); i >= 0 {
			for _, shard := range r.Orphans[i].Shards {
				orphaned[shard] = node + " has files of it, which may have records that were never uploaded: see `margay shard attach`"
			}
		}
	}
	if len(nodes) == 0 {
		return nil, code.New(code.Unavailable, "recover the stream: no broker accepts new shards")
	}
	for shard := range uint32(l.Shards) {
		node := nodes[(int(l.ID[0])+int(shard))%len(nodes)]
		targets = append(targets, brokerapi.ShardTarget{Shard: shard, Node: node, Loss: orphaned[shard]})
	}
	return targets, nil
}

func (c *Coordinator) commitRecovery(ctx context.Context, r *streamRecovery) (err error) {
	if !r.exists {
		if err := c.CheckTier(ctx); err != nil {
			return err
		}
	}
	if r.exists {
		err = c.reassign(ctx, func(tx *store.Tx) ([]election.Decision, error) { return c.recoveredShards(tx, r) })
	} else {
		err = c.createRecovered(ctx, r)
	}
	if err == nil && c.AwaitLocal != nil { // or the next request would find the shards as they were
		c.AwaitLocal(ctx, c.store.Head().Version)
	}
	return err
}

func (c *Coordinator) createRecovered(ctx context.Context, r *streamRecovery) error {
	if r.log.CreatedAt.IsZero() {
		r.log.CreatedAt = time.Now().UTC()
	}
	// This is a restore from the store, which lacks the records that were never uploaded.
	if offsets.MaySkip(&r.log) {
		r.log.SkipTo = max(r.log.SkipTo, offsets.Floor(time.Now()))
	}
	_, err := c.store.CreatePlaced(ctx, r.log, func(tx *store.Tx) error {
		decisions, err := c.recoveredShards(tx, r)
		if err != nil {
			return err
		}
		for _, d := range decisions {
			tx.Assign(d.Assignment)
		}
		tx.NoteLostLogs() // a catalog that has lost this stream may have lost other logs too
		return nil
	})
	if errors.Is(err, catalog.ErrExists) { // the next request finds out whether it is this stream
		return errPending
	}
	return err
}

// recoveredShards returns the assignments that make the brokers install what they have prepared. For a
// shard that still has followers, it starts the move that removes them. If a shard's files are replaced, it
// also makes the log skip offsets.
func (c *Coordinator) recoveredShards(tx *store.Tx, r *streamRecovery) (decisions []election.Decision, _ error) {
	s := c.newClusterState(tx.State, c.fleetWithOrphans())
	now, err := c.recoveryTargets(s, r)
	if err != nil {
		return nil, err
	}
	if !slices.Equal(now, r.targets) { // another leader may have records that the plans do not know of
		return nil, errPending
	}
	var replaces bool
	var end uint64
	for _, p := range r.plans {
		if p.State != control.RecoveryReady {
			continue
		}
		node := r.targets[p.Shard].Node
		a := brokerapi.Assignment{Log: r.log.ID, Shard: p.Shard, Leader: node, Generation: p.Generation}
		if c.local == nil {
			if r.exists {
				a = s.view.Latest(tx.Shards[a.Ref()].Assignment)
			}
			switch {
			case election.Isolated(a):
			case !r.targets[p.Shard].Leads: // the operator has accepted the target's loss
			case !s.view.LeaderDamaged(a):
				decisions = append(decisions, isolate(a)...)
				continue
			case !r.req.AcceptLoss:
				return nil, refuseRecovery("the leader of shard %d has a damaged copy: wait until it has healed, or add --accept-loss, "+
					"which abandons the other copies and any acknowledged record that only they have", p.Shard)
			}
			a = s.view.ForceAt(a, node, p.Generation)
		}
		reason := fmt.Sprintf("%s recovers it from the store, up to offset %d", node, p.ToOffset)
		decisions = append(decisions, election.Decision{Assignment: a, Reason: reason})
		replaces = replaces || !p.KeepsLog
		end = max(end, p.End, p.ToOffset)
		for _, h := range p.Histories {
			end = max(end, h.ToOffset)
		}
	}
	// The replaced files may have used the offsets after the log's last skip. The new skip must share the commit
	// of the generation: the old files would otherwise skip too, and use the offsets after the new one.
	if r.exists && replaces {
		tx.SkipOffsetsAfter(r.log.ID, end)
	}
	return decisions, nil
}
