// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"iter"
	"math/rand/v2"
	"slices"
	"time"

	"margay.dev/cluster/local"
)

// round is one fault, or two that overlap.
type round struct {
	background []kind // faults of the network; they begin first
	outage     []kind // fault of the control plane; it begins before kinds and ends after them
	kinds      []kind
	gap        time.Duration // between the two
	hold       time.Duration // after the last has begun
	seed       uint64
}

// rand returns the source of the choices that depend on the cluster's state. Each round has its
// own, so that they cannot change later rounds.
func (r round) rand() *rand.Rand { return rand.New(rand.NewPCG(r.seed, 0)) }

// deck returns the kinds of fault that the run has.
func (c *Config) deck() []kind {
	return slices.DeleteFunc(kinds(), func(k kind) bool {
		return (len(c.Faults) > 0 && !slices.Contains(c.Faults, k.name)) ||
			(k.name == local.Postgres && c.Store != local.Postgres) ||
			(k.standby && !c.Standby) ||
			(k.tier && !c.Tiered) ||
			(k.site && !c.SecondSite) ||
			(k.kafka && !c.hasKafkaClients()) ||
			(k.separate && c.Store == local.Joined) ||
			(k.joined && c.Store != local.Joined) ||
			(k.links && c.noLinks != nil) ||
			(c.Leaks && !keepsBrokersRunning(k.name))
	})
}

func (c *Config) has(fault string) bool {
	return slices.ContainsFunc(c.deck(), func(k kind) bool { return k.name == fault })
}

// schedule yields rounds without end. Every kind of fault begins a round before any does so again.
func schedule(cfg *Config) iter.Seq[round] {
	return func(yield func(round) bool) {
		rng := rand.New(rand.NewPCG(cfg.Seed, 0))
		deck := cfg.deck()
		for {
			order := rng.Perm(len(deck))
			if at := slices.IndexFunc(order, func(i int) bool { return deck[i].early }); at > 0 {
				order[0], order[at] = order[at], order[0]
			}
			for _, i := range order {
				first, second := deck[i], pick(rng, deck)
				r := round{
					kinds: []kind{first}, seed: rng.Uint64(),
					gap:  time.Millisecond << rng.IntN(12), // often short enough to interrupt a move
					hold: time.Duration(1000+rng.IntN(3000)) * time.Millisecond,
				}
				if rng.IntN(2) == 0 && !first.alone && second.overlaps && second.name != first.name {
					r.kinds = append(r.kinds, second)
				}
				if rng.IntN(8) == 0 { // long enough for timeouts, and for an absent broker to be replaced
					r.hold += 10 * time.Second
				}
				r.outage = drawOutage(rand.New(rand.NewPCG(r.seed, 1)), deck, r)
				r.background = drawBackground(rand.New(rand.NewPCG(r.seed, 2)), deck, r)
				if !yield(r) {
					return
				}
			}
		}
	}
}

func pick[T any](rng *rand.Rand, from []T) T { return from[rng.IntN(len(from))] }
