// SPDX-License-Identifier: Apache-2.0

package jsonschema

import (
	"cmp"
	"fmt"
	"maps"
	"math/big"
	"slices"

	library "github.com/santhosh-tekuri/jsonschema/v6"
)

// keywords compares the keywords that apply to one JSON type.
func (c *comparison) keywords(typ string, r, w *library.Schema) *problem {
	c.steps.Spend(len(c.reader.stray[r]) / bytesPerStep)
	if stray := c.reader.stray[r]; stray != "" && stray != c.writer.stray[w] {
		return refuse(r, "/additionalItems", `the keyword differs, and has no rule without "items"`)
	}
	switch typ {
	case "string":
		return stringKeywords(r, w)
	case "number", "integer":
		if !c.steps.Spend(arithmeticSteps(r) + arithmeticSteps(w)) {
			return outOfSteps
		}
		return numberKeywords(r, w)
	case "array":
		return c.array(r, w)
	case "object":
		return c.object(r, w)
	}
	return nil
}

// The signs of the comparison that makes a reader's bound tighter than the writer's.
const (
	lower = 1
	upper = -1
)

func bound(at *library.Schema, keyword string, tighter int, r, w *big.Rat) *problem {
	switch {
	case r == nil:
		return nil
	case w == nil:
		return refuse(at, keyword, "the reader has this bound, and the writer has none")
	case r.Cmp(w) == tighter:
		return refuse(at, keyword, "the reader's bound is tighter than the writer's")
	}
	return nil
}

func count(n *int) *big.Rat {
	if n == nil {
		return nil
	}
	return new(big.Rat).SetInt64(int64(*n))
}

func stringKeywords(r, w *library.Schema) *problem {
	if r.Pattern != nil && (w.Pattern == nil || r.Pattern.String() != w.Pattern.String()) {
		return refuse(r, "/pattern", "the reader has a pattern that the writer does not have")
	}
	if name := formatName(r); name != "" && name != formatName(w) {
		return refuse(r, "/format", "the reader requires the format %s, and the writer does not", name)
	}
	return cmp.Or(
		bound(r, "/minLength", lower, count(r.MinLength), count(w.MinLength)),
		bound(r, "/maxLength", upper, count(r.MaxLength), count(w.MaxLength)),
	)
}

// arithmeticSteps is zero unless a bound has hundreds of digits.
func arithmeticSteps(s *library.Schema) int {
	bits := 0
	for _, number := range []*big.Rat{s.MultipleOf, s.Minimum, s.Maximum, s.ExclusiveMinimum, s.ExclusiveMaximum} {
		if number != nil {
			bits += number.Num().BitLen() + number.Denom().BitLen()
		}
	}
	return bits / 512 * 16
}

func numberKeywords(r, w *library.Schema) *problem {
	if r.MultipleOf != nil && (w.MultipleOf == nil || !new(big.Rat).Quo(w.MultipleOf, r.MultipleOf).IsInt()) {
		return refuse(r, "/multipleOf", "the writer's numbers need not be multiples of the reader's")
	}
	return cmp.Or(
		bound(r, "/minimum", lower, r.Minimum, w.Minimum),
		bound(r, "/maximum", upper, r.Maximum, w.Maximum),
		bound(r, "/exclusiveMinimum", lower, r.ExclusiveMinimum, w.ExclusiveMinimum),
		bound(r, "/exclusiveMaximum", upper, r.ExclusiveMaximum, w.ExclusiveMaximum),
	)
}

func (c *comparison) array(r, w *library.Schema) *problem {
	if r.UniqueItems && !w.UniqueItems {
		return refuse(r, "/uniqueItems", "the reader requires unique items, and the writer does not")
	}
	return cmp.Or(
		bound(r, "/minItems", lower, count(r.MinItems), count(w.MinItems)),
		bound(r, "/maxItems", upper, count(r.MaxItems), count(w.MaxItems)),
		c.items(r, w),
		c.contains(r, w),
		c.unevaluated("/unevaluatedItems", r.UnevaluatedItems, w.UnevaluatedItems, r, w),
	)
}

func (c *comparison) items(r, w *library.Schema) *problem {
	// The last round compares the items that follow both tuples.
	for i := range 1 + max(len(prefixItems(r)), len(prefixItems(w))) {
		if found := c.below(r, "/items", itemAt(r, i), itemAt(w, i)); found != nil {
			return found
		}
	}
	return nil
}

// itemAt returns the keyword's value that applies to an item.
func itemAt(s *library.Schema, i int) any {
	if tuple := prefixItems(s); i < len(tuple) {
		return tuple[i]
	}
	if later := laterItems(s); later != nil || evaluatesElsewhere(s) { // see comparison.unevaluated
		return later
	}
	return s.UnevaluatedItems
}

// laterItems returns the keyword's value that applies to the items after the tuple, or nil.
func laterItems(s *library.Schema) any {
	uniform, _ := s.Items.(*library.Schema)
	if later := cmp.Or(uniform, s.Items2020); later != nil {
		return later
	}
	return s.AdditionalItems
}

func (c *comparison) contains(r, w *library.Schema) *problem {
	if r.Contains == nil {
		return nil
	}
	if w.Contains == nil || (r.MaxContains != nil && !c.equivalent(r.Contains, w.Contains)) {
		return refuse(r, "/contains", "the reader counts items that the writer does not")
	}
	one := new(1)
	return cmp.Or(
		c.below(r, "/contains", r.Contains, w.Contains),
		bound(r, "/minContains", lower, count(cmp.Or(r.MinContains, one)), count(cmp.Or(w.MinContains, one))),
		bound(r, "/maxContains", upper, count(r.MaxContains), count(w.MaxContains)),
	)
}

// evaluatesElsewhere reports whether other schemas help decide which members count as unevaluated.
func evaluatesElsewhere(s *library.Schema) bool {
	return s.If != nil || s.Contains != nil || len(s.DependentSchemas) > 0 || len(s.Dependencies) > 0 ||
		len(references(s))+len(s.AllOf)+len(s.AnyOf)+len(s.OneOf) > 0
}

func applied(s *library.Schema) []*library.Schema {
	return slices.Concat(references(s), s.AllOf, s.AnyOf, s.OneOf)
}

// unevaluated handles a keyword of the reader whose reach depends on other schemas. The other rules
// take such an object or array as open. No rule follows a change of that reach, so the schemas that
// decide it must stay the same.
func (c *comparison) unevaluated(keyword string, rRest, wRest, r, w *library.Schema) *problem {
	if c.termOf(rRest) == anyValue || !evaluatesElsewhere(r) {
		return nil
	}
	c.steps.Spend(len(r.Properties))
	same := slices.EqualFunc(applied(r), applied(w), c.equivalent) &&
		maps.EqualFunc(r.Properties, w.Properties, func(_, _ *library.Schema) bool { return true }) &&
		slices.Equal(sortedKeys(c, patternProperties(r)), sortedKeys(c, patternProperties(w))) &&
		(r.AdditionalProperties == nil) == (w.AdditionalProperties == nil) &&
		len(prefixItems(r)) == len(prefixItems(w)) && (laterItems(r) == nil) == (laterItems(w) == nil) &&
		maps.EqualFunc(r.DependentSchemas, w.DependentSchemas, c.equivalent) &&
		c.equivalent(r.If, w.If) && c.equivalent(r.Then, w.Then) && c.equivalent(r.Else, w.Else) &&
		c.equivalent(r.Contains, w.Contains)
	if !same {
		return refuse(r, keyword, "the keywords that decide what is unevaluated differ")
	}
	return c.below(r, keyword, rRest, wRest)
}

func (c *comparison) object(r, w *library.Schema) *problem {
	return cmp.Or(
		c.properties(r, w),
		c.required(r, w),
		c.unnamedProperties(r, w),
		c.dependencies(r, w),
		c.below(r, "/propertyNames", r.PropertyNames, w.PropertyNames),
		bound(r, "/minProperties", lower, count(r.MinProperties), count(w.MinProperties)),
		bound(r, "/maxProperties", upper, count(r.MaxProperties), count(w.MaxProperties)),
		c.unevaluated("/unevaluatedProperties", r.UnevaluatedProperties, w.UnevaluatedProperties, r, w),
	)
}

// missing returns the names that only the first list has.
func (c *comparison) missing(names, from []string) []string {
	c.spendOn(names)
	c.spendOn(from)
	present := map[string]bool{}
	for _, name := range from {
		present[name] = true
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return present[name] })
}

// required follows Confluent in two verdicts that a validator does not share: a default stands in
// for a missing property, and a name that is absent from the reader's "properties" is ignored.
func (c *comparison) required(r, w *library.Schema) *problem {
	for _, name := range c.missing(r.Required, w.Required) {
		if property := r.Properties[name]; r.Properties == nil || (property != nil && property.Default == nil) {
			return refuse(r, "/required", "the reader requires %.80q, which has no default, and the writer does not", name)
		}
	}
	return nil
}

func (c *comparison) properties(r, w *library.Schema) *problem {
	return every(sortedKeys(c, r.Properties, w.Properties), func(name string) *problem {
		if c.steps.Exhausted() {
			return outOfSteps
		}
		step := fmt.Sprintf("/properties/%.200s", name)
		readers, readersKnown := c.schemasFor(r, w, name)
		writers, writersKnown := c.schemasFor(w, r, name)
		if !readersKnown || !writersKnown {
			return refuse(r, step, "no rule tells whether the name matches the pattern properties")
		}
		return every(readers, func(reader any) *problem { return c.property(r, step, reader, writers) })
	})
}

// property succeeds if one of the writer's constraints on a property implies the reader's.
func (c *comparison) property(r *library.Schema, step string, reader any, writers []any) *problem {
	var found *problem
	for _, writer := range writers {
		if found = c.below(r, step, reader, writer); found == nil {
			return nil
		}
	}
	switch {
	case c.termOf(reader) == noValue:
		return refuse(r, step, "the writer has this property, and the reader forbids it")
	case writers[0] == nil:
		return refuse(r, step, `the writer's object is open, so this property can hold any value; `+
			`only an object with "additionalProperties": false can gain properties`)
	}
	return found
}

// schemasFor returns the keywords' values that apply to a property of s, if s is compared with
// other. It fails if a pattern cannot be evaluated, unless both sides name the property: their
// patterns are then compared with each other.
func (c *comparison) schemasFor(s, other *library.Schema, name string) ([]any, bool) {
	var schemas []any
	named := s.Properties[name]
	if named != nil {
		schemas = append(schemas, named)
	}
	patterns, others := patternProperties(s), patternProperties(other)
	for _, text := range sortedKeys(c, patterns) {
		switch p := patterns[text]; {
		case p.compiled == nil:
			if named == nil || other.Properties[name] == nil || others[text].schema == nil {
				return nil, false
			}
		case c.steps.Spend(p.cost(name)) && p.compiled.MatchString(name):
			schemas = append(schemas, p.schema)
		}
	}
	if len(schemas) == 0 {
		schemas = append(schemas, otherProperties(s))
	}
	return schemas, true
}

type patternProperty struct {
	*pattern
	schema *library.Schema
}

func patternProperties(s *library.Schema) map[string]patternProperty {
	byText := map[string]patternProperty{}
	for expression, schema := range s.PatternProperties {
		if p, ok := expression.(*pattern); ok {
			byText[p.text] = patternProperty{p, schema}
		}
	}
	return byText
}

// otherProperties returns the keyword's value that applies to the properties that no name or pattern
// matches. It is nil if the object is open.
func otherProperties(s *library.Schema) any {
	if s.AdditionalProperties == true {
		return nil
	}
	if s.AdditionalProperties != nil {
		return s.AdditionalProperties
	}
	if s.UnevaluatedProperties == nil || evaluatesElsewhere(s) {
		return nil // see comparison.unevaluated
	}
	return s.UnevaluatedProperties
}

// unnamedProperties compares the properties that neither side lists. Patterns that differ may
// overlap in any way.
func (c *comparison) unnamedProperties(r, w *library.Schema) *problem {
	readers, writers := patternProperties(r), patternProperties(w)
	texts := sortedKeys(c, readers, writers)
	for _, text := range texts {
		reader, writer := readers[text].schema, writers[text].schema
		step := fmt.Sprintf("/patternProperties/%.200s", text)
		var found *problem
		switch {
		case reader == nil:
			found = c.below(r, step, otherProperties(r), writer)
		case writer != nil:
			found = c.below(r, step, reader, writer)
		default:
			found = cmp.Or(c.below(r, step, reader, otherProperties(w)), every(texts, func(other string) *problem {
				if overlapping := writers[other].schema; c.steps.Spend(1) && overlapping != nil {
					return c.below(r, step, reader, overlapping)
				}
				return nil
			}))
		}
		if found != nil {
			return found
		}
	}
	return c.below(r, "/additionalProperties", otherProperties(r), otherProperties(w))
}

func (c *comparison) dependencies(r, w *library.Schema) *problem {
	rNames, rSchemas := c.dependenciesOf(r)
	wNames, wSchemas := c.dependenciesOf(w)
	for _, name := range sortedKeys(c, rNames) {
		if missing := c.missing(rNames[name], wNames[name]); len(missing) > 0 {
			return refuse(r, "/dependencies", "the reader requires %.80q with %.80q, and the writer does not", missing[0], name)
		}
	}
	return every(sortedKeys(c, rSchemas), func(name string) *problem {
		return every(rSchemas[name], func(reader any) *problem {
			if len(wSchemas[name]) == 0 {
				return c.below(r, "/dependencies", reader, nil)
			}
			var found *problem
			for _, writer := range wSchemas[name] { // one for each keyword, and all of them apply
				if found = c.below(r, "/dependencies", reader, writer); found == nil {
					break
				}
			}
			return found
		})
	})
}

// dependenciesOf merges the keywords of all drafts. Each result is indexed by the property whose
// presence triggers the dependency.
func (c *comparison) dependenciesOf(s *library.Schema) (names map[string][]string, schemas map[string][]any) {
	c.steps.Spend(len(s.DependentRequired) + len(s.DependentSchemas) + len(s.Dependencies))
	names, schemas = map[string][]string{}, map[string][]any{}
	maps.Copy(names, s.DependentRequired)
	for name, schema := range s.DependentSchemas {
		schemas[name] = []any{schema}
	}
	for name, dependency := range s.Dependencies {
		if required, ok := dependency.([]string); ok {
			names[name] = slices.Concat(names[name], required)
		} else {
			schemas[name] = append(schemas[name], dependency)
		}
	}
	return names, schemas
}
