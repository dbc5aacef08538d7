// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const pruneAction = "prune the store"

// waitFor returns how long the brokers may take to report the results of an order.
func waitFor(order brokerapi.TierOrder) time.Duration {
	if order.Prune != nil {
		return brokerapi.PruneTimeout + 2*time.Second
	}
	return tierWait
}

// PruneTier lists the objects that no stream uses, and removes those that req permits.
//
//  1. Every live broker lists the store. A shard's leader judges its objects by its manifest.
//  2. The committed catalog decides on the objects without a shard. It is read after the listing, so it
//     has every log that was uploading then.
//  3. The brokers judge again, remove objects for a bounded time, and report what remains.
func (c *Coordinator) PruneTier(ctx context.Context, req control.TierPruneRequest) (control.TierPrune, error) {
	for _, id := range req.Logs {
		if parsed, err := batch.ParseLogID(id); err != nil || parsed.String() != id {
			return control.TierPrune{}, code.New(code.BadRequest, "%s: %.40q is not a log id of 32 lower-case hexadecimal digits", pruneAction, id)
		}
	}
	release, err := c.tier.acquire(ctx)
	if err != nil {
		return control.TierPrune{}, err
	}
	defer release()
	brokers, err := c.tierBrokers(ctx, pruneAction)
	if err != nil {
		return control.TierPrune{}, err
	}
	found, err := c.orderPrune(ctx, brokers, brokerapi.PruneOrder{Logs: req.Logs})
	if err != nil {
		return control.TierPrune{}, err
	}
	var removal brokerapi.PruneOrder
	err = c.store.View(ctx, func(st *store.State) error {
		removal = planRemoval(st, found, req.AcceptLoss)
		return nil
	})
	if err != nil || !req.Remove || len(removal.Logs) == 0 {
		return found.result(), err
	}
	left, err := c.orderPrune(ctx, brokers, removal)
	if err != nil {
		return control.TierPrune{}, err
	}
	found.subtract(left)
	return found.result(), nil
}

// leftovers is the sum of the brokers' results.
type leftovers struct {
	all  map[leftoverKey]*leftover
	more bool
}

type leftoverKey struct{ log, kind string }

type leftover struct {
	control.TierLeftover
	brokers  []string // those that report it
	selected bool     // for removal
}

func (c *Coordinator) orderPrune(ctx context.Context, brokers []string, order brokerapi.PruneOrder) (*leftovers, error) {
	outcomes := c.orderTier(ctx, brokers, brokerapi.TierOrder{Prune: &order})
	sum := &leftovers{all: map[leftoverKey]*leftover{}}
	for _, o := range outcomes {
		switch {
		case o.Problem != "":
			return nil, tierFaults(pruneAction, outcomes)
		case o.Prune == nil:
			return nil, code.New(code.Internal, "%s: %s has reported no result", pruneAction, o.broker)
		}
		sum.add(o.broker, *o.Prune)
	}
	return sum, nil
}

func (s *leftovers) add(broker string, r brokerapi.PruneResult) {
	s.more = s.more || r.Truncated
	for _, reported := range r.Leftovers {
		key := leftoverKey{reported.LogID, reported.Kind}
		l := s.all[key]
		switch {
		case l == nil:
			l = &leftover{TierLeftover: reported}
			s.all[key] = l
		case key.kind == control.LeftoverUnlisted: // all brokers see the same objects, and the last sees the fewest
			l.Objects, l.Bytes = min(l.Objects, reported.Objects), min(l.Bytes, reported.Bytes)
		default:
			l.Objects += reported.Objects
			l.Bytes += reported.Bytes
		}
		l.Kept = cmp.Or(l.Kept, reported.Kept)
		l.brokers = append(l.brokers, broker)
	}
}

// planRemoval selects the leftovers that may be removed, and notes why unlisted ones must stay. If the
// order names no log, there is nothing to remove.
func planRemoval(st *store.State, found *leftovers, acceptLoss bool) brokerapi.PruneOrder {
	order := brokerapi.PruneOrder{Duplicates: true, Strays: acceptLoss, Unlisted: map[string]int{}}
	for _, l := range found.all {
		unlisted := l.Kind == control.LeftoverUnlisted
		if unlisted {
			l.Kept = cmp.Or(l.Kept, unconfirmedBy(st, l.brokers))
		}
		l.selected = l.Kept == "" && (acceptLoss || l.Kind == control.LeftoverDuplicate)
		if !l.selected {
			continue
		}
		order.Logs = append(order.Logs, l.LogID)
		if id, err := batch.ParseLogID(l.LogID); err == nil && unlisted {
			order.Unlisted[l.LogID] = st.Logs[id].Shards
		}
	}
	return order
}

// unconfirmedBy returns a reason to keep unlisted objects, unless every registered broker has reported them.
func unconfirmedBy(st *store.State, brokers []string) string {
	for _, name := range slices.Sorted(maps.Keys(st.Nodes)) {
		if !slices.Contains(brokers, name) {
			return fmt.Sprintf("%s has not confirmed that it has no files of the log: if it is down, start or remove it", name)
		}
	}
	return ""
}

// subtract records the effect of a removal, given what it has left.
func (s *leftovers) subtract(left *leftovers) {
	s.more = s.more || left.more
	for key, l := range s.all {
		if !l.selected {
			continue
		}
		l.Removed = l.Objects
		if rest := left.all[key]; rest != nil {
			l.Removed, l.Kept = max(l.Objects-rest.Objects, 0), rest.Kept
			s.more = s.more || rest.Kept == ""
		}
	}
}

func (s *leftovers) result() control.TierPrune {
	out := control.TierPrune{Leftovers: []control.TierLeftover{}, More: s.more}
	for _, l := range s.all {
		out.Leftovers = append(out.Leftovers, l.TierLeftover)
	}
	slices.SortFunc(out.Leftovers, func(a, b control.TierLeftover) int {
		return cmp.Or(cmp.Compare(a.LogID, b.LogID), cmp.Compare(a.Kind, b.Kind))
	})
	return out
}
