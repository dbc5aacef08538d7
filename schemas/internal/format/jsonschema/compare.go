// SPDX-License-Identifier: Apache-2.0

package jsonschema

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	library "github.com/santhosh-tekuri/jsonschema/v6"

	"margay.dev/schemas/internal/format"
)

// maxComparisonDepth bounds the stack, since two cycles of references can form a very long one.
const maxComparisonDepth = 5000

// A step may read this many bytes of a name or a value.
const bytesPerStep = 64

// Compare returns a reason why reader may refuse a value that writer accepts. The rules compare
// keywords, so they also refuse some changes that are harmless.
func Compare(reader, writer *Schema) []format.Problem {
	for _, s := range []*Schema{reader, writer} {
		if s.broken != nil {
			return []format.Problem{{Reason: "a schema is invalid: " + s.broken.Error()}}
		}
	}
	c := comparison{
		reader: reader, writer: writer,
		verdicts: map[pair]*problem{}, cursors: map[*term]int{}, steps: format.ComparisonSteps,
		equality: equality{
			reader: reader, writer: writer,
			shapes: map[*term]shape{}, verdicts: map[pair]bool{}, steps: format.ComparisonSteps,
		},
	}
	found := c.reads(reader.root, writer.root)
	if c.steps.Exhausted() {
		return []format.Problem{format.TooComplex}
	}
	if found == nil {
		return nil
	}
	path := "#"
	if found.at != nil {
		path = shorten(found.at.Location)
	}
	return []format.Problem{{Path: path + found.keyword, Reason: fmt.Sprintf(found.reason, found.args...)}}
}

// problem is formatted only if it is reported. Most belong to alternatives that are passed over.
type problem struct {
	at      *library.Schema // nil if the reader's term is a constant
	keyword string          // path below at
	reason  string
	args    []any
}

func refuse(at *library.Schema, keyword, reason string, args ...any) *problem {
	return &problem{at, keyword, reason, args}
}

type pair struct{ reader, writer *term }

type comparison struct {
	reader, writer *Schema
	verdicts       map[pair]*problem // nil for a pair that matches, or is assumed to
	matches        []pair            // keys of the nil verdicts, oldest first
	cursors        map[*term]int     // last candidate that matched; in long lists, the next is usually near
	equality       equality
	depth          int
	steps          format.Budget
}

var outOfSteps = &problem{}

// reads returns nil if r accepts every value of w.
//
// A pair that is met again during its own comparison is assumed to match, which ends cycles. If the
// pair then fails, every match found meanwhile may depend on that assumption, and is forgotten.
func (c *comparison) reads(r, w *term) *problem {
	if c.depth > maxComparisonDepth {
		c.steps = -1
	}
	if !c.steps.Spend(2) {
		return outOfSteps
	}
	if r.op == anything || w.op == nothing || c.equality.equal(r, w) {
		return nil
	}
	key := pair{r, w}
	if verdict, known := c.verdicts[key]; known {
		return verdict
	}
	start := len(c.matches)
	c.matches = append(c.matches, key)
	c.verdicts[key] = nil
	c.depth++
	found := c.compare(r, w)
	c.depth--
	if found != nil {
		for _, doubtful := range c.matches[start:] {
			delete(c.verdicts, doubtful)
		}
		c.matches = c.matches[:start]
		c.verdicts[key] = found
	}
	return found
}

func (c *comparison) compare(r, w *term) *problem {
	switch {
	case r.op == allOf:
		return every(r.parts, func(part *term) *problem { return c.reads(part, w) })
	case r.op == oneOf && w.op == anyOf:
		// The writer may be one of the alternatives as a whole, such as a list of types.
		if c.anyCandidate(r, w) == nil {
			return nil
		}
		return refuse(r.schema, "/oneOf", "the reader needs exactly one alternative to match, and the writer does not")
	case w.isUnion():
		return every(w.parts, func(part *term) *problem { return c.reads(r, part) })
	case w.op == allOf || r.isUnion():
		return c.anyCandidate(r, w)
	case r.op != w.op || (r.typ != w.typ && (r.typ != "number" || w.typ != "integer")):
		return mismatch(r, w)
	case r.op == typed:
		return c.keywords(r.typ, r.schema, w.schema)
	case r.op == enumerated:
		return c.values(r, w)
	case r.op == negated:
		if c.reads(w.parts[0], r.parts[0]) != nil {
			return refuse(r.schema, "/not", "the reader excludes more values than the writer")
		}
		return nil
	default:
		return c.conditions(r.schema, w.schema)
	}
}

func mismatch(r, w *term) *problem {
	return refuse(r.schema, "", "the reader accepts %v, and the writer %v", r, w)
}

// every returns the first problem.
func every[T any](items []T, check func(T) *problem) *problem {
	for _, item := range items {
		if found := check(item); found != nil {
			return found
		}
	}
	return nil
}

// anyCandidate succeeds if one of the reader's alternatives reads the writer, or if the reader reads
// one of the writer's conjuncts. The cause of a failure is that of the conjunct at the reader's
// own path, or of the only candidate of the right kind.
func (c *comparison) anyCandidate(r, w *term) *problem {
	var candidates []pair
	if r.isUnion() {
		for _, part := range r.parts {
			candidates = append(candidates, pair{part, w})
		}
	}
	if w.op == allOf {
		for _, part := range w.parts {
			candidates = append(candidates, pair{r, part})
		}
	}
	c.steps.Spend(len(candidates) / 16)
	var causes []*problem
	var counterpart *problem
	start := c.cursors[r]
	for i := range candidates {
		at := (start + i) % len(candidates)
		candidate := candidates[at]
		found := c.reads(candidate.reader, candidate.writer)
		if found == nil || found == outOfSteps {
			c.cursors[r] = at
			return found
		}
		if cr, cw := candidate.reader, candidate.writer; cr.op == cw.op && cr.typ == cw.typ {
			causes = append(causes, found)
			if w.op == allOf && cr.schema.Location == cw.schema.Location {
				counterpart = found
			}
		}
	}
	switch {
	case counterpart != nil:
		return counterpart
	case len(causes) == 1:
		return causes[0]
	case r.isUnion():
		return refuse(r.schema, "", "none of the reader's alternatives accepts the writer's %v", w)
	}
	return refuse(r.schema, "", "the reader requires %v, which the writer does not ensure", r)
}

func (c *comparison) values(r, w *term) *problem {
	var missing []string
	for value := range w.values {
		c.steps.Spend(1 + len(value)/bytesPerStep)
		if !r.values[value] {
			missing = append(missing, value)
		}
	}
	if len(missing) > 0 {
		return refuse(r.schema, "", "the reader does not accept the writer's value %.80s", slices.Min(missing))
	}
	return nil
}

func (c *comparison) conditions(r, w *library.Schema) *problem {
	if !c.equivalent(r.If, w.If) {
		return refuse(r, "/if", "the conditions differ")
	}
	return cmp.Or(c.below(r, "/then", r.Then, w.Then), c.below(r, "/else", r.Else, w.Else))
}

func (c *comparison) termOf(value any) *term { return termOf(c.reader, c.writer, value) }

// termOf returns the term for a keyword's value: a schema of either side, a boolean, or nil.
func termOf(reader, writer *Schema, value any) *term {
	if s, _ := value.(*library.Schema); s != nil {
		return cmp.Or(reader.terms[s], writer.terms[s])
	}
	if allowed, ok := value.(bool); ok && !allowed {
		return noValue
	}
	return anyValue
}

// below compares the values of one keyword, and gives a problem without a path the keyword's.
func (c *comparison) below(parent *library.Schema, keyword string, r, w any) *problem {
	found := c.reads(c.termOf(r), c.termOf(w))
	if found != nil && found.at == nil {
		return refuse(parent, keyword, found.reason, found.args...)
	}
	return found
}

func (c *comparison) equivalent(a, b *library.Schema) bool {
	return c.reads(c.termOf(a), c.termOf(b)) == nil && c.reads(c.termOf(b), c.termOf(a)) == nil
}

// sortedKeys makes the reported problem the same in each run.
func sortedKeys[V any](c *comparison, sets ...map[string]V) []string {
	var keys []string
	for _, set := range sets {
		keys = slices.AppendSeq(keys, maps.Keys(set))
	}
	c.spendOn(keys)
	slices.Sort(keys)
	return slices.Compact(keys)
}

// spendOn pays for hashing or sorting names.
func (c *comparison) spendOn(names []string) {
	for _, name := range names {
		c.steps.Spend(1 + len(name)/bytesPerStep)
	}
}
