// SPDX-License-Identifier: Apache-2.0

package timeindex

import (
	"cmp"
	"context"
	"slices"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/wire/batch"
)

// Query selects a record among those that a subscription from the earliest offset delivers.
type Query struct {
	// Millis selects the first record whose timestamp is at least this, in Unix milliseconds. It must not
	// be negative.
	Millis int64
	// Largest selects, among those, the first one with the greatest timestamp instead.
	Largest bool

	StartSequence, StartOffset uint64 // the log's start
	Mark                       uint64 // the high-water mark, as a sequence
	Now                        int64  // time at which TTLs are judged, in Unix microseconds
	// Relocated reports whether a relocated record below the start is still delivered. It is nil if
	// the log relocates nothing.
	Relocated func(offset uint64) (bool, error)
	// Job, if set, is the search's job in the history pool.
	Job *historypool.Job
}

// Match is the result of a search.
type Match struct {
	Offset uint64
	Millis int64
}

// search is a search in progress.
type search struct {
	Query
	index *Index
	best  Match
	found bool
}

// candidate is a part of a segment or block, and the best match that it could hold.
type candidate struct {
	bound       Match
	relocated   bool
	segment     *segmentIndex
	row         *batch.TierRow // replaces segment for one that is only in the store
	from, until uint64         // sequences of a block
}

// Find returns the record that a query selects, if there is one. It first indexes the segments that it
// needs, and keeps that progress if ctx ends. If the log's start moves meanwhile, the caller must
// discard the result.
func (x *Index) Find(ctx context.Context, q Query) (m Match, found bool, err error) {
	select {
	case x.lock <- struct{}{}:
		defer func() { <-x.lock }()
	case <-ctx.Done():
		return Match{}, false, ctx.Err()
	}
	if x.closed {
		return Match{}, false, ErrClosed
	}
	x.job = q.Job
	s := search{Query: q, index: x}
	if err := s.run(ctx); err != nil {
		return Match{}, false, err
	}
	return s.best, s.found, nil
}

func (s *search) run(ctx context.Context) error {
	infos := s.index.log.Segments()
	if len(infos) == 0 {
		return nil
	}
	s.index.forgetDeleted(infos[0].BaseSequence)
	// If offsets rise through the log, the first match ends the search, and the rest needs no index yet.
	inOrder := !s.Largest && s.Relocated == nil
	candidates := s.archivedCandidates(infos[0].BaseSequence)
	for i, info := range infos {
		if info.NextSequence <= s.StartSequence || info.BaseSequence >= s.Mark {
			continue
		}
		if inOrder {
			if err := s.visit(ctx, candidates, s.searchSegment); err != nil || s.found {
				return err
			}
			candidates = candidates[:0]
		}
		segment, err := s.index.extend(ctx, info, i+1 < len(infos), s.Mark)
		if err != nil {
			return err
		}
		candidates = s.consider(candidates, &segment.total, candidate{segment: segment})
		if s.Relocated != nil {
			candidates = s.consider(candidates, &segment.total, candidate{segment: segment, relocated: true})
		}
	}
	return s.visit(ctx, candidates, s.searchSegment)
}

// consider appends c if its part of b may hold a match.
func (s *search) consider(candidates []candidate, b *block, c candidate) []candidate {
	part := b.part(c.relocated)
	c.bound = Match{Offset: part.MinOffset, Millis: part.MaxMillis}
	if !s.improves(c.bound) || (c.relocated && c.bound.Offset >= s.StartOffset) {
		return candidates
	}
	return append(candidates, c)
}

// visit searches the most promising candidates first, until none can improve on the best match.
func (s *search) visit(ctx context.Context, candidates []candidate, f func(context.Context, candidate) error) error {
	slices.SortFunc(candidates, func(a, b candidate) int { return s.compare(a.bound, b.bound) })
	for _, c := range candidates {
		if !s.improves(c.bound) {
			break
		}
		if err := f(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

func (s *search) searchSegment(ctx context.Context, c candidate) error {
	blocks, end, err := s.blocksOf(ctx, c)
	if err != nil {
		return err
	}
	var candidates []candidate
	for i := range blocks {
		until := end
		if i+1 < len(blocks) {
			until = blocks[i+1].Sequence
		}
		in := candidate{relocated: c.relocated, from: max(blocks[i].Sequence, s.StartSequence), until: min(until, s.Mark)}
		candidates = s.consider(candidates, &blocks[i], in)
	}
	return s.visit(ctx, candidates, s.searchBlock)
}

// blocksOf returns the blocks of a candidate's segment, and the sequence after them.
func (s *search) blocksOf(ctx context.Context, c candidate) (blocks []block, end uint64, err error) {
	if c.row != nil {
		blocks, err = s.index.archivedBlocks(ctx, *c.row)
		return blocks, c.row.ToSequence, err
	}
	blocks, err = s.index.blocksOf(ctx, c.segment)
	return blocks, c.segment.next, err
}

func (s *search) searchBlock(ctx context.Context, c candidate) error {
	var matches []Match
	collect := func(metas *batch.Metas, m *batch.Meta) {
		match := Match{Offset: metas.Offset(), Millis: millisOf(m)}
		expired := m.TTL > 0 && metas.AppendTime()+m.TTL.Microseconds() <= s.Now
		// Below the start only relocated records count, and from it on only the originals.
		if s.improves(match) && !expired && c.relocated == (match.Offset < s.StartOffset) {
			matches = append(matches, match)
		}
	}
	err := s.index.eachBatch(ctx, c.from, c.until, func(b batch.Batch) error {
		if b.IsCarried() != c.relocated {
			return nil
		}
		return eachRecord(b, collect)
	})
	if err != nil {
		return err
	}
	slices.SortFunc(matches, s.compare)
	for _, m := range matches {
		delivered := true
		if c.relocated {
			if delivered, err = s.Relocated(m.Offset); err != nil {
				return err
			}
		}
		if delivered {
			s.best, s.found = m, true
			break
		}
	}
	return nil
}

// improves reports whether m is a better match than the best so far.
func (s *search) improves(m Match) bool {
	return m.Millis >= s.Millis && (!s.found || s.compare(m, s.best) < 0)
}

// compare orders matches, the best first.
func (s *search) compare(a, b Match) int {
	if s.Largest && a.Millis != b.Millis {
		return cmp.Compare(b.Millis, a.Millis)
	}
	return cmp.Compare(a.Offset, b.Offset)
}
