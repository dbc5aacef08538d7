// SPDX-License-Identifier: Apache-2.0

// Package avro parses and compares Avro schemas, and converts their records to and from JSON.
//
// github.com/twmb/avro checks the schemas, and reads and writes the records. It takes no budget,
// and named types let a short text describe an exponentially large value. It therefore gets a
// schema without defaults (see normalizer), and only records that have been measured (see meter).
package avro

import (
	"slices"
	"strings"
	"sync"

	library "github.com/twmb/avro"

	"margay.dev/schemas/internal/format/jsonvalue"
)

// Schema is a parsed Avro schema.
type Schema struct {
	Inlined Inlined

	codec *library.Schema // codec of the envelope around root
	root  *node
	// tagged is set if some union has several branches besides null. Otherwise the library need not
	// report branches, which costs it a map for each value.
	tagged    bool
	scratches sync.Pool // of *scratch
}

type kind uint8

// The primitive kinds come first.
const (
	null kind = iota
	boolean
	integer
	long
	float
	double
	byteString
	text
	record
	enum
	fixed
	array
	dictionary
	union
)

var kindNames = [...]string{
	null: "null", boolean: "boolean", integer: "int", long: "long", float: "float", double: "double",
	byteString: "bytes", text: "string", record: "record", enum: "enum", fixed: "fixed",
	array: "array", dictionary: "map", union: "union",
}

// node is a type of the library's tree, with its references resolved. All uses of a named type share
// its node, so nodes can form cycles.
type node struct {
	*library.SchemaNode
	kind    kind
	name    string   // full name of a record, enum or fixed; the library's Name may have a suffix
	aliases []string // full names
	clock   *clock   // nil unless the type is a date, a time of day or a timestamp

	fields       []field
	element      *node            // items of an array, or values of a map
	branches     []*node          // members of a union
	index        map[string]int   // position of each field, symbol or branch, by name or tag
	byLibraryTag map[string]*node // branches
}

type field struct {
	name       string
	key        []byte // the name as a JSON string, and a colon
	aliases    []string
	typ        *node
	hasDefault bool
	fallback   any // the default, as written in the schema
}

// link returns the node for a type of the library's tree. The nodes of named types exist already,
// with the attributes that the library has not seen.
func (s *Schema) link(t *library.SchemaNode, named map[string]*node) *node {
	k := slices.Index(kindNames[:], t.Type)
	if k < 0 {
		return named[strings.TrimPrefix(t.Type, ".")]
	}
	n := named[t.Name]
	if n == nil {
		n = new(node)
	}
	n.SchemaNode, n.kind, n.clock = t, kind(k), clocks[t.LogicalType]
	switch n.kind {
	case record:
		n.index = map[string]int{}
		for i := range n.fields {
			f := &n.fields[i]
			f.key = append(jsonvalue.AppendString(nil, []byte(f.name)), ':')
			f.typ = s.link(&t.Fields[i].Type, named)
			n.index[f.name] = i
		}
	case enum:
		n.index = map[string]int{}
		for i, symbol := range t.Symbols {
			n.index[symbol] = i
		}
	case array:
		n.element = s.link(t.Items, named)
	case dictionary:
		n.element = s.link(t.Values, named)
	case union:
		n.index, n.byLibraryTag = map[string]int{}, map[string]*node{}
		for i := range t.Branches {
			branch := s.link(&t.Branches[i], named)
			n.branches = append(n.branches, branch)
			n.index[branch.tag()] = i
			n.byLibraryTag[branch.libraryTag()] = branch
		}
		s.tagged = s.tagged || !n.isOptional()
	default:
	}
	return n
}

// tag returns the name by which a union knows the type.
func (n *node) tag() string {
	if n.name != "" {
		return n.name
	}
	return n.Type
}

func (n *node) libraryTag() string {
	if n.name != "" {
		return n.Name
	}
	return n.Type
}

func (n *node) shortName() string { return n.name[strings.LastIndexByte(n.name, '.')+1:] }

func (n *node) isDecimal() bool { return n.Precision > 0 }

// isOptional reports whether a union has at most one branch besides null. Its values need no tag.
func (n *node) isOptional() bool {
	if len(n.branches) == 2 {
		return n.branches[0].kind == null || n.branches[1].kind == null
	}
	return len(n.branches) < 2
}
