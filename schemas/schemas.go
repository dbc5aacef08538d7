// SPDX-License-Identifier: Apache-2.0

// Package schemas parses and compares Avro, Protobuf and JSON schemas, and converts their records
// to and from JSON. It follows the conventions of Confluent's schema registry.
//
// The package does no I/O, and treats every schema and record as untrusted: each operation has a
// bound on its input, its work and its output. Its messages are single lines without control
// characters.
//
// This package is not an API: it changes freely between releases.
package schemas

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"margay.dev/schemas/internal/format"
	"margay.dev/schemas/internal/format/avro"
	"margay.dev/schemas/internal/format/jsonschema"
	"margay.dev/schemas/internal/format/jsonvalue"
	"margay.dev/schemas/internal/format/protobuf"
)

// Limits of a schema and a record.
const (
	MaxText       = format.MaxText   // bytes of one schema's text, or of its metadata: 1 MiB
	MaxDepth      = format.MaxDepth  // levels of nesting in a schema's text: 64
	MaxReferences = 100              // schemas that one schema refers to, directly or not
	MaxDecoded    = format.MaxRecord // bytes of one record as JSON: 16 MiB
)

// Format is a schema language, named as in the field schemaType of Confluent's API.
type Format string

// The formats.
const (
	Avro     Format = "AVRO"
	Protobuf Format = "PROTOBUF"
	JSON     Format = "JSON"
)

// ParseFormat returns the format with the given name, in any case. The empty name means Avro.
func ParseFormat(name string) (Format, error) {
	switch f := Format(strings.ToUpper(name)); f {
	case "":
		return Avro, nil
	case Avro, Protobuf, JSON:
		return f, nil
	}
	return "", fmt.Errorf("unknown schema type %.40q; use AVRO, PROTOBUF or JSON", name)
}

// Source is a schema as a registry receives it.
type Source struct {
	Format     Format // empty means Avro
	Text       string // for Protobuf, source text or a FileDescriptorProto in base64
	References []Reference
	Metadata   json.RawMessage // Confluent's metadata object, if any; it only affects the normal form

	// Registered marks a schema that a registry has already accepted. Its records must stay
	// readable, so [Parse] tolerates Avro names and defaults that the specification forbids, and a
	// custom Protobuf option or a JSON Schema that does not compile. It does not affect the normal form.
	Registered bool

	// Normalize is the parameter of that name in Confluent's API. It only affects Protobuf text that
	// spells out the entry of a map before a nested message, as Java's does. Such text is rewritten
	// with map fields, because its sender does not count the entry in a record's indexes.
	Normalize bool
}

// ErrInvalid is wrapped by the errors of [Parse] that the schema causes.
var ErrInvalid = errors.New("invalid schema")

func invalid(cause error) error { return fmt.Errorf("%w: %w", ErrInvalid, printable(cause)) }

// printable flattens an error that may quote a schema or a record.
func printable(err error) error { return errors.New(jsonvalue.Printable(err.Error())) }

// Schema is a parsed schema with its references. It is safe for concurrent use.
type Schema struct {
	format      Format
	text        string
	normal      string
	fingerprint [sha256.Size]byte
	context     string       // the start of normal: the format, the metadata and the references
	references  *[]Reference // a pointer, so that programs can compare two Schemas
	textBytes   int          // including the references

	// The field for the format is set.
	avro     any // see [avroOf]
	protobuf *protobuf.Schema
	json     *jsonschema.Schema
}

// avroOf returns the parsed form of an Avro schema. No field or method of [Schema] has that type, because each
// package that uses a schema would then compile the Avro library's generic types again.
func avroOf(s *Schema) *avro.Schema { return s.avro.(*avro.Schema) }

// Parse parses a schema. It calls resolve once for each version that the schema refers to, directly
// or not; resolve may be nil if there is none.
//
// If the schema is at fault, the error wraps [ErrInvalid], and names the line or path of the cause.
// If resolve fails, the error wraps only that error.
func Parse(source Source, resolve Resolver) (*Schema, error) {
	f, err := ParseFormat(string(source.Format))
	if err != nil {
		return nil, invalid(err)
	}
	g := &gatherer{format: f, resolve: resolve, files: map[version]*format.File{}}
	file, err := g.gather(source)
	if err != nil {
		return nil, err
	}
	s := &Schema{format: f, text: file.Text, references: new(slices.Clone(source.References)), textBytes: g.textBytes}
	var normal any
	switch f {
	case Avro:
		s.avro, normal, err = avro.Parse(file, source.Registered)
		s.text = avro.WithoutComments(s.text) // only Java's clients could read them
	case Protobuf:
		s.protobuf, normal, err = protobuf.Parse(file, source.Normalize, source.Registered)
	case JSON:
		s.json, normal, err = jsonschema.Parse(file, source.Registered)
	}
	if err != nil {
		return nil, invalid(err)
	}
	if s.protobuf != nil {
		s.text = s.protobuf.Text()
	}
	if err := s.setNormal(source.Metadata, jsonvalue.Canonical(normal)); err != nil {
		return nil, invalid(err)
	}
	return s, nil
}

// WithMetadata returns the schema with other metadata, as in [Source.Metadata]. It does not parse the
// text again. An error wraps [ErrInvalid].
func (s *Schema) WithMetadata(metadata json.RawMessage) (*Schema, error) {
	relabelled := *s
	if err := relabelled.setNormal(metadata, s.definition()); err != nil {
		return nil, invalid(err)
	}
	return &relabelled, nil
}

// setNormal must never change the form: registries store its hash, and derive ids from it. The form is
// a canonical JSON object, whose last member is the definition.
func (s *Schema) setNormal(metadata json.RawMessage, definition string) error {
	context, err := normalContext(s.format, *s.references, metadata)
	if err != nil {
		return err
	}
	s.normal = context + definition + "}"
	s.context = s.normal[:len(context)]
	s.fingerprint = sha256.Sum256([]byte(s.normal))
	return nil
}

// definition returns the normal form of the schema's text alone.
func (s *Schema) definition() string { return s.normal[len(s.context) : len(s.normal)-len("}")] }

// normalContext returns a normal form up to the value of its member "schema".
func normalContext(f Format, references []Reference, rawMetadata json.RawMessage) (string, error) {
	form := map[string]any{"format": string(f)}
	if len(references) > 0 {
		targets := map[string]any{}
		for _, r := range references {
			targets[r.Name] = []any{r.Subject, json.Number(strconv.Itoa(r.Version))}
		}
		form["references"] = targets
	}
	metadata, err := parseMetadata(rawMetadata)
	if err != nil {
		return "", fmt.Errorf("metadata: %w", err)
	}
	if len(metadata) > 0 {
		form["metadata"] = metadata
	}
	return strings.TrimSuffix(jsonvalue.Canonical(form), "}") + `,"schema":`, nil
}

// parseMetadata drops the empty members, which some clients send and others omit.
func parseMetadata(text []byte) (map[string]any, error) {
	if len(text) == 0 {
		return nil, nil
	}
	if len(text) > MaxText {
		return nil, fmt.Errorf("it has %d bytes, and the limit is %d", len(text), MaxText)
	}
	value, err := jsonvalue.Parse(text, MaxDepth)
	if err != nil {
		return nil, err
	}
	members, ok := value.(map[string]any)
	if !ok && value != nil {
		return nil, fmt.Errorf("want an object, not %s", jsonvalue.Describe(value))
	}
	maps.DeleteFunc(members, func(_ string, member any) bool {
		text := jsonvalue.Canonical(member)
		return text == "null" || text == "{}" || text == "[]"
	})
	return members, nil
}

// Format returns the schema's format.
func (s *Schema) Format() Format { return s.format }

// Text returns the schema as it was given, without a byte order mark, and with spaces in place of
// Avro's comments. For a Protobuf descriptor, and in the case of [Source.Normalize], it returns source
// text with the same normal form.
func (s *Schema) Text() string { return s.text }

// Resolved returns an Avro schema as one text, in which each referenced type is defined at its first
// use. It returns [Schema.Text] for the other formats, for a schema without references, and for one
// that uses two different types of one name or would be nested more than [MaxDepth] levels deep.
func (s *Schema) Resolved() string {
	if s.avro == nil || avroOf(s).Inlined.Text == "" {
		return s.text
	}
	return avroOf(s).Inlined.Text
}

// Inlines reports whether an Avro schema without references equals the [Schema.Resolved] text of one
// with references. Generated classes send their schema in that form. It ignores metadata.
func (s *Schema) Inlines(stored *Schema) bool {
	if s.avro == nil || stored.avro == nil || len(*s.references) > 0 {
		return false
	}
	return avroOf(stored).Inlined.Normal == sha256.Sum256([]byte(s.definition()))
}

// Descriptor returns a Protobuf schema as a FileDescriptorProto in base64. For the other formats, it
// returns "".
func (s *Schema) Descriptor() string {
	if s.protobuf == nil {
		return ""
	}
	return s.protobuf.Descriptor()
}

// Normal returns the normal form: one line of JSON that covers the format, the schema, its
// references and its metadata. Two schemas are the same if their normal forms are equal.
func (s *Schema) Normal() string { return s.normal }

// Fingerprint returns the SHA-256 of the normal form. It is the same in all releases.
func (s *Schema) Fingerprint() [sha256.Size]byte { return s.fingerprint }

// HasVariants reports whether [Schema.IsVariantOf] can hold for a schema with another normal form.
func (s *Schema) HasVariants() bool { return s.protobuf != nil && s.protobuf.HasVariants() }

// IsVariantOf reports whether two Protobuf schemas are equal but for the places of their maps, which
// some clients and registries change.
func (s *Schema) IsVariantOf(stored *Schema) bool {
	return s.protobuf != nil && stored.protobuf != nil && s.context == stored.context && s.protobuf.IsVariantOf(stored.protobuf)
}

// HasProto3Extensions reports whether [Schema.HasExtensionsOf] can hold for this schema.
func (s *Schema) HasProto3Extensions() bool {
	return s.protobuf != nil && s.protobuf.HasProto3Extensions()
}

// HasExtensionsOf reports whether two proto3 schemas with extensions are equal but for the label
// "optional" of those. It changes no record, and a descriptor loses it. With movedMaps, the schemas
// may also differ as in [Schema.IsVariantOf].
func (s *Schema) HasExtensionsOf(stored *Schema, movedMaps bool) bool {
	if s.protobuf == nil || stored.protobuf == nil || s.context != stored.context {
		return false
	}
	return s.protobuf.HasExtensionsOf(stored.protobuf, movedMaps)
}

// Size estimates the bytes of memory that the schema holds.
func (s *Schema) Size() int {
	const overhead = 4 << 10
	if s.avro != nil {
		return overhead + 128*s.textBytes + len(s.normal) + len(avroOf(s).Inlined.Text)
	}
	return overhead + 48*s.textBytes + len(s.normal)
}
