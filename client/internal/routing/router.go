// SPDX-License-Identifier: Apache-2.0

// Package routing connects a client to the leaders of shards. It keeps one shared connection to each
// broker, and further ones on demand. It also caches the routes of the logs in use.
//
// A killed or frozen leader cannot report that it was replaced. The router therefore follows the
// routes through several brokers at once, and interrupts work on a [Target] as soon as any of them
// reports a change. With a single node there is no routing: all traffic goes to the seed addresses,
// and routes are followed only to learn of added shards and deleted logs.
package routing

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client/internal/link"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// seeds is the pseudo-address of whichever seed broker responds first.
const seeds = ""

// suspectAfter is how long a broker may leave a ping unanswered before new requests prefer another.
const suspectAfter = 500 * time.Millisecond

// Router is safe for concurrent use.
type Router struct {
	cfg    link.Config
	seed   *link.Link    // the link on which the router sends its requests
	hello  *wire.HelloOk // the broker's greeting on the first connection
	scheme string        // URL scheme of the first connection; prefixed to the addresses that brokers report

	features atomic.Uint64 // see [Router.Offers]

	grown atomic.Bool // see [Router.notice]
	reads atomic.Bool // a leader has been used for more than publishing; written under mu

	ctx    context.Context //nolint:containedctx // the router's lifetime, ended by Close
	cancel context.CancelFunc
	wg     sync.WaitGroup

	followersFree chan struct{} // see [Router.awaitFirstLeader]
	freeFollowers func()        // closes followersFree once

	mu        sync.Mutex
	links     map[linkKey]*link.Link
	closing   []*link.Link // the links that Close has taken
	logs      map[batch.LogID]*logRoutes
	watches   map[batch.LogID]map[*shardWatch]struct{}
	brokers   []string
	preferred string // the broker for requests that need no leader
	followers []*follower
	unwatch   func() // ends [Router.watchSeed]
	spares    spares
	// widenedUntil is when the third follower of a client that only publishes stops; zero if there is none.
	widenedUntil time.Time
	usedLeader   string // the latest that [Router.Resolve] has returned
	sweeps       int    // remaining rounds of the search for unused connections
}

// Connect connects to one of the seeds in cfg.Addresses and discovers the other brokers.
func Connect(ctx context.Context, cfg link.Config) (*Router, error) {
	r := &Router{cfg: cfg, logs: map[batch.LogID]*logRoutes{}}
	r.cfg.Shared, r.cfg.PathNarrowed, r.cfg.Silent = true, r.PathNarrowed, r.FollowWidely
	r.cfg.DialEnded = r.noteDialEnded
	r.seed = link.New(r.cfg)
	r.followersFree = make(chan struct{})
	r.freeFollowers = sync.OnceFunc(func() { close(r.followersFree) })
	r.watches = map[batch.LogID]map[*shardWatch]struct{}{}
	r.links = map[linkKey]*link.Link{sharedKey(seeds): r.seed}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	conn, err := r.seed.Conn(ctx)
	if err != nil {
		r.Close()
		return nil, err
	}
	r.hello = &conn.Hello
	r.noteFeatures(r.hello)
	if scheme, _, ok := strings.Cut(conn.Address, "://"); ok {
		r.scheme = scheme + "://"
	}
	if r.Clustered() {
		r.watchSeed(r.discover(ctx, conn.Waits().Patience()))
	}
	if r.Clustered() && conn.Waits().Far() {
		// Their connections are dialed during the first lookup, and one of them leads to its leader.
		r.mu.Lock()
		r.widen()
		r.spares.signAt = time.Now()
		r.mu.Unlock()
	}
	return r, nil
}

// Waits returns the waits for work whose broker is not known yet.
func (r *Router) Waits() link.Waits { return r.waitsFor(seeds) }

func (r *Router) waitsFor(address string) link.Waits { return r.cfg.Pacer.Waits(r.scheme + address) }

// Brokers returns the addresses of the cluster's brokers, as last reported by one of them.
func (r *Router) Brokers() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	addresses := make([]string, len(r.brokers))
	for i, address := range r.brokers {
		addresses[i] = r.scheme + address
	}
	return addresses
}

// Close closes all connections and waits for the router's goroutines.
func (r *Router) Close() {
	r.mu.Lock()
	r.cancel()
	for _, l := range r.links {
		r.closing = append(r.closing, l)
		r.wg.Go(l.Close)
	}
	r.links = nil
	r.mu.Unlock()
	r.wg.Wait()
}

// Clustered reports whether the client is connected to a cluster rather than a single node.
// It can change from false to true.
func (r *Router) Clustered() bool { return r.hello.Features.Has(wire.FeatureRouting) || r.grown.Load() }

// notice starts routing if a single node has become a cluster since the client connected. Its leaders
// will move, and it redirects the client from then on.
func (r *Router) notice(conn *link.Conn) {
	if conn.Hello.Features.Has(wire.FeatureRouting) && !r.Clustered() && r.grown.CompareAndSwap(false, true) {
		r.mu.Lock()
		r.startFollowers()
		r.mu.Unlock()
	}
}

// Offers reports whether the brokers serve a feature. It is cheap enough for each record.
//
// The result follows the format version while any log is followed: it is the latest word of a followed
// broker. A broker that lags behind a rise corrects its word on the same lane, or the lane fails and another
// broker is followed.
func (r *Router) Offers(feature wire.Features) bool {
	return wire.Features(r.features.Load()).Has(feature)
}

func (r *Router) noteFeatures(hello *wire.HelloOk) { r.features.Store(uint64(hello.Features)) }

// Hello returns the features and limits of the seed broker.
func (r *Router) Hello() *wire.HelloOk {
	if conn := r.seed.Current(); conn != nil {
		return &conn.Hello
	}
	return r.hello
}

// Any returns a target for requests that every broker can serve.
func (r *Router) Any() *Target {
	r.mu.Lock()
	defer r.mu.Unlock()
	return &Target{r: r, Address: r.responsive()}
}

// responsive returns the preferred broker. It first passes over those that are known to be silent, unless
// all are. The caller holds r.mu.
func (r *Router) responsive() string {
	if r.preferred == seeds && r.seedsAddNothing() {
		r.preferred = r.brokers[max(slices.Index(r.brokers, r.usedLeader), 0)]
	}
	first := r.preferred
	for range len(r.brokers) + 1 {
		if conn := r.sharedConn(r.preferred); conn == nil || !conn.SilentFor(suspectAfter) {
			return r.preferred
		}
		r.preferNext()
	}
	r.preferred = first
	return first
}

// Avoid makes [Router.Any] choose the next broker, if it still chooses the one at address.
func (r *Router) Avoid(address string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.preferred == address {
		r.preferNext()
	}
}

// preferNext is called with r.mu held.
func (r *Router) preferNext() {
	next := slices.Index(r.brokers, r.preferred) + 1
	if r.preferred == seeds && len(r.brokers) > 1 && r.seedConn(r.brokers[0]) != nil {
		next++
	}
	switch {
	case next < len(r.brokers):
		r.preferred = r.brokers[next]
	case r.seedsAddNothing():
		r.preferred = r.brokers[0]
	default:
		r.preferred = seeds
	}
}

// seedsAddNothing reports whether the seed link would have to dial, and could reach only brokers that have
// links of their own. The caller holds r.mu.
func (r *Router) seedsAddNothing() bool {
	return r.seed.Current() == nil && !slices.ContainsFunc(r.cfg.Addresses, r.unlisted)
}

// unlisted reports whether an address with a scheme is missing from the list of brokers. The caller holds r.mu.
func (r *Router) unlisted(address string) bool {
	return !slices.ContainsFunc(r.brokers, func(broker string) bool { return r.scheme+broker == address })
}

// Unreachable returns why a class of traffic has no connection to the leader of one of the shards, or
// nil if no such failure is known. Without shards, it covers the whole log. If no leader is known, as for
// the zero log, it covers the broker that [Router.Any] chooses.
func (r *Router) Unreachable(class link.Class, log batch.LogID, shards ...uint32) *code.Error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, address := range r.addressesOf(log, shards) {
		key := sharedKey(address)
		if shared := r.sharedConn(address); shared != nil {
			if r.takes(shared, class) || shared.Tolerates(class) {
				continue
			}
			key = furtherKey(address, class)
		}
		l := r.links[key]
		if l == nil {
			continue
		}
		if err := l.Unreachable(); err != nil {
			return err
		}
	}
	return nil
}

// addressesOf returns the brokers that [Router.Unreachable] covers. The caller holds r.mu.
func (r *Router) addressesOf(log batch.LogID, shards []uint32) (addresses []string) {
	if l := r.logs[log]; l != nil {
		if len(shards) == 0 {
			shards = slices.Sorted(maps.Keys(l.shards))
		}
		for _, n := range shards {
			if s := l.shards[n]; s != nil && s.Address != "" {
				addresses = append(addresses, s.Address)
			}
		}
	}
	if len(addresses) == 0 {
		return []string{r.preferred}
	}
	return addresses
}
