// SPDX-License-Identifier: Apache-2.0

package jsonschema

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"sync"

	library "github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
	"golang.org/x/text/language"
	"golang.org/x/text/message"

	"margay.dev/schemas/internal/format"
	"margay.dev/schemas/internal/format/jsonvalue"
)

// Encode appends a JSON document to dst, as one line, if the schema accepts it.
func (s *Schema) Encode(dst, document []byte) ([]byte, error) {
	if s.broken != nil {
		return nil, fmt.Errorf("the schema is invalid: %w", s.broken)
	}
	value, err := jsonvalue.ParseRecord(document, format.MaxValueDepth)
	if err != nil {
		return nil, err
	}
	if err := s.validator.validate(value, len(document)); err != nil {
		return nil, err
	}
	return jsonvalue.AppendLine(dst, document), nil
}

// validator gives the library's validation a budget. References can make its work exponential, and
// its hooks can stop it only by a panic, which validate recovers.
type validator struct {
	root         *library.Schema
	patterns     map[string]*pattern
	patternSizes format.Budget

	mu    sync.Mutex // held during a validation, because the hooks share steps
	steps format.Budget
}

// abort is the value of a panic that ends a validation.
type abort struct{ cause error }

func newValidator() *validator {
	return &validator{patterns: map[string]*pattern{}, patternSizes: maxPatternSizes}
}

// attach hooks into the check of "format", which precedes each descent into subschemas.
func (v *validator) attach(root *library.Schema, all []*library.Schema) {
	v.root = root
	constants := map[*library.Schema]int{}
	for _, s := range all {
		if s.Enum != nil {
			constants[s] += deepSize(s.Enum.Values) / 16
		}
		if s.Const != nil {
			constants[s] += deepSize(*s.Const) / 16
		}
	}
	for _, s := range all {
		weight := 1 + len(s.Required) + len(s.Dependencies) + arithmeticSteps(s)
		for _, names := range s.DependentRequired {
			weight += 1 + len(names)
		}
		for _, sub := range subschemas(s) {
			weight += 1 + constants[sub] // the library checks these before the hook
		}
		original := s.Format
		s.Format = &library.Format{Validate: func(value any) error {
			v.spend(weight + size(value))
			if s.UniqueItems {
				v.spend(deepSize(value))
			}
			if original == nil || original.Name == "regex" { // that check would compile the record's text
				return nil
			}
			return original.Validate(value)
		}}
		if original != nil {
			s.Format.Name = original.Name
		}
	}
}

func size(value any) int {
	switch v := value.(type) {
	case string:
		return len(v) / bytesPerStep
	case json.Number: // the library parses it as an exact fraction
		digits, exponent := jsonvalue.Decimal(v)
		return (len(digits) + max(exponent, -exponent)) / 16
	case []any:
		return len(v)
	case map[string]any:
		return len(v)
	}
	return 0
}

func deepSize(value any) int {
	total := size(value)
	switch v := value.(type) {
	case []any:
		for _, item := range v {
			total += deepSize(item)
		}
	case map[string]any:
		for name, member := range v {
			total += size(name) + deepSize(member)
		}
	}
	return total
}

func (v *validator) spend(steps int) {
	if !v.steps.Spend(steps) {
		panic(abort{errors.New("validating the record takes too many steps")})
	}
}

func (v *validator) validate(value any, inputBytes int) (err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case abort:
			err = cause.cause
		default:
			panic(cause)
		}
	}()
	v.steps = format.Budget(1_000_000 + 16*inputBytes)
	return firstCause(v.root.Validate(value))
}

var english = message.NewPrinter(language.English)

// firstCause reduces the library's tree of errors to one line. Among alternatives, the one that
// failed deepest in the value is the most likely to have been meant.
func firstCause(err error) error {
	tree, ok := errors.AsType[*library.ValidationError](err)
	if !ok {
		return err
	}
	leaf := deepest(tree)
	path := append([]string{"#"}, leaf.InstanceLocation...)
	reason := shorten(describe(leaf.ErrorKind))
	if half := 250; len(reason) > 2*half { // the cause often follows a quoted value
		reason = strings.ToValidUTF8(reason[:half]+"…"+reason[len(reason)-half:], "")
	}
	return fmt.Errorf("%.500s: %s", strings.Join(path, "/"), reason)
}

// describe writes the numbers of a bound exactly. The library rounds them.
func describe(failure library.ErrorKind) string {
	var got, want *big.Rat
	switch k := failure.(type) {
	case *kind.Minimum:
		got, want = k.Got, k.Want
	case *kind.Maximum:
		got, want = k.Got, k.Want
	case *kind.ExclusiveMinimum:
		got, want = k.Got, k.Want
	case *kind.ExclusiveMaximum:
		got, want = k.Got, k.Want
	case *kind.MultipleOf:
		got, want = k.Got, k.Want
	default:
		return failure.LocalizedString(english)
	}
	exact := func(number *big.Rat) string {
		digits, _ := number.FloatPrec()
		return number.FloatString(digits)
	}
	return fmt.Sprintf("%s: got %s, want %s", failure.KeywordPath()[0], exact(got), exact(want))
}

func deepest(tree *library.ValidationError) *library.ValidationError {
	best := tree
	for i, cause := range tree.Causes {
		leaf := deepest(cause)
		// Properties are checked in random order, so ties are broken by the path.
		order := cmp.Or(cmp.Compare(len(best.InstanceLocation), len(leaf.InstanceLocation)),
			slices.Compare(leaf.InstanceLocation, best.InstanceLocation))
		if i == 0 || order < 0 {
			best = leaf
		}
	}
	return best
}
