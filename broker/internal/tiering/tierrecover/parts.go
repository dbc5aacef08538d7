// SPDX-License-Identifier: Apache-2.0

package tierrecover

import (
	"bytes"
	"context"
	"crypto/md5"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"margay.dev/broker/internal/tiering/tierwrite"
	"margay.dev/broker/shard"
	"margay.dev/storage/tier"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// This file recovers the records of segments that were still open. It joins each chain of [tier.Part] into
// an object in memory, which is stored only if the recovery uses it.

// parallelParts is the number of a shard's parts that are downloaded at once. There may be thousands.
const parallelParts = 16

// holds reports whether a part's batches belong to the history.
func (h *history) holds(p tier.Part) bool {
	return h.Holds(p.Name.Generation, shard.LogStart{Sequence: p.Name.To, Offset: p.ToOffset})
}

func (s *storedShard) inSomeHistory(p tier.Part) bool {
	return slices.ContainsFunc(s.histories, func(h *history) bool { return h.holds(p) })
}

// needs reports whether a part has batches that neither the open shard nor an object has.
func (s *storedShard) needs(p tier.Part) bool {
	if s.current != nil && s.current.holds(p) {
		_, inHole := s.current.manifest.Hole(p.Name.To - 1)
		return inHole
	}
	covers := func(o *object) bool { return o.name.From <= p.Name.From && p.Name.To <= o.name.To }
	return !s.inSomeHistory(p) || !slices.ContainsFunc(s.objects, covers)
}

// joinParts adds the objects and histories of the chains. It must follow [storedShard.findHistories].
func (p *preparation) joinParts(ctx context.Context, found *storedShard) error {
	parts := slices.SortedFunc(maps.Keys(found.parts), func(a, b tier.Part) int { return strings.Compare(a.String(), b.String()) })
	for _, chain := range slices.Backward(tier.Chains(parts)) { // the longest first, which may contain the others
		if !found.needs(chain[len(chain)-1]) {
			continue
		}
		if err := p.joinChain(ctx, found, chain); err != nil && !isGone(err) {
			return err
		}
	}
	sortObjects(found.objects)
	if left := slices.DeleteFunc(parts, found.inSomeHistory); len(left) > 0 {
		p.lose(fmt.Sprintf("parts of an open segment are damaged, or follow a lost one (%d from %s on)", len(left), left[0]))
	}
	return nil
}

func (p *preparation) joinChain(ctx context.Context, found *storedShard, chain []tier.Part) error {
	contents, err := downloadParts(ctx, p.service.cfg.Store, chain, found.parts)
	if err != nil || len(contents) == 0 {
		return err
	}
	name, data, err := tierwrite.JoinParts(chain[:len(contents)], contents)
	if err != nil {
		return err
	}
	o := &object{name: name, size: int64(len(data)), joined: data}
	if err := found.place(ctx, o, p.newCore); err != nil {
		return err
	}
	found.objects = append(found.objects, o)
	return nil
}

// downloadParts returns the bytes of a chain's parts, up to the first that is missing or damaged.
func downloadParts(ctx context.Context, store tier.Store, chain []tier.Part, sizes map[tier.Part]int64) ([][]byte, error) {
	contents := make([][]byte, len(chain))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelParts)
	for i, part := range chain {
		g.Go(func() error {
			ctx, cancel := wait.WithStallTimeout(ctx, listTimeout) // a part may be as large as a segment
			defer cancel()
			data, err := tier.GetExact(ctx, store, part.String(), 0, max(sizes[part], 1))
			if err != nil && !isGone(err) {
				return err
			}
			if tier.HashOf(md5.Sum(data)) == part.Name.Hash {
				contents[i] = data
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	if lost := slices.IndexFunc(contents, func(data []byte) bool { return data == nil }); lost >= 0 {
		return contents[:lost], nil
	}
	return contents, nil
}

// storeJoined uploads the joined objects for which the seed has rows. The next leader deletes their parts.
func (p *preparation) storeJoined(ctx context.Context, found *storedShard) error {
	if p.plan.State != control.RecoveryReady || p.order.Request.DryRun {
		return nil
	}
	ctx, cancel := wait.WithStallTimeout(ctx, listTimeout)
	defer cancel()
	store := p.service.cfg.Store
	for _, o := range found.objects {
		if o.joined == nil || !o.admitted {
			continue
		}
		if _, err := p.service.checkOwner(ctx); err != nil {
			return err
		}
		if err := store.Put(ctx, o.name.String(), bytes.NewReader(o.joined), o.size, md5.Sum(o.joined)); err != nil {
			return err
		}
		if err := tier.Verify(ctx, store, tier.Object{Name: o.name.String(), Size: o.size}); err != nil {
			return err
		}
	}
	return nil
}
