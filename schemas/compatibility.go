// SPDX-License-Identifier: Apache-2.0

package schemas

import (
	"fmt"
	"strings"

	"margay.dev/schemas/internal/format"
	"margay.dev/schemas/internal/format/avro"
	"margay.dev/schemas/internal/format/jsonschema"
	"margay.dev/schemas/internal/format/jsonvalue"
	"margay.dev/schemas/internal/format/protobuf"
)

// Level is a compatibility level: it says which records a subject's new version must be able to
// read, and which versions must be able to read its records.
type Level string

// The levels. A transitive level applies to all earlier versions, and the others to the latest.
const (
	None               Level = "NONE"
	Backward           Level = "BACKWARD" // the new version reads the records of an earlier one
	BackwardTransitive Level = "BACKWARD_TRANSITIVE"
	Forward            Level = "FORWARD" // an earlier version reads the records of the new one
	ForwardTransitive  Level = "FORWARD_TRANSITIVE"
	Full               Level = "FULL" // both
	FullTransitive     Level = "FULL_TRANSITIVE"
)

// ParseLevel returns the level with the given name, in any case.
func ParseLevel(name string) (Level, error) {
	switch l := Level(strings.ToUpper(name)); l {
	case None, Backward, BackwardTransitive, Forward, ForwardTransitive, Full, FullTransitive:
		return l, nil
	}
	return "", fmt.Errorf("unknown compatibility level %.40q; use NONE, BACKWARD, FORWARD or FULL, "+
		"or one of the last three with _TRANSITIVE", name)
}

// Transitive reports whether the level applies to all earlier versions, not only to the latest.
func (l Level) Transitive() bool {
	return l == BackwardTransitive || l == ForwardTransitive || l == FullTransitive
}

// Check compares a new schema with one earlier version. It returns up to 20 problems, and none if
// the level allows the change. Schemas that are too complex to compare are incompatible. An unknown
// level is treated as [Full].
func (l Level) Check(next, earlier *Schema) []Problem {
	if l == None || next.fingerprint == earlier.fingerprint {
		return nil
	}
	var problems []Problem
	if l != Forward && l != ForwardTransitive {
		problems = appendProblems(problems, next, earlier, false)
	}
	if l != Backward && l != BackwardTransitive {
		problems = appendProblems(problems, earlier, next, true)
	}
	return problems[:min(len(problems), format.MaxProblems)]
}

func appendProblems(problems []Problem, reader, writer *Schema, forward bool) []Problem {
	for _, p := range compare(reader, writer) {
		problems = append(problems, Problem{jsonvalue.Printable(p.Path), jsonvalue.Printable(p.Reason), forward})
	}
	return problems
}

func compare(reader, writer *Schema) []format.Problem {
	switch {
	case reader.format != writer.format:
		return []format.Problem{{Reason: fmt.Sprintf("the reader's type is %s, and the writer's %s", reader.format, writer.format)}}
	case reader.format == Avro:
		return avro.Compare(avroOf(reader), avroOf(writer))
	case reader.format == Protobuf:
		return protobuf.Compare(reader.protobuf, writer.protobuf)
	}
	return jsonschema.Compare(reader.json, writer.json)
}

// Problem is one reason why a schema, the reader, cannot read the records of another, the writer.
type Problem struct {
	Path    string // such as lines[].sku, shop.Order.id or #/properties/id; empty for the whole schema
	Reason  string
	Forward bool // the earlier version is the reader; otherwise the new one is
}

// String returns the path and the reason, and says which schema is the reader.
func (p Problem) String() string {
	text := p.Reason + " (the reader is the new schema)"
	if p.Forward {
		text = p.Reason + " (the reader is the earlier schema)"
	}
	if p.Path == "" {
		return text
	}
	return p.Path + ": " + text
}
