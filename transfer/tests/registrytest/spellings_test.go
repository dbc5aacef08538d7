// SPDX-License-Identifier: Apache-2.0

package registrytest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"

	"margay.dev/cluster/tests/bubble"
	"margay.dev/schemas"
)

// A producer that has not changed must keep its id, because the id is part of each key.
func TestUnchangedProducerKeepsItsID(t *testing.T) {
	bubble.Run(t, 1, func(t *testing.T, b *bubble.Bubble) {
		c := startJoined(t, b)
		for _, check := range []func(*testing.T, site){checkInlined, checkMetadata, checkTwoTexts, checkOptions, checkExtensions, checkLostID} {
			check(t, c.site)
		}
	})
}

// importAs gives a schema an id, as the subject's next version.
func importAs(t *testing.T, s site, subject string, id int, schema sr.Schema) {
	t.Helper()
	same(t, s.do("PUT", "/mode/"+subject+"?force=true", `{"mode":"IMPORT"}`)[:3], 200)
	same(t, got(s.owner().RegisterSchema(t.Context(), subject, schema, id, -1))(t), id)
	same(t, s.do("DELETE", "/mode/"+subject, "")[:3], 200)
}

// resolves checks the id that a producer gets, with and without automatic registration.
func resolves(t *testing.T, s site, subject string, schema sr.Schema, id int) {
	t.Helper()
	cl, ctx := s.owner(), t.Context()
	found, err := cl.LookupSchema(ctx, subject, schema)
	if err != nil || found.ID != id {
		t.Errorf("the lookup in %s gave id %d, %v, want %d", subject, found.ID, err, id)
	}
	same(t, got(cl.CheckCompatibility(ctx, subject, -2, schema))(t).Is, true)
	same(t, got(cl.RegisterSchema(ctx, subject, schema, -1, -1))(t), id)
}

func holding(typ string) sr.Schema {
	return sr.Schema{Schema: `{"type":"record","name":"Order","fields":[{"name":"r","type":` + typ + `}]}`}
}

func referring(subject string, version int) sr.Schema {
	schema := holding(`"R"`)
	schema.References = []sr.SchemaReference{{Name: "R", Subject: subject, Version: version}}
	return schema
}

func withProperties(schema sr.Schema, properties map[string]string) sr.Schema {
	schema.SchemaMetadata = &sr.SchemaMetadata{Properties: properties}
	return schema
}

func checkInlined(t *testing.T, s site) {
	cl, ctx := s.owner(), t.Context()
	got(cl.CreateSchema(ctx, "part", record("a")))(t)
	got(cl.CreateSchema(ctx, "part", record("b")))(t)
	first := got(cl.CreateSchema(ctx, "whole", referring("part", 1)))(t)
	second := got(cl.CreateSchema(ctx, "whole", referring("part", 2)))(t)
	inlined := holding(record("a").Schema)
	resolves(t, s, "whole", inlined, first.ID)
	resolves(t, s, "whole", holding("/* a comment */"+record("b").Schema), second.ID)
	fails(t, errOf(cl.LookupSchema(ctx, "whole", holding(record("c").Schema))), 40403)
	resolved := s.do("GET", fmt.Sprintf("/schemas/ids/%d/schema?format=resolved", first.ID), "")
	resolves(t, s, "whole", sr.Schema{Schema: strings.TrimPrefix(resolved, "200 ")}, first.ID)

	// A text that has its own id in a subject keeps that, and changes nothing in another subject.
	own := got(cl.CreateSchema(ctx, "both", inlined))(t)
	same(t, got(cl.CreateSchema(ctx, "both", referring("part", 1)))(t).Version, 2)
	resolves(t, s, "both", inlined, own.ID)
	resolves(t, s, "whole", inlined, first.ID)

	// A soft-deleted version is found only on request.
	noError(t, cl.DeleteSchema(ctx, "whole", 1, sr.SoftDelete))
	fails(t, errOf(cl.LookupSchema(ctx, "whole", inlined)), 40403)
	same(t, got(cl.LookupSchema(sr.WithParams(ctx, sr.ShowDeleted), "whole", inlined))(t).ID, first.ID)
}

func checkMetadata(t *testing.T, s site) {
	cl, ctx := s.owner(), t.Context()
	importAs(t, s, "numbered", 11, withProperties(record("n"), map[string]string{"confluent:version": "1"}))
	importAs(t, s, "numbered", 12, withProperties(record("o"), map[string]string{"confluent:version": "2", "owner": "x"}))
	importAs(t, s, "numbered", 13, withProperties(referring("part", 1), map[string]string{"confluent:version": "3"}))
	resolves(t, s, "numbered", record("n"), 11)
	resolves(t, s, "numbered", record("o"), 12)
	resolves(t, s, "numbered", withProperties(record("o"), map[string]string{"owner": "x"}), 12)
	resolves(t, s, "numbered", referring("part", 1), 13)
	resolves(t, s, "numbered", holding(record("a").Schema), 13)
	fails(t, errOf(cl.LookupSchema(ctx, "numbered", withProperties(record("o"), map[string]string{"owner": "y"}))), 40403)
	fails(t, errOf(cl.LookupSchema(ctx, "numbered", withProperties(record("n"), map[string]string{"confluent:version": "4"}))), 40403)

	// Without an import, a text alone means the latest version's metadata, unless it has a version of its own.
	ownedBy := func(owner, field string) sr.Schema {
		return withProperties(record(field), map[string]string{"owner": owner})
	}
	plain := got(cl.CreateSchema(ctx, "owned", record("p")))(t)
	got(cl.CreateSchema(ctx, "owned", ownedBy("x", "p")))(t)
	older := got(cl.CreateSchema(ctx, "owned", ownedBy("x", "q")))(t)
	latest := got(cl.CreateSchema(ctx, "owned", ownedBy("x", "r")))(t)
	resolves(t, s, "owned", record("p"), plain.ID)
	resolves(t, s, "owned", record("q"), older.ID)
	resolves(t, s, "owned", record("r"), latest.ID)
	resolves(t, s, "owned", withProperties(record("p"), map[string]string{"confluent:version": "1"}), plain.ID)
	same(t, got(cl.CreateSchema(ctx, "owned", ownedBy("y", "r")))(t).Version, latest.Version+1)
	fails(t, errOf(cl.LookupSchema(ctx, "owned", record("q"))), 40403)

	// Go's serializer also moves maps.
	const nested, field = `message N {} `, `map<int32, int32> m = 1; `
	file := func(body string) sr.Schema {
		return sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message M { ` + body + `}`}
	}
	importAs(t, s, "maps", 14, withProperties(file(nested+field), map[string]string{"confluent:version": "1"}))
	same(t, got(cl.LookupSchema(ctx, "maps", file(field+nested)))(t).ID, 14)
}

func checkTwoTexts(t *testing.T, s site) {
	texts := []string{`{"title":"a","type":"string"}`, `{"type":"string","title":"a"}`, `{"title":"\u0061","type":"string"}`}
	schema := func(text string) sr.Schema { return sr.Schema{Type: sr.TypeJSON, Schema: text} }
	importAs(t, s, "twins", 21, schema(texts[0]))
	importAs(t, s, "twins", 22, schema(texts[1]))
	resolves(t, s, "twins", schema(strings.ReplaceAll(texts[0], ",", ",\n  ")), 21)
	resolves(t, s, "twins", schema(texts[1]), 22)
	resolves(t, s, "twins", schema(texts[2]), 22)
	same(t, got(s.owner().CreateSchema(t.Context(), "new-twin", schema(texts[1])))(t).ID, 22)
}

func checkOptions(t *testing.T, s site) {
	cl, ctx := s.owner(), t.Context()
	file := func(option string) sr.Schema {
		return sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message M { int32 n = 1 [` + option + `]; }`}
	}
	undeclared := file(`(my.tags) = ["a", "b"]`)
	fails(t, errOf(cl.CreateSchema(ctx, "options", undeclared)), 42201)
	importAs(t, s, "options", 31, undeclared)
	resolves(t, s, "options", undeclared, 31)
	debezium := file(`(confluent.field_meta) = { params: [{ key: "connect.type", value: "int16" }] }`)
	same(t, got(cl.CreateSchema(ctx, "options", debezium))(t).Version, 2)
}

// A descriptor's text loses the label of a proto3 extension, which means nothing.
func checkExtensions(t *testing.T, s site) {
	cl, ctx := s.owner(), t.Context()
	file := func(extension, body string) sr.Schema {
		return sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; import "google/protobuf/descriptor.proto"; ` +
			`extend google.protobuf.FieldOptions { ` + extension + ` = 50001; } message M { ` + body + ` }`}
	}
	descriptor := func(text sr.Schema) sr.Schema {
		parsed := got(schemas.Parse(schemas.Source{Format: schemas.Protobuf, Text: text.Schema}, nil))(t)
		return sr.Schema{Type: sr.TypeProtobuf, Schema: parsed.Descriptor()}
	}
	const nested, field = `message N {} `, `map<int32, int32> m = 1; `
	text := file("optional string note", nested+field)
	id := got(cl.CreateSchema(ctx, "extended", text))(t).ID
	resolves(t, s, "extended", descriptor(text), id)
	moved := descriptor(file("optional string note", field+nested))
	same(t, got(cl.LookupSchema(ctx, "extended", moved))(t).ID, id)
	fails(t, errOf(cl.LookupSchema(ctx, "extended", descriptor(file("optional bytes note", nested+field)))), 40403)
	resolves(t, s, "described", text, got(cl.CreateSchema(ctx, "described", descriptor(text)))(t).ID)

	// The label of a message's own field does change its records.
	got(cl.CreateSchema(ctx, "present", file("string note", "optional int32 n = 1;")))(t)
	fails(t, errOf(cl.LookupSchema(ctx, "present", file("string note", "int32 n = 1;"))), 40403)
}

// This follows the reference's steps for a schema that a restore has lost with two versions of its reference.
func checkLostID(t *testing.T, s site) {
	cl, ctx := s.owner(), t.Context()
	for _, field := range []string{"x", "y", "z"} {
		got(cl.CreateSchema(ctx, "money", record(field)))(t)
	}
	_, restored := startNode(t)
	lost := got(cl.CreateSchema(ctx, "bill", referring("money", 3)))(t)

	cl = restored.owner()
	got(cl.CreateSchema(ctx, "money", record("x")))(t)
	again := referring("money", got(cl.CreateSchema(ctx, "money", record("z")))(t).Version)
	if got(cl.CreateSchema(ctx, "bill", again))(t).ID == lost.ID {
		t.Error("the id needs no repair")
	}
	importAs(t, restored, "bill", lost.ID, again)
	same(t, got(cl.SchemaByID(ctx, lost.ID))(t), again)
	resolves(t, restored, "bill", again, lost.ID)
}
