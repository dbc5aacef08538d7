// SPDX-License-Identifier: Apache-2.0

package jsonschema

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"math/big"
	"slices"

	library "github.com/santhosh-tekuri/jsonschema/v6"

	"margay.dev/schemas/internal/format"
)

// equality finds the terms of two schemas that differ only in annotations and in where they are
// defined. The rules of a comparison are incomplete and take many steps, so such terms skip them.
type equality struct {
	reader, writer *Schema
	shapes         map[*term]shape
	verdicts       map[pair]bool
	// steps is separate from the comparison's budget. If it runs out, the rules still get all of theirs.
	steps format.Budget
}

// shape is a term without the content of the terms inside it.
type shape struct {
	label [sha256.Size]byte // hash of the constraints, and of the keyword of each inner term
	inner []*term
}

// equal reports whether two terms have equal labels, and so have all pairs that can be reached from
// them. It visits each pair once, also in a cycle.
func (e *equality) equal(r, w *term) bool {
	root := pair{r, w}
	if e.steps.Exhausted() {
		return false
	}
	if verdict, known := e.verdicts[root]; known {
		return verdict
	}
	if e.shapeOf(r).label != e.shapeOf(w).label {
		return false
	}
	// A new pair counts as equal until a difference is found below it.
	e.verdicts[root] = true
	outer := map[pair][]pair{} // the pairs that directly contain each pair
	var different []pair
	for queue := []pair{root}; len(queue) > 0; queue = queue[1:] {
		p := queue[0]
		readers, writers := e.shapeOf(p.reader), e.shapeOf(p.writer)
		if readers.label != writers.label {
			different = append(different, p)
			continue
		}
		if !e.steps.Spend(4 * (1 + len(readers.inner))) {
			return false
		}
		for i := range readers.inner {
			inner := pair{readers.inner[i], writers.inner[i]}
			outer[inner] = append(outer[inner], p)
			switch verdict, known := e.verdicts[inner]; {
			case !known:
				e.verdicts[inner] = true
				queue = append(queue, inner)
			case !verdict:
				different = append(different, p)
			}
		}
	}
	for ; len(different) > 0; different = different[1:] {
		if p := different[0]; e.verdicts[p] {
			e.verdicts[p] = false
			different = append(different, outer[p]...)
		}
	}
	return e.verdicts[root]
}

func (e *equality) shapeOf(t *term) shape {
	if known, ok := e.shapes[t]; ok {
		return known
	}
	d := description{equality: e, inner: slices.Clone(t.parts)}
	d.text = fmt.Appendf(nil, "%d %s %d %q", t.op, t.typ, len(t.parts), slices.Sorted(maps.Keys(t.values)))
	if t.op == typed || t.op == conditional {
		d.constraints(t.schema)
		d.subschemas(t.schema)
	}
	s := shape{sha256.Sum256(d.text), d.inner}
	e.shapes[t] = s
	return s
}

// description collects a shape. It must cover each keyword that a rule of the comparison reads.
type description struct {
	*equality
	text  []byte
	inner []*term
}

func (d *description) constraints(s *library.Schema) {
	d.text = fmt.Appendf(d.text, " %q %v %q", formatName(s), s.UniqueItems, slices.Sorted(slices.Values(s.Required)))
	d.text = fmt.Appendf(d.text, " %q %q", s.DependentRequired, d.reader.stray[s]+d.writer.stray[s])
	if s.Pattern != nil {
		d.text = fmt.Appendf(d.text, " pattern %q", s.Pattern.String())
	}
	for i, number := range []*big.Rat{
		s.Minimum, s.Maximum, s.ExclusiveMinimum, s.ExclusiveMaximum, s.MultipleOf,
		count(s.MinLength), count(s.MaxLength), count(s.MinItems), count(s.MaxItems),
		count(s.MinContains), count(s.MaxContains), count(s.MinProperties), count(s.MaxProperties),
	} {
		if number != nil {
			d.text = fmt.Appendf(d.text, " %d=%x/%x", i, number.Num(), number.Denom())
		}
	}
}

func (d *description) subschemas(s *library.Schema) {
	for i, value := range []any{
		s.If, s.Then, s.Else, s.PropertyNames, s.AdditionalProperties, s.UnevaluatedProperties,
		s.Contains, laterItems(s), s.UnevaluatedItems,
	} {
		d.add("keyword", fmt.Sprint(i), value)
	}
	for _, item := range prefixItems(s) {
		d.add("item", "", item)
	}
	for _, other := range applied(s) {
		d.add("applied", "", other)
	}
	for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
		d.add("property", name, s.Properties[name])
	}
	patterns := patternProperties(s)
	for _, text := range slices.Sorted(maps.Keys(patterns)) {
		d.add("pattern", text, patterns[text].schema)
	}
	for _, name := range slices.Sorted(maps.Keys(s.DependentSchemas)) {
		d.add("dependent", name, s.DependentSchemas[name])
	}
	for _, name := range slices.Sorted(maps.Keys(s.Dependencies)) {
		d.add("dependency", name, s.Dependencies[name])
	}
}

// add describes a keyword's value: a schema, a boolean, a list of names, or nil.
func (d *description) add(kind, name string, value any) {
	switch v := value.(type) {
	case *library.Schema:
		if v != nil {
			d.text = fmt.Appendf(d.text, " %s %q", kind, name)
			d.inner = append(d.inner, termOf(d.reader, d.writer, v))
		}
	case bool:
		d.text = fmt.Appendf(d.text, " %s %q=%v", kind, name, v)
	case []string:
		d.text = fmt.Appendf(d.text, " %s %q=%q", kind, name, v)
	}
}
