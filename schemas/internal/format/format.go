// SPDX-License-Identifier: Apache-2.0

// Package format holds what the three schema languages share: their input, their limits and the
// way they name a cause.
package format

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

const (
	// MaxText bounds the bytes of a schema.
	MaxText = 1 << 20
	// MaxDepth bounds the nesting of a schema's text.
	MaxDepth = 64
	// MaxValueDepth bounds the nesting of a record, which a recursive schema leaves open.
	MaxValueDepth = 512
	// MaxRecord bounds a record, both as JSON and encoded.
	MaxRecord = 16 << 20
	// MaxProblems bounds the result of a comparison.
	MaxProblems = 20
	// ComparisonSteps bounds the work of a comparison. A step takes well under a microsecond.
	ComparisonSteps = 1_000_000
	// UUIDLength is the length of a UUID with its dashes. uuid.Parse also accepts other forms, which
	// Java's clients do not.
	UUIDLength = 36
)

// Errors for a record that exceeds a limit.
var (
	ErrTooDeep  = fmt.Errorf("the record is nested more than %d levels deep", MaxValueDepth)
	ErrTooLarge = errors.New("the record expands beyond the size limit")
)

// File is a schema's text with its references. Files never form a cycle.
type File struct {
	Text    string
	Imports []Import
}

// Import is a resolved reference.
type Import struct {
	Name string
	File *File
}

// Reachable returns the imports of f, direct or not, with the nearest first. If two imports define
// one name, the nearer one applies.
func (f *File) Reachable() []Import {
	all := slices.Clone(f.Imports)
	expanded := map[*File]bool{}
	for i := 0; i < len(all); i++ {
		if file := all[i].File; !expanded[file] {
			expanded[file] = true
			all = append(all, file.Imports...)
		}
	}
	return all
}

// Budget is the number of steps that an operation may still take.
type Budget int

// Spend takes n steps, and reports whether they were available.
func (b *Budget) Spend(n int) bool {
	*b -= Budget(n)
	return !b.Exhausted()
}

// Exhausted reports whether a call of Spend has failed.
func (b *Budget) Exhausted() bool { return *b < 0 }

// Problem is a reason why one schema cannot read the records of another.
type Problem struct {
	Path   string
	Reason string
}

// TooComplex is the result of a comparison that exhausts its budget. Doubt counts as incompatible.
var TooComplex = Problem{Reason: "the schemas are too complex to compare"}

// pathError is an error inside a nested schema or value.
type pathError struct {
	steps []string // innermost first
	cause error
}

// At returns err with step added to the front of its path. The step includes its separator.
func At(step string, err error) error {
	inner, ok := errors.AsType[*pathError](err)
	if !ok {
		inner = &pathError{cause: err}
	}
	inner.steps = append(inner.steps, step)
	return inner
}

func (e *pathError) Error() string { return JoinPath(e.steps) + ": " + e.cause.Error() }
func (e *pathError) Unwrap() error { return e.cause }

// JoinPath joins steps that are listed from the innermost outwards. It shortens a long path, so
// that the reason that follows it survives in a message of bounded length.
func JoinPath(steps []string) string {
	const maxSteps = 24
	var path strings.Builder
	for i, step := range slices.Backward(steps) {
		switch {
		case i < maxSteps/2 || i >= len(steps)-maxSteps/2:
			fmt.Fprintf(&path, "%.80s", step)
		case i == maxSteps/2:
			path.WriteString("…")
		}
	}
	return strings.TrimPrefix(path.String(), ".")
}
