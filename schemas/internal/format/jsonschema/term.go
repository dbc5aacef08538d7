// SPDX-License-Identifier: Apache-2.0

package jsonschema

import (
	"fmt"
	"slices"

	library "github.com/santhosh-tekuri/jsonschema/v6"

	"margay.dev/schemas/internal/format/jsonvalue"
)

// term is a schema in a form that can be compared: one kind of constraint, or a combination of
// terms. References are resolved. The terms of properties and items are in [Schema.terms].
type term struct {
	op     op
	schema *library.Schema // holds the keywords; nil in the two constants
	typ    string          // JSON type of a typed term
	values map[string]bool // canonical texts of an enumerated term
	parts  []*term         // operands of a combination or a negation
}

type op uint8

const (
	anything op = iota
	nothing
	typed       // one JSON type, with its keywords
	enumerated  // enum or const
	negated     // not
	conditional // if, then and else
	allOf
	anyOf
	oneOf
)

var (
	anyValue = &term{op: anything}
	noValue  = &term{op: nothing}
)

func (t *term) isUnion() bool { return t.op == anyOf || t.op == oneOf }

func (t *term) String() string {
	if t.op == typed {
		return t.typ
	}
	return [...]string{
		anything: "any value", nothing: "no value", enumerated: "an enum", negated: `"not"`,
		conditional: `"if"`, allOf: `"allOf"`, anyOf: "several alternatives", oneOf: "one of several alternatives",
	}[t.op]
}

type builder struct {
	stray map[*library.Schema]string
	terms map[*library.Schema]*term // nil while the term is being built
	cycle *library.Schema
}

func buildTerms(all []*library.Schema, stray map[*library.Schema]string) (map[*library.Schema]*term, error) {
	b := builder{stray: stray, terms: map[*library.Schema]*term{}}
	for _, s := range all {
		b.build(s)
	}
	if b.cycle != nil {
		// Such a schema has no meaning, and a comparison would find that it reads everything.
		return nil, fmt.Errorf("%s: the schema refers to itself outside any property or item", shorten(b.cycle.Location))
	}
	return b.terms, nil
}

func (b *builder) build(s *library.Schema) *term {
	t, seen := b.terms[s]
	if seen && t == nil {
		b.cycle = s
		return anyValue
	}
	if !seen {
		b.terms[s] = nil
		t = combine(allOf, s, b.conjuncts(s))
		b.terms[s] = t
	}
	return t
}

func (b *builder) buildAll(schemas []*library.Schema) []*term {
	terms := make([]*term, len(schemas))
	for i, s := range schemas {
		terms[i] = b.build(s)
	}
	return terms
}

func combine(op op, s *library.Schema, parts []*term) *term {
	switch len(parts) {
	case 0:
		return anyValue
	case 1:
		return parts[0]
	}
	return &term{op: op, schema: s, parts: parts}
}

// conjuncts returns the terms that a value must all satisfy.
func (b *builder) conjuncts(s *library.Schema) []*term {
	if s.Bool != nil && !*s.Bool {
		return []*term{noValue}
	}
	if s.Ref != nil && s.DraftVersion < 2019 { // $ref hides its siblings
		return []*term{b.build(s.Ref)}
	}
	parts := typedTerms(s)
	if len(parts) == 0 && b.stray[s] != "" {
		parts = []*term{{op: typed, schema: s, typ: "array"}}
	}
	if s.Enum != nil {
		parts = append(parts, enumeration(s, s.Enum.Values...))
	}
	if s.Const != nil {
		parts = append(parts, enumeration(s, *s.Const))
	}
	if s.Not != nil {
		parts = append(parts, &term{op: negated, schema: s, parts: []*term{b.build(s.Not)}})
	}
	if s.If != nil {
		parts = append(parts, &term{op: conditional, schema: s})
	}
	parts = append(parts, b.buildAll(slices.Concat(references(s), s.AllOf))...)
	parts = append(parts, combine(anyOf, s, b.buildAll(s.AnyOf)), combine(oneOf, s, b.buildAll(s.OneOf)))
	return slices.DeleteFunc(parts, func(t *term) bool { return t == anyValue })
}

func enumeration(s *library.Schema, values ...any) *term {
	t := &term{op: enumerated, schema: s, values: map[string]bool{}}
	for _, value := range values {
		t.values[jsonvalue.Canonical(value)] = true
	}
	return t
}

// typedTerms returns the conjuncts for "type" and the keywords of each type. Without "type", it
// infers the types from those keywords, as Confluent does.
func typedTerms(s *library.Schema) []*term {
	declared := s.Types != nil && !s.Types.IsEmpty()
	var names []string
	if declared {
		names = s.Types.ToStrings()
	} else {
		names = impliedTypes(s)
	}
	terms := make([]*term, len(names))
	for i, name := range names {
		terms[i] = &term{op: typed, schema: s, typ: name}
	}
	if declared {
		return []*term{combine(anyOf, s, terms)}
	}
	return terms
}

func impliedTypes(s *library.Schema) []string {
	var names []string
	if s.Properties != nil || s.PatternProperties != nil || s.AdditionalProperties != nil || s.UnevaluatedProperties != nil ||
		s.Required != nil || s.PropertyNames != nil || s.MinProperties != nil || s.MaxProperties != nil ||
		s.Dependencies != nil || s.DependentRequired != nil || s.DependentSchemas != nil {
		names = append(names, "object")
	}
	if s.Items != nil || s.Items2020 != nil || s.PrefixItems != nil || s.UnevaluatedItems != nil ||
		s.Contains != nil || s.MinItems != nil || s.MaxItems != nil || s.UniqueItems {
		names = append(names, "array")
	}
	if s.MinLength != nil || s.MaxLength != nil || s.Pattern != nil || formatName(s) != "" {
		names = append(names, "string")
	}
	if s.Minimum != nil || s.Maximum != nil || s.ExclusiveMinimum != nil || s.ExclusiveMaximum != nil || s.MultipleOf != nil {
		names = append(names, "number")
	}
	return names
}

// formatName is empty unless the draft makes "format" an assertion.
func formatName(s *library.Schema) string {
	if s.Format == nil {
		return ""
	}
	return s.Format.Name
}
