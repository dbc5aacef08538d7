// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// The control plane has no access to the store of tiered logs. It puts an order into the receipts of the
// brokers' heartbeats, and reads the results from their later heartbeats.

const (
	// tierWait bounds the wait for the results of one order. It exceeds a broker's own wait for its store.
	tierWait = 35 * time.Second
	// tierPassLife is how long a passed check admits further logs, so that a manifest's logs share one.
	tierPassLife = 2 * time.Second
)

// errTierRefused is the code for a fault of the store or its settings. Clients repeat a request after
// code.Conflict or code.Unavailable, which would hide the reason until their timeout.
const errTierRefused = code.BadRequest

// tierOrders holds the one order that an instance has in flight.
type tierOrders struct {
	slot    chan struct{} // held by the request that gives orders
	passed  time.Time     // end of the latest check, if it passed; guarded by slot
	current atomic.Pointer[tierOrder]
}

// tierOrder is an order and the brokers that must carry it out.
type tierOrder struct {
	brokerapi.TierOrder
	brokers []string
}

// tierOutcome is one broker's result.
type tierOutcome struct {
	brokerapi.TierResult
	broker string
	store  string // URL of the broker's store; empty if the broker has not reported
}

func newTierOrders() *tierOrders { return &tierOrders{slot: make(chan struct{}, 1)} }

// orderFor returns the order for the receipt of a broker's heartbeat, or nil if there is none.
func (t *tierOrders) orderFor(broker string) *brokerapi.TierOrder {
	if o := t.current.Load(); o != nil && slices.Contains(o.brokers, broker) {
		return &o.TierOrder
	}
	return nil
}

// acquire takes the slot. A receipt has space for one order, so a second would displace the first.
func (t *tierOrders) acquire(ctx context.Context) (release func(), err error) {
	select {
	case t.slot <- struct{}{}:
		return func() { <-t.slot }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// CheckTier returns an error unless every live broker can use the same store. A broker that is down
// does not prevent tiering: its status reports a fault later.
func (c *Coordinator) CheckTier(ctx context.Context) error {
	release, err := c.tier.acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	if time.Since(c.tier.passed) < tierPassLife {
		return nil
	}
	const action = "enable tiering"
	brokers, err := c.tierBrokers(ctx, action)
	if err != nil {
		return err
	}
	if err := tierFaults(action, c.orderTier(ctx, brokers, brokerapi.TierOrder{})); err != nil {
		return err
	}
	c.tier.passed = time.Now()
	return nil
}

// ClaimTier makes the cluster the owner of its brokers' store.
func (c *Coordinator) ClaimTier(ctx context.Context, req control.TierClaimRequest) (control.TierClaim, error) {
	release, err := c.tier.acquire(ctx)
	if err != nil {
		return control.TierClaim{}, err
	}
	defer release()
	const action = "claim the store"
	brokers, err := c.tierBrokers(ctx, action)
	if err != nil {
		return control.TierClaim{}, err
	}
	// Only the first broker ever writes the claim, and only if no broker sees one. If each has a private
	// directory at the same path, the others then stay unclaimed, and a failover cannot strand objects.
	outcomes := c.orderTier(ctx, brokers, brokerapi.TierOrder{})
	if !slices.ContainsFunc(outcomes, func(o tierOutcome) bool { return o.Owned }) {
		outcomes = c.orderTier(ctx, brokers[:1], brokerapi.TierOrder{Claim: true, Force: req.Force})
		if outcomes[0].Problem == "" && len(brokers) > 1 {
			outcomes = c.orderTier(ctx, brokers, brokerapi.TierOrder{})
		}
	}
	if err := tierFaults(action, outcomes); err != nil {
		return control.TierClaim{}, err
	}
	return control.TierClaim{Store: outcomes[0].store, Brokers: brokers}, nil
}

// tierBrokers returns the live brokers in order of name. It fails if there are none, or if they do not all name
// the same store. action begins the error's message.
func (c *Coordinator) tierBrokers(ctx context.Context, action string) (brokers []string, err error) {
	if c.local != nil { // a single node sends no heartbeats, and its broker is up whenever this runs
		err = c.store.View(ctx, func(st *store.State) error {
			brokers = slices.Collect(maps.Keys(st.Nodes))
			return nil
		})
		return brokers, err
	}
	c.awaitExpected(ctx) // just after a start, a broker that is up would otherwise be left out
	var live fleet
	err = c.store.View(ctx, func(st *store.State) error {
		live = c.fleet().live(st)
		return nil
	})
	if err != nil {
		return nil, err
	}
	if len(live) == 0 {
		return nil, code.New(code.Unavailable, "%s: no broker is up", action)
	}
	brokers = slices.Sorted(maps.Keys(live))
	return brokers, checkSameStore(action, brokers, live)
}

// checkSameStore returns an error unless all the brokers have the same tier.url. There must be at least one.
func checkSameStore(action string, brokers []string, live fleet) error {
	without := slices.DeleteFunc(slices.Clone(brokers), func(name string) bool { return live[name].Tier != nil })
	if len(without) > 0 {
		return code.New(errTierRefused, "%s: tier.url is not set on %s: give every broker the same store, and run `margay tier claim`",
			action, strings.Join(without, ", "))
	}
	first := live[brokers[0]].Tier.Store
	for _, name := range brokers {
		if other := live[name].Tier.Store; other != first {
			return code.New(errTierRefused, "%s: tier.url is %s on %s, and %s on %s: give every broker the same store",
				action, first, brokers[0], other, name)
		}
	}
	return nil
}

// storeCheck returns a failed check if logs are tiered and the live brokers name different stores, and
// otherwise none. A copy of a store has a valid claim, so no broker can notice the difference by itself.
func storeCheck(live fleet) []control.StatusCheck {
	users := map[string][]string{} // brokers, by the URL of their store
	for _, name := range slices.Sorted(maps.Keys(live)) {
		if s := live[name].Status; s != nil && s.Tier != nil {
			users[s.Tier.Store] = append(users[s.Tier.Store], name)
		}
	}
	if len(users) < 2 {
		return nil
	}
	var uses []string
	for _, url := range slices.Sorted(maps.Keys(users)) {
		uses = append(uses, fmt.Sprintf("%s on %s", url, strings.Join(users[url], ", ")))
	}
	reason := fmt.Sprintf("tier.url is %s, so each store may hold the only copy of some records: "+
		"correct a mistyped URL, or else stop the brokers, copy all objects into one store, and give that to every broker", strings.Join(uses, " and "))
	return []control.StatusCheck{{Name: control.CheckTier, Advisory: true, Reason: reason}}
}

// orderTier returns an outcome for each of the brokers, in their order. The caller holds the slot.
func (c *Coordinator) orderTier(ctx context.Context, brokers []string, order brokerapi.TierOrder) []tierOutcome {
	order.ID = rand.Text() // heartbeats also report on earlier orders, and on those of other instances
	reports := map[string]*brokerapi.TierReport{}
	switch {
	case c.local == nil:
		c.tier.current.Store(&tierOrder{order, brokers})
		defer c.tier.current.Store(nil)
		c.awaitBrokers(ctx, waitFor(order), func(r report, up bool) bool {
			if !up || !slices.Contains(brokers, r.Node) {
				return true // no result will come from this broker
			}
			reports[r.Node] = r.Tier
			_, done := resultOf(r.Tier, order.ID)
			return done
		})
	case c.LocalTier != nil: // a single node
		reports[brokers[0]] = new(c.LocalTier(ctx, order))
	}
	outcomes := make([]tierOutcome, len(brokers))
	for i, name := range brokers {
		outcomes[i].broker = name
		if result, done := resultOf(reports[name], order.ID); done {
			outcomes[i].TierResult, outcomes[i].store = result, reports[name].Store
		} else {
			outcomes[i].Problem = "did not report on its store in time"
		}
	}
	return outcomes
}

// resultOf returns the result of the order with an id, if r has it. r may be nil.
func resultOf(r *brokerapi.TierReport, id string) (brokerapi.TierResult, bool) {
	if r == nil {
		return brokerapi.TierResult{}, false
	}
	for _, result := range r.Results {
		if result.ID == id {
			return result, true
		}
	}
	return brokerapi.TierResult{}, false
}

// tierFaults returns an error that gives each distinct problem once, with the brokers that have it.
// It returns nil if there is no problem.
func tierFaults(action string, outcomes []tierOutcome) error {
	having := map[string][]string{} // brokers, by problem
	owned := 0
	for _, o := range outcomes {
		if o.Problem != "" {
			having[o.Problem] = append(having[o.Problem], o.broker)
		}
		if o.Owned {
			owned++
		}
	}
	if len(having) == 0 {
		return nil
	}
	var faults []string
	for _, problem := range slices.Sorted(maps.Keys(having)) {
		faults = append(faults, fmt.Sprintf("%s: %s", strings.Join(having[problem], ", "), problem))
	}
	if owned > 0 && owned < len(outcomes) {
		faults = append(faults, "other brokers see the claim, so check that all reach the same bucket or shared directory")
	}
	return code.New(errTierRefused, "%s: %s", action, strings.Join(faults, "; "))
}
