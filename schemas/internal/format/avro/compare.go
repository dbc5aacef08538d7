// SPDX-License-Identifier: Apache-2.0

package avro

import (
	"fmt"
	"slices"

	"margay.dev/schemas/internal/format"
)

// Compare returns the reasons why reader cannot read the records of writer, by the rules of schema
// resolution in Avro's specification.
//
// The library's check has other verdicts than Confluent's: it invents a default for a union that
// starts with null, and refuses a wider decimal. It also takes no budget.
func Compare(reader, writer *Schema) []format.Problem {
	c := comparison{seen: map[[2]*node]bool{}, steps: format.ComparisonSteps}
	c.add(nil, "", reader.root, writer.root)
	for i := 0; i < len(c.pairs) && len(c.problems) < format.MaxProblems; i++ {
		c.compare(c.pairs[i])
		if c.steps.Exhausted() {
			return []format.Problem{format.TooComplex}
		}
	}
	return c.problems
}

// comparison visits each pair of types once. All pairs must match, so their order is free, and a
// queue replaces a recursion that named types could make very deep.
type comparison struct {
	pairs    []*pair
	seen     map[[2]*node]bool
	steps    format.Budget
	problems []format.Problem
}

type pair struct {
	reader, writer *node
	parent         *pair
	step           string // path from the parent
}

func (c *comparison) add(parent *pair, step string, reader, writer *node) {
	key := [2]*node{reader, writer}
	if c.steps.Spend(2) && !c.seen[key] {
		c.seen[key] = true
		c.pairs = append(c.pairs, &pair{reader, writer, parent, step})
	}
}

func (c *comparison) report(p *pair, step, reason string, args ...any) {
	if len(c.problems) >= format.MaxProblems {
		return
	}
	steps := []string{step}
	for ; p != nil; p = p.parent {
		steps = append(steps, p.step)
	}
	c.problems = append(c.problems, format.Problem{Path: format.JoinPath(steps), Reason: fmt.Sprintf(reason, args...)})
}

func (c *comparison) compare(p *pair) {
	r, w := p.reader, p.writer
	switch {
	case w.kind == union:
		for _, branch := range w.branches {
			c.add(p, "", r, branch)
		}
	case r.kind == union:
		if branch := c.branchFor(r, w); branch != nil {
			c.add(p, "", branch, w)
		} else {
			c.report(p, "", "the reader's union has no branch for the writer's %.80s", w.tag())
		}
	case promotes(w, r):
	case r.kind != w.kind:
		c.report(p, "", "the reader's %s cannot hold the writer's %s", r.Type, w.Type)
	case !c.sameName(r, w):
		c.report(p, "", "the reader calls the type %.80s and the writer %.80s; add an alias", r.name, w.name)
	default:
		c.contents(p)
	}
}

func promotes(from, to *node) bool {
	switch from.kind {
	case integer, long, float:
		return from.kind < to.kind && to.kind <= double
	case byteString:
		return to.kind == text
	case text:
		return to.kind == byteString
	default:
		return false
	}
}

func (c *comparison) sameName(r, w *node) bool {
	c.steps.Spend(1 + (len(r.name)+len(w.name))/bytesPerStep)
	_, aliased := slices.BinarySearch(r.aliases, w.name)
	return aliased || r.shortName() == w.shortName()
}

// branchFor returns the branch that a reader would choose: by full name, else by alias or short
// name, else by promotion.
func (c *comparison) branchFor(r, w *node) *node {
	c.steps.Spend(len(w.name) / bytesPerStep)
	if i, ok := r.index[w.tag()]; ok {
		return r.branches[i]
	}
	c.steps.Spend(len(r.branches))
	for _, branch := range r.branches {
		if c.steps.Exhausted() {
			return nil
		}
		if (branch.kind == w.kind && c.sameName(branch, w)) || promotes(w, branch) {
			return branch
		}
	}
	return nil
}

// contents compares two types of the same kind and name.
func (c *comparison) contents(p *pair) {
	r, w := p.reader, p.writer
	switch {
	case r.element != nil:
		c.add(p, "[]", r.element, w.element)
	case r.kind == record:
		for _, f := range r.fields {
			c.field(p, f)
		}
	case r.kind == enum && !r.HasEnumDefault:
		for _, symbol := range w.Symbols {
			c.steps.Spend(1 + len(symbol)/bytesPerStep)
			if _, ok := r.index[symbol]; !ok {
				c.report(p, "", "the reader's enum has neither the symbol %.80s nor a default", symbol)
			}
		}
	case r.Size != w.Size:
		c.report(p, "", "the reader expects %d bytes, and the writer writes %d", r.Size, w.Size)
	case r.isDecimal() && w.isDecimal() && r.Scale != w.Scale:
		// Confluent accepts this, but each value would be read wrong by a power of ten.
		c.report(p, "", "the reader's decimal has scale %d, and the writer's %d", r.Scale, w.Scale)
	}
}

func (c *comparison) field(p *pair, f field) {
	var matches []int
	for _, name := range append([]string{f.name}, f.aliases...) {
		c.steps.Spend(1 + len(name)/bytesPerStep)
		if i, ok := p.writer.index[name]; ok && len(matches) < 2 && !slices.Contains(matches, i) {
			matches = append(matches, i)
		}
	}
	switch {
	case len(matches) == 1:
		c.add(p, "."+f.name, f.typ, p.writer.fields[matches[0]].typ)
	case len(matches) > 1:
		c.report(p, "."+f.name, "the reader's field and its aliases match several of the writer's fields")
	case !f.hasDefault:
		c.report(p, "."+f.name, "the reader's field has no default, and the writer lacks it")
	}
}
