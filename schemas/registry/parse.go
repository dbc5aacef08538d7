// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"margay.dev/schemas"
	"margay.dev/schemas/registry/internal/state"
	"margay.dev/wire/code"
)

const (
	// parsedBudget bounds the memory of the stored schemas that are kept in parsed form.
	parsedBudget = 32 << 20
	// maxReferencedText is the parser's limit on a schema with its references.
	maxReferencedText = 4 * schemas.MaxText
	// maxProblems ends a comparison with further versions.
	maxProblems = 20
)

// compute runs work that may take long.
func (s *Server) compute(ctx context.Context, work func()) error {
	select {
	case s.parsing <- struct{}{}:
		defer func() { <-s.parsing }()
	case <-ctx.Done():
	}
	if ctx.Err() != nil { // the select may have chosen either
		return code.New(code.Overloaded, "parsing and comparing the schemas has taken too long")
	}
	work()
	return nil
}

// parse parses a request's own schema.
func (s *Server) parse(ctx context.Context, st *state.State, source schemas.Source) (*schemas.Schema, error) {
	return s.parseWithin(ctx, st, source, reservationOf(ctx).forDraft)
}

// parseWithin first reads the references, because they count towards the memory that it reserves.
func (s *Server) parseWithin(ctx context.Context, st *state.State, source schemas.Source, reserve func(context.Context, int64) error) (parsed *schemas.Schema, err error) {
	texts, err := s.referencedTexts(ctx, st, source.References)
	if err != nil {
		return nil, err
	}
	cost := parseCost(source.Format, source.Text)
	for _, text := range texts {
		cost += parseCost(source.Format, text)
	}
	if err := reserve(ctx, cost); err != nil {
		return nil, err
	}
	resolve := func(r schemas.Reference) (schemas.Source, error) {
		target, err := st.Referenced(r)
		if err != nil {
			return schemas.Source{}, err
		}
		referenced := target.Source()
		if referenced.Text = texts[target]; referenced.Text == "" {
			return schemas.Source{}, errReferencesTooLarge()
		}
		return referenced, nil
	}
	if busy := s.compute(ctx, func() { parsed, err = schemas.Parse(source, resolve) }); busy != nil {
		return nil, busy
	}
	return parsed, err
}

// referencedTexts returns the texts that references name, directly or not. It stops once they exceed what the parser
// accepts, and leaves a missing version for the parser to report.
func (s *Server) referencedTexts(ctx context.Context, st *state.State, references []schemas.Reference) (map[*state.Schema]string, error) {
	texts, size := map[*state.Schema]string{}, 0
	for pending := slices.Clone(references); len(pending) > 0 && len(texts) <= schemas.MaxReferences && size <= maxReferencedText; {
		target, err := st.Referenced(pending[0])
		pending = pending[1:]
		if err != nil || texts[target] != "" {
			continue
		}
		whole, err := s.store.WithText(ctx, target)
		if err != nil {
			return nil, err
		}
		texts[target] = whole.Text
		size += len(whole.Text)
		pending = append(pending, target.References...)
	}
	return texts, nil
}

func errReferencesTooLarge() error {
	return state.Errorf(state.InvalidSchema, "the schema has more than %d references or %d MiB of them, directly or not", schemas.MaxReferences, maxReferencedText>>20)
}

// parseStored returns a schema that the caller must drop before its next call.
func (s *Server) parseStored(ctx context.Context, st *state.State, stored *state.Schema) (*schemas.Schema, error) {
	if parsed := s.parsed.get(stored); parsed != nil {
		return parsed, nil
	}
	whole, err := s.store.WithText(ctx, stored)
	if err != nil {
		return nil, err
	}
	parsed, err := s.parseWithin(ctx, st, whole.Source(), reservationOf(ctx).forStored)
	if errors.Is(err, schemas.ErrInvalid) { // the caller's schema is not at fault
		return nil, state.Errorf(state.StoreFailed, "parse the stored schema %d: %v", stored.ID, err)
	} else if err != nil {
		return nil, err
	}
	s.parsed.put(stored, parsed)
	return parsed, nil
}

// problems returns why a schema is incompatible with earlier versions, or nothing.
func (s *Server) problems(ctx context.Context, st *state.State, next *schemas.Schema, level schemas.Level, earlier []*state.Version) ([]string, error) {
	lines := []string{}
	for _, v := range earlier {
		stored, err := st.Schema(v.ID)
		if err != nil {
			return nil, err
		}
		old, err := s.parseStored(ctx, st, stored)
		if err != nil {
			return nil, err
		}
		var found []schemas.Problem
		if err := s.compute(ctx, func() { found = level.Check(next, old) }); err != nil {
			return nil, err
		}
		for _, p := range found {
			lines = append(lines, fmt.Sprintf("version %d: %s", v.Number, p))
		}
		if len(lines) >= maxProblems {
			break
		}
	}
	return lines, nil
}

// parsedSchemas caches parsed schemas. Its key is the stored entry and not the hash, so that nothing of one
// namespace's text can reach another. It is safe for concurrent use.
type parsedSchemas struct {
	budget int
	strict bool // keep no schema that alone exceeds the budget

	mu    sync.Mutex
	all   map[*state.Schema]*schemas.Schema
	bytes int
}

func (p *parsedSchemas) get(stored *state.Schema) *schemas.Schema {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.all[stored]
}

// put evicts at random. A transitive check reads versions in a cycle, which would defeat an order of use.
func (p *parsedSchemas) put(stored *state.Schema, parsed *schemas.Schema) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.all[stored] != nil || (p.strict && parsed.Size() > p.budget) {
		return
	}
	for victim, old := range p.all {
		if p.bytes+parsed.Size() <= p.budget {
			break
		}
		p.bytes -= old.Size()
		delete(p.all, victim)
	}
	if p.all == nil {
		p.all = map[*state.Schema]*schemas.Schema{}
	}
	p.all[stored] = parsed
	p.bytes += parsed.Size()
}
