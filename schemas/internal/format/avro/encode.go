// SPDX-License-Identifier: Apache-2.0

package avro

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"uuid"

	library "github.com/twmb/avro"

	"margay.dev/schemas/internal/format"
	"margay.dev/schemas/internal/format/jsonvalue"
)

const (
	// A step is one value, or this many bytes of one.
	bytesPerStep = 16
	// A Go map, which also tags the value of a union, takes the memory of this many values.
	mapSteps = 4
	// maxSteps bounds the memory that defaults can take for a large document.
	maxSteps = 8_000_000
	// maxEmptyItems is the library's limit on an array whose items take no bytes.
	maxEmptyItems = 4096
)

// Encode appends the record for a JSON document to dst. It accepts what [Schema.Decode] writes, and
// unions with or without tags. A missing field gets its default.
func (s *Schema) Encode(dst, document []byte) ([]byte, error) {
	parsed, err := jsonvalue.ParseRecord(document, format.MaxValueDepth+1)
	if err != nil {
		return nil, err
	}
	value, err := newConverter(len(document)).value(s.root, parsed, 0)
	if err != nil {
		return nil, err
	}
	enveloped, err := s.codec.Encode(library.ArrayRecord{nil, value})
	if err != nil {
		return nil, libraryError(err)
	}
	payload := enveloped[1:]
	m := meter{in: payload, bytes: 16 * format.MaxRecord, sortsMaps: true} // equal keys must reach the same shard
	if err := m.value(s.root, 0); err != nil {
		return nil, err
	}
	if s.root.kind == byteString { // see Decode
		_, size := binary.Varint(payload)
		payload = payload[size:]
	}
	return append(dst, payload...), nil
}

// converter turns JSON into the Go values that the library encodes. Given JSON, the library would
// take null for NaN, a decimal in quotes for bytes, and 1e39 for infinity.
//
// It tags each value of a union, and refuses all that the library would. After a failure inside a
// tag, the library tries the other branches, without a budget.
type converter struct {
	steps     format.Budget // defaults can nest, and a union tries its branches in turn
	size      int           // lower bound on the record's bytes; it grows whenever they do
	inDefault bool          // a default has no union tags, and ignores logical types
}

func newConverter(inputBytes int) *converter {
	return &converter{steps: format.Budget(min(500_000+4*inputBytes, maxSteps))}
}

func mismatch(want string, value any) error {
	return fmt.Errorf("want %s, not %s", want, jsonvalue.Describe(value))
}

func as[T any](value any, want string) (T, error) {
	typed, ok := value.(T)
	if !ok {
		return typed, mismatch(want, value)
	}
	return typed, nil
}

func (c *converter) value(n *node, value any, depth int) (any, error) {
	s, _ := value.(string)
	number, _ := value.(json.Number)
	if !c.steps.Spend(1+(len(s)+len(number))/bytesPerStep) || c.size > format.MaxRecord {
		return nil, format.ErrTooLarge
	}
	if depth > format.MaxValueDepth {
		return nil, format.ErrTooDeep
	}
	if n.kind != null && n.kind != record && n.kind != fixed {
		c.size++
	}
	c.size += min(n.Size, format.MaxRecord)
	if n.LogicalType == "uuid" && !c.inDefault {
		if _, err := uuid.Parse(s); err != nil || len(s) != format.UUIDLength {
			return nil, mismatch("a UUID", value)
		}
		return value, nil
	}
	switch n.kind {
	case null:
		if value != nil {
			return nil, mismatch("null", value)
		}
		return value, nil
	case boolean:
		return as[bool](value, "a boolean")
	case integer, long:
		return c.integer(n, value)
	case float, double:
		return toFloat(n, value)
	case text:
		c.size += len(s)
		return as[string](value, "a string")
	case byteString, fixed:
		return c.binary(n, value)
	case enum:
		if _, ok := n.index[s]; !ok {
			return nil, fmt.Errorf("want a symbol of %.80s, not %s", n.name, jsonvalue.Describe(value))
		}
		return value, nil
	case record:
		return c.record(n, value, depth)
	case array:
		return c.array(n, value, depth)
	case dictionary:
		return c.dictionary(n, value, depth)
	default:
		return c.union(n, value, depth)
	}
}

func (c *converter) integer(n *node, value any) (any, error) {
	if s, isString := value.(string); isString && n.clock != nil && !c.inDefault {
		return n.clock.parse(s)
	}
	v, ok := jsonvalue.Int(value)
	if n.kind == integer && (!ok || v != int64(int32(v))) {
		return nil, mismatch("an integer of 32 bits", value)
	}
	if !ok {
		return nil, mismatch("an integer of 64 bits", value)
	}
	return v, nil
}

func toFloat(n *node, value any) (any, error) {
	number, _ := value.(json.Number)
	if value == "NaN" || value == "Infinity" || value == "-Infinity" {
		number = json.Number(fmt.Sprint(value))
	}
	v, err := strconv.ParseFloat(string(number), n.floatBits())
	if err != nil {
		return nil, mismatch("a "+n.Type, value)
	}
	return v, nil
}

func (n *node) floatBits() int {
	if n.kind == float {
		return 32
	}
	return 64
}

// rounds reports whether a value that the type accepts would be decoded as another number.
func (n *node) rounds(value any) bool {
	number, ok := value.(json.Number)
	if !ok || (n.kind != float && n.kind != double) {
		return false
	}
	v, _ := strconv.ParseFloat(string(number), n.floatBits())
	return jsonvalue.Canonical(number) != jsonvalue.Canonical(json.Number(strconv.FormatFloat(v, 'e', -1, n.floatBits())))
}

func (c *converter) binary(n *node, value any) (any, error) {
	if n.isDecimal() && !c.inDefault {
		c.steps.Spend(n.Precision / bytesPerStep)
		return n.decimal(value)
	}
	s, err := as[string](value, "a string with one character per byte")
	if err != nil {
		return nil, err
	}
	raw := make([]byte, 0, len(s))
	for _, r := range s {
		if r > 0xff {
			return nil, fmt.Errorf("%q is not a byte; use the characters U+0000 to U+00FF", r)
		}
		raw = append(raw, byte(r))
	}
	switch {
	case n.kind == fixed && len(raw) != n.Size:
		return nil, fmt.Errorf("want %d bytes, not %d", n.Size, len(raw))
	case n.isDecimal() && len(raw) > maxDecimalBytes:
		return nil, fmt.Errorf("a decimal of %d bytes is too long", len(raw))
	}
	c.size += len(raw) - n.Size
	return raw, nil
}

func (c *converter) record(n *node, value any, depth int) (any, error) {
	object, err := as[map[string]any](value, "an object")
	if err == nil {
		err = c.checkMembers(n, object)
	}
	if err != nil {
		return nil, err
	}
	row := make(library.ArrayRecord, 0, min(len(object), len(n.fields)))
	for _, f := range n.fields {
		c.steps.Spend(len(f.name) / (4 * bytesPerStep))
		member, present := object[f.name]
		switch {
		case present:
			member, err = c.value(f.typ, member, depth+1)
		case f.hasDefault:
			member, err = c.fallback(f, depth+1)
		default:
			err = errors.New("the field is missing, and has no default")
		}
		if err != nil {
			return nil, format.At("."+f.name, err)
		}
		row = append(row, member)
	}
	return row, nil
}

// checkMembers refuses unknown members, so that a typo does not become a default.
func (c *converter) checkMembers(n *node, object map[string]any) error {
	var unknown []string
	for name := range object {
		c.steps.Spend(1 + len(name)/bytesPerStep)
		if _, known := n.index[name]; !known {
			unknown = append(unknown, name)
		}
	}
	if len(unknown) > 0 && !c.inDefault {
		return fmt.Errorf("%.80s has no field %.80q", n.name, slices.Min(unknown))
	}
	return nil
}

func (c *converter) fallback(f field, depth int) (any, error) {
	outer := c.inDefault
	c.inDefault = true
	value, err := c.value(f.typ, f.fallback, depth)
	c.inDefault = outer
	return value, err
}

func (c *converter) array(n *node, value any, depth int) (any, error) {
	items, err := as[[]any](value, "an array")
	if err != nil {
		return nil, err
	}
	converted, start := []any{}, c.size
	for i, item := range items {
		if item, err = c.value(n.element, item, depth+1); err != nil {
			return nil, format.At(fmt.Sprintf("[%d]", i), err)
		}
		converted = append(converted, item)
	}
	if len(items) > maxEmptyItems && c.size == start {
		return nil, fmt.Errorf("the array has more than %d items that take no bytes", maxEmptyItems)
	}
	return converted, nil
}

func (c *converter) dictionary(n *node, value any, depth int) (any, error) {
	object, err := as[map[string]any](value, "an object")
	if err != nil {
		return nil, err
	}
	c.steps.Spend(mapSteps + len(object))
	converted := map[string]any{}
	for _, key := range slices.Sorted(maps.Keys(object)) { // the error must not vary
		c.steps.Spend(len(key) / bytesPerStep)
		c.size += len(key)
		if converted[key], err = c.value(n.element, object[key], depth+1); err != nil {
			return nil, format.At(fmt.Sprintf("[%.40q]", key), err)
		}
	}
	return converted, nil
}

// union first tries the spelling that Decode writes, because an object such as {"map": …} can be
// read both with and without a tag.
func (c *converter) union(n *node, value any, depth int) (any, error) {
	branch, inner := n.tagged(value)
	if branch == nil || c.inDefault {
		return c.untagged(n, value, depth)
	}
	if n.isOptional() {
		if converted, err := c.untagged(n, value, depth); err == nil {
			return converted, nil
		}
	}
	converted, err := c.branch(branch, inner, depth+1)
	if err != nil && !n.isOptional() {
		if converted, err := c.untagged(n, value, depth); err == nil {
			return converted, nil
		}
	}
	return converted, err
}

// tagged returns the branch that an object with one member names, or nil, and that member's value.
func (n *node) tagged(value any) (*node, any) {
	if object, _ := value.(map[string]any); len(object) == 1 {
		for tag, member := range object {
			if i, ok := n.index[tag]; ok {
				return n.branches[i], member
			}
		}
	}
	return nil, nil
}

// untagged converts the value for the first branch that accepts it. A branch that would round it
// is the last choice, except in a default.
func (c *converter) untagged(n *node, value any, depth int) (converted any, err error) {
	var rounded any
	for _, branch := range n.branches {
		if (branch.kind == null) != (value == nil) {
			c.steps.Spend(1)
			continue
		}
		converted, err = c.branch(branch, value, depth)
		switch {
		case c.steps.Exhausted():
			return nil, format.ErrTooLarge
		case err != nil:
		case c.inDefault || !branch.rounds(value):
			return converted, nil
		case rounded == nil || branch.kind == double:
			rounded = converted
		}
	}
	if rounded != nil {
		return rounded, nil
	}
	if err != nil && n.isOptional() {
		return nil, err
	}
	return nil, fmt.Errorf(`no branch of the union accepts %s; to choose one, write {"TYPE": value}`, jsonvalue.Describe(value))
}

func (c *converter) branch(branch *node, value any, depth int) (any, error) {
	start := c.size
	converted, err := c.value(branch, value, depth)
	if err != nil || branch.kind == null {
		c.size = start
		return nil, err
	}
	c.steps.Spend(mapSteps + len(branch.name)/(4*bytesPerStep))
	return map[string]any{branch.libraryTag(): converted}, nil
}
