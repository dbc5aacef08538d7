// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/election"
	"margay.dev/controlplane/internal/placement"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// voteWait bounds the wait for the votes that show which survivor has the most recent log.
const voteWait = 3 * time.Second

// PromoteShard describes a forced promotion, and applies it if r.Force is set.
func (c *Coordinator) PromoteShard(ctx context.Context, log catalog.Name, shard uint32, r control.PromoteRequest) (out control.Promotion, err error) {
	for began := time.Now(); ; wait.Sleep(ctx, retryPause) {
		err = c.operate(ctx, func(_ *store.Tx, s *clusterState) ([]election.Decision, error) {
			out = control.Promotion{}
			a, err := s.findShard(log, shard)
			if err == nil {
				a.Assignment = s.view.Latest(a.Assignment)
				err = s.checkPromotion(a, r.Node)
			}
			if err != nil {
				return nil, err
			}
			node := cmp.Or(r.Node, s.survivor(a))
			if node == "" { // the survivors report their logs unasked
				return nil, nil
			}
			out = s.promotion(a, node)
			if out.Applied = r.Force; !r.Force {
				return nil, nil
			}
			return []election.Decision{s.force(a, out)}, nil
		})
		if err != nil || out.Node != "" {
			return out, err
		}
		if time.Since(began) > voteWait {
			return out, code.New(code.Conflict, "cannot promote %s shard %d: not every surviving replica has reported its log; try again, or name a broker", log, shard)
		}
	}
}

func (s *clusterState) checkPromotion(a store.Shard, node string) error {
	// A majority that any broker reaches may elect a leader without the control plane.
	running := s.intact(a, func(b placement.Broker) bool { return mayRun(b) || s.reached(b.ID) })
	switch b, known := s.brokers[node]; {
	case len(running) >= placement.Set(a.Assignment).Majority():
		return code.New(code.Conflict, "cannot promote %s: a majority of its replicas (%s) is up, or not yet known to be down", s.name(a), strings.Join(running, ","))
	case node == "":
	case !known:
		return unknownNode(node)
	case !b.Up:
		return code.New(code.Conflict, "cannot promote %s: %s is down", s.name(a), node)
	case len(running) > 0 && !slices.Contains(running, node) && !s.hasRemnant(a, node):
		return code.New(code.Conflict, "cannot promote %s: %s has no intact copy; choose from %s", s.name(a), node, strings.Join(running, ","))
	}
	return nil
}

// reached reports whether any live broker has a link to node.
func (s *clusterState) reached(node string) bool {
	for _, r := range s.live {
		if !slices.Contains(r.Unreachable, node) {
			return true
		}
	}
	return false
}

func isUp(b placement.Broker) bool   { return b.Up }
func mayRun(b placement.Broker) bool { return !b.Down }

// intact returns the members that have their copy and whose brokers satisfy f.
func (s *clusterState) intact(a store.Shard, f func(placement.Broker) bool) []string {
	return slices.DeleteFunc(slices.Clone(a.Members()), func(m string) bool {
		return slices.Contains(a.Lost(), m) || !f(s.brokers[m])
	})
}

// survivor returns the live broker with the most recent copy of a shard, or "" if that is not known
// yet. A lost member is chosen if its files are ahead of every intact copy. If no copy is left, any
// live broker will do.
func (s *clusterState) survivor(a store.Shard) (best string) {
	up := s.intact(a, isUp)
	lost, lostEnd, known := s.bestRemnant(a)
	switch {
	case len(up) < len(s.intact(a, mayRun)):
		return ""
	case !known:
		return ""
	case len(up) == 0 && lost != "":
		return lost
	case len(up) == 0:
		for _, node := range slices.Concat([]string{placement.Set(a.Assignment).Learner}, a.Members(), slices.Sorted(maps.Keys(s.live))) {
			if s.brokers[node].Up {
				return node
			}
		}
	case len(up) == 1 && lost == "":
		return up[0]
	}
	var furthest brokerapi.Position
	for _, node := range up {
		votes := s.live[node].Votes
		i := slices.IndexFunc(votes, func(v brokerapi.Vote) bool { return v.Shard == a.Ref() && v.Generation == a.Generation })
		if i < 0 {
			return ""
		}
		if best == "" || votes[i].Position.Compare(furthest) > 0 {
			best, furthest = node, votes[i].Position
		}
	}
	if lostEnd.Compare(furthest) > 0 {
		return lost
	}
	return best
}

// revive restarts a memory shard whose majority is lost. No operator could do better: the other
// copies ended with their processes.
func (s *clusterState) revive(a store.Shard) []election.Decision {
	if node := s.survivor(a); node != "" {
		return []election.Decision{s.force(a, s.promotion(a, node))}
	}
	return nil
}

func (s *clusterState) promotion(a store.Shard, node string) control.Promotion {
	l, r := s.Logs[a.Log], placement.Set(a.Assignment)
	others := slices.DeleteFunc(slices.Clone(a.Members()), func(m string) bool { return m == node })
	p := control.Promotion{Log: l.FullName(), Shard: a.Shard, Node: node, Abandoned: others}
	switch {
	case !r.Counts(node) && s.hasRemnant(a, node):
		p.Loses = fmt.Sprintf("any acknowledged record that is not on the disk of %s, whose copy counted as lost", node)
	case !r.Counts(node):
		p.Loses = fmt.Sprintf("up to all records, because %s has no intact copy", node)
	default:
		p.Loses = fmt.Sprintf("any acknowledged record that reached %s but not %s", strings.Join(others, " or "), node)
	}
	if l.Tiered {
		p.Loses += "; `margay tier recover` brings back those that were uploaded"
	}
	return p
}

func (s *clusterState) force(a store.Shard, p control.Promotion) election.Decision {
	d := election.Decision{Reason: p.Node + " was promoted by force, which loses " + p.Loses}
	if a.Replication == nil && len(a.Members()) > 0 {
		a.Leader = a.Members()[0] // the broker that lost the only copy may return with it, and must keep it
	}
	d.Assignment = s.view.Force(a.Assignment, p.Node, time.Now())
	return d
}

// remnant returns the end of the lost copy of a shard that node has on disk, or zero if it has none.
// It reports false if node has yet to tell.
func (s *clusterState) remnant(a store.Shard, node string) (end brokerapi.Position, known bool) {
	r, up := s.live[node]
	if !up || r.Applied < a.Version {
		return end, false
	}
	if i := slices.IndexFunc(r.Remnants, func(x brokerapi.Remnant) bool { return x.Shard == a.Ref() }); i >= 0 {
		return r.Remnants[i].Position, !r.Remnants[i].Reading
	}
	return end, true
}

func (s *clusterState) hasRemnant(a store.Shard, node string) bool {
	end, _ := s.remnant(a, node)
	return end.Length > 0
}

// bestRemnant returns the lost member with the most recent copy on disk, or "" if none has a copy.
// It reports false if a broker that may be running has yet to tell.
func (s *clusterState) bestRemnant(a store.Shard) (best string, furthest brokerapi.Position, known bool) {
	if a.Replication == nil || s.Logs[a.Log].Storage == control.StorageMemory {
		return "", furthest, true
	}
	for _, node := range a.Lost() {
		if !mayRun(s.brokers[node]) || !a.Replication.WantsRemnant(node) {
			continue
		}
		end, known := s.remnant(a, node)
		if !known {
			return "", furthest, false
		}
		if end.Compare(furthest) > 0 {
			best, furthest = node, end
		}
	}
	return best, furthest, true
}
