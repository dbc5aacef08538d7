// SPDX-License-Identifier: Apache-2.0

package jsonschema

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"

	library "github.com/santhosh-tekuri/jsonschema/v6"
)

const (
	maxPatternBytes = 16 << 10
	// maxPatternSizes bounds the compiled size of all patterns. A repetition multiplies it.
	maxPatternSizes = 1 << 20
	// Parsing copies a table for each Unicode class. If case is ignored, it also visits each character
	// of a range. Both count as this size, whatever the result.
	unicodeClassSize = 256
	foldedRangeSize  = 4096
)

var (
	// unicodeEscape also matches every other escape, so that \\u is not taken for one.
	unicodeEscape = regexp.MustCompile(`\\(u[0-9a-fA-F]{4}|.)`)
	ignoresCase   = regexp.MustCompile(`\(\?[a-zA-Z-]*i`)
	beyondASCII   = regexp.MustCompile(`\\x\{|[^[:ascii:]]`)
	errPatterns   = errors.New("the patterns are too large")
)

// pattern is a regular expression of a schema.
type pattern struct {
	text      string
	compiled  *regexp.Regexp // nil if it needs backtracking, which no budget could bound
	steps     int            // instructions, each of which may run for each character
	validator *validator
}

// compilePattern implements [library.RegexpEngine]. A pattern that is valid in JavaScript but not
// in Go can still be registered, and compared as text.
func (v *validator) compilePattern(text string) (library.Regexp, error) {
	if p := v.patterns[text]; p != nil {
		return p, nil
	}
	if len(text) > maxPatternBytes || v.patternSizes.Exhausted() {
		return nil, errPatterns
	}
	translated := unicodeEscape.ReplaceAllStringFunc(text, func(escape string) string {
		if len(escape) == len(`\u0000`) {
			return `\x{` + escape[2:] + `}`
		}
		return escape
	})
	if !v.patternSizes.Spend(parsingSize(translated)) {
		return nil, errPatterns
	}
	p := &pattern{text: text, validator: v}
	tree, err := syntax.Parse(translated, syntax.Perl)
	if err != nil && !isUnsupported(err) {
		return nil, err
	}
	if err == nil {
		var size int
		size, p.steps = compiledSize(tree)
		if !v.patternSizes.Spend(size) {
			return nil, errPatterns
		}
		if p.compiled, err = regexp.Compile(translated); err != nil {
			return nil, err
		}
	}
	v.patterns[text] = p
	return p, nil
}

// isUnsupported reports an error for lookaround, a backreference, or another feature that Go lacks.
func isUnsupported(err error) bool {
	parsing, ok := errors.AsType[*syntax.Error](err)
	if !ok {
		return false
	}
	switch parsing.Code {
	case syntax.ErrInvalidPerlOp, syntax.ErrInvalidNamedCapture, syntax.ErrInvalidEscape,
		syntax.ErrInvalidRepeatSize, syntax.ErrInvalidCharRange:
		return true
	default:
		return false
	}
}

func parsingSize(text string) int {
	size := unicodeClassSize * (strings.Count(text, `\p`) + strings.Count(text, `\P`))
	if ignoresCase.MatchString(text) && beyondASCII.MatchString(text) {
		size += foldedRangeSize * strings.Count(text, "-")
	}
	return size
}

// compiledSize returns the size with and without the ranges of character classes.
func compiledSize(tree *syntax.Regexp) (size, instructions int) {
	size, instructions = 1+len(tree.Rune), 1
	if tree.Op == syntax.OpLiteral {
		instructions = size
	}
	copies := max(tree.Min, tree.Max, 1)
	for _, sub := range tree.Sub {
		subSize, subInstructions := compiledSize(sub)
		size += copies * subSize
		instructions += copies * subInstructions
	}
	return size, instructions
}

func (p *pattern) String() string { return p.text }

// cost returns the steps that matching s may take.
func (p *pattern) cost(s string) int { return 1 + p.steps*len(s)/256 }

// MatchString may be called only during a validation.
func (p *pattern) MatchString(s string) bool {
	if p.compiled == nil {
		panic(abort{fmt.Errorf("cannot check the pattern %.80q, because Go's regular expressions lack its syntax", p.text)})
	}
	p.validator.spend(p.cost(s))
	return p.compiled.MatchString(s)
}
