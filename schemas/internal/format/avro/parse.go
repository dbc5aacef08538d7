// SPDX-License-Identifier: Apache-2.0

package avro

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	library "github.com/twmb/avro"

	"margay.dev/schemas/internal/format"
	"margay.dev/schemas/internal/format/jsonvalue"
)

// A record takes three levels of JSON, and a default takes some more.
const maxJSONDepth = 4 * format.MaxDepth

// The library gets a schema and its references as one text, the envelope: a record whose first
// field is null or the referenced types, and whose second is the schema. A zero byte in front of a
// record chooses null. The library's cache of named types would parse each file again for every
// file that uses it.
const (
	envelopeName   = "margay.Envelope"
	referencesName = "margay.References"
	valueField     = "value"
)

// Parse returns a schema and its normal form. If lenient, it accepts names and defaults that the
// specification forbids, as older registries did.
func Parse(file *format.File, lenient bool) (*Schema, any, error) {
	l := &loader{
		defined: map[*format.File]map[string]*node{}, nameBytes: maxNameBytes,
		named:       map[string]*node{envelopeName: {}, referencesName: {}},
		definitions: map[*node]definition{},
	}
	if lenient {
		l.options = append(l.options, library.WithLaxNames(nil))
	}
	normal, bare, err := l.load(file, lenient)
	if err != nil {
		return nil, nil, err
	}
	codec, err := library.Parse(l.envelope(bare), l.options...)
	if err != nil {
		return nil, nil, l.explain(err, bare)
	}
	s := &Schema{codec: codec}
	parts := codec.Root().Fields
	references := parts[0].Type.Branches[1].Fields
	for i := range references {
		s.link(&references[i].Type, l.named)
	}
	s.root = s.link(&parts[1].Type, l.named)
	if len(file.Imports) > 0 {
		s.Inlined = l.inline(normal, l.last)
	}
	if lenient {
		return s, normal, nil
	}
	return s, normal, checkDefaults(l.defined[file])
}

// loader normalizes each file once, after its references.
type loader struct {
	options    []library.SchemaOpt
	defined    map[*format.File]map[string]*node // named types, by file and full name
	named      map[string]*node                  // named types of all files, by the library's name
	references []part                            // in the order of their loading
	nameBytes  format.Budget

	definitions map[*node]definition
	last        *normalizer // normalizer of the last file, which is the schema's own
}

// part is a bare type, with the words that name it in an error.
type part struct {
	label string
	bare  any
}

func (l *loader) load(file *format.File, lenient bool) (normal, bare any, err error) {
	for _, imported := range file.Imports {
		if l.defined[imported.File] != nil {
			continue
		}
		label := fmt.Sprintf("reference %.80q", imported.Name)
		_, bare, err := l.load(imported.File, true)
		if err != nil {
			return nil, nil, fmt.Errorf("%s: %w", label, err)
		}
		l.references = append(l.references, part{label, bare})
	}
	value, err := jsonvalue.Parse([]byte(WithoutComments(file.Text)), maxJSONDepth)
	if err != nil {
		return nil, nil, err
	}
	n := &normalizer{loader: l, lenient: lenient, own: map[string]*node{}, used: map[string]*node{}}
	seen := map[*format.File]bool{}
	for _, imported := range file.Reachable() {
		if !seen[imported.File] {
			seen[imported.File] = true
			n.imported = append(n.imported, l.defined[imported.File])
		}
	}
	l.defined[file] = n.own
	l.last = n
	return n.rewrite(value, "", 1)
}

func (l *loader) envelope(bare any) string {
	references := []any{}
	for i, reference := range l.references {
		references = append(references, bareField(fmt.Sprint("r", i), reference.bare))
	}
	return jsonvalue.Canonical(map[string]any{"type": "record", "name": envelopeName, "fields": []any{
		bareField("references", []any{"null", map[string]any{"type": "record", "name": referencesName, "fields": references}}),
		bareField(valueField, bare),
	}})
}

func bareField(name string, typ any) any { return map[string]any{"name": name, "type": typ} }

// explain returns the library's refusal of the envelope with the path of its cause.
func (l *loader) explain(refusal error, root any) error {
	for _, reference := range l.references {
		if err := l.locate(reference.bare); err != nil {
			return fmt.Errorf("%s: %w", reference.label, err)
		}
	}
	if err := l.locate(root); err != nil {
		return err
	}
	return libraryError(refusal)
}

// locate has the library parse each type without the types inside it, because its errors have no
// path. It destroys the bare type.
func (l *loader) locate(bare any) error {
	var inside []part
	if _, err := library.Parse(jsonvalue.Canonical(hollow(bare, &inside)), l.options...); err != nil {
		return libraryError(err)
	}
	for _, p := range inside {
		if err := l.locate(p.bare); err != nil {
			return format.At(p.label, err)
		}
	}
	return nil
}

// hollow moves the types of fields, items and values to inside, and leaves null in their place.
func hollow(bare any, inside *[]part) any {
	take := func(label string, object map[string]any, key string) {
		if typ, ok := object[key]; ok {
			*inside = append(*inside, part{label, typ})
			object[key] = "null"
		}
	}
	switch v := bare.(type) {
	case string:
		if strings.Contains(v, ".") { // a use of a named type, whose definition is elsewhere
			return map[string]any{"type": "enum", "name": strings.TrimPrefix(v, "."), "symbols": []any{}}
		}
	case []any:
		for i, branch := range v {
			v[i] = hollow(branch, inside)
		}
	case map[string]any:
		take("[]", v, "items")
		take("[]", v, "values")
		fields, _ := v["fields"].([]any)
		for _, f := range fields {
			object, _ := f.(map[string]any)
			take(fmt.Sprint(".", object["name"]), object, "type")
		}
	}
	return bare
}

// libraryError drops the library's prefixes, its Go types and the envelope.
func libraryError(err error) error {
	inField, ok := errors.AsType[*library.SemanticError](err)
	if !ok || inField.Err == nil {
		return errors.New(strings.TrimPrefix(strings.TrimPrefix(err.Error(), "avro: "), "invalid union: "))
	}
	err = libraryError(inField.Err)
	for _, name := range slices.Backward(strings.Split(inField.Field, ".")[1:]) {
		err = format.At("."+name, err)
	}
	return err
}

// checkDefaults runs after linking, because a default can belong to a record that encloses it.
func checkDefaults(defined map[string]*node) error {
	c := newConverter(0)
	for _, name := range slices.Sorted(maps.Keys(defined)) {
		for _, f := range defined[name].fields {
			if !f.hasDefault {
				continue
			}
			if _, err := c.fallback(f, 0); err != nil {
				return fmt.Errorf("%.200s.%.80s: invalid default: %w", name, f.name, err)
			}
		}
	}
	return nil
}

// WithoutComments replaces the comments that Java's parser accepts by spaces, so that lines and
// columns stay the same. It keeps a comment that does not end, which is then an error of syntax.
func WithoutComments(source string) string {
	if !strings.Contains(source, "//") && !strings.Contains(source, "/*") {
		return source
	}
	text := []byte(source)
	out := make([]byte, 0, len(text))
	for i := 0; i < len(text); {
		end := i + 1
		switch rest := text[i:]; {
		case rest[0] == '"':
			end = min(jsonvalue.ClosingQuote(text, i)+1, len(text))
			out = append(out, text[i:end]...)
		case bytes.HasPrefix(rest, []byte("//")):
			end = len(text)
			if length := bytes.IndexAny(rest, "\r\n"); length >= 0 {
				end = i + length
			}
			out = appendBlanks(out, source[i:end])
		case bytes.HasPrefix(rest, []byte("/*")):
			length := bytes.Index(rest[2:], []byte("*/"))
			if length < 0 {
				return string(append(out, rest...))
			}
			end = i + length + len("/**/")
			out = appendBlanks(out, source[i:end])
		default:
			out = append(out, rest[0])
		}
		i = end
	}
	return string(out)
}

func appendBlanks(out []byte, comment string) []byte {
	for _, r := range comment {
		if r != '\n' && r != '\r' {
			r = ' '
		}
		out = append(out, byte(r))
	}
	return out
}
