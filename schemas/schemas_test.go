// SPDX-License-Identifier: Apache-2.0

package schemas_test

import (
	"encoding/base64"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/known/structpb"

	"margay.dev/schemas"
)

const proto3 = `syntax = "proto3"; `

func parse(t testing.TB, format schemas.Format, text string) *schemas.Schema {
	t.Helper()
	s, err := schemas.Parse(schemas.Source{Format: format, Text: text}, nil)
	if err != nil {
		t.Fatalf("%v in %.2000s", err, text)
	}
	return s
}

func wantError(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		t.Errorf("got the error %v, want one with %q", err, part)
	}
}

// record returns an Avro record with the given fields.
func record(name string, fields ...string) string {
	return fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, name, strings.Join(fields, ","))
}

func field(name, typ string, attributes ...string) string {
	return fmt.Sprintf(`{"name":%q,"type":%s}`, name, strings.Join(append([]string{typ}, attributes...), ","))
}

// repeat joins n copies of a text, in which {i} is the index and {next} its successor.
func repeat(n int, format, separator string) string {
	parts := make([]string, n)
	for i := range parts {
		parts[i] = strings.NewReplacer("{i}", fmt.Sprint(i), "{next}", fmt.Sprint(i+1)).Replace(format)
	}
	return strings.Join(parts, separator)
}

// doubling returns an Avro record of a few kilobytes whose only value has 2^60 nulls.
func doubling(attributes ...string) string {
	fields := []string{field("f", record("R0", field("a", `"null"`, `"default":null`)))}
	for i := range 60 {
		inner := fmt.Sprintf(`"R%d"`, i)
		fields = append(fields, field(fmt.Sprint("f", i),
			record(fmt.Sprint("R", i+1), field("a", inner, attributes...), field("b", inner, attributes...))))
	}
	return record("Top", fields...)
}

func TestInvalidSchemaIsRefusedWithItsCause(t *testing.T) {
	inner := func(f string) string { return record("A", field("x", record("B", f))) }
	for _, c := range []struct {
		format     schemas.Format
		text, want string
	}{
		{"XML", `<a/>`, `unknown schema type "XML"`},
		{schemas.Avro, " \n", "the text is empty"},
		{schemas.Avro, `"` + strings.Repeat("a", schemas.MaxText), "the limit is 1048576"},
		{schemas.Avro, "{\n \"doc\": \"caf\xe9\"}", "line 2, column 13: the text is not UTF-8"},
		{schemas.Avro, "{\n \"type\": \"int\",\n}", "line 3, column 1: not JSON"},
		{schemas.Avro, `"int" "int"`, "not JSON"},
		{schemas.Avro, "/* é\n é */ }", "line 2, column 7: not JSON"},
		{schemas.Avro, `"int" /*/`, "not JSON"},
		{schemas.Avro, inner(field("y", `"strng"`)), `x.y: unknown type "strng"`},
		{schemas.Avro, inner(`{"name":"y"}`), `x.y: "type" is missing`},
		{schemas.Avro, inner(`5`), `x.fields[0]: "name" is missing`},
		{schemas.Avro, inner(field("y", `["int","int"]`)), `x.y: duplicate union type "int"`},
		{schemas.Avro, inner(field("y", `["A",{"type":"array","items":["A","A"]}]`)), `x.y[]: duplicate named type "A"`},
		{schemas.Avro, record("A", field("x", `[`+record("B", field("y", `"int"`))+`,"B"]`)), `: x: duplicate named type "B"`},
		{schemas.Avro, inner(field("y", `{"type":"map"}`)), `x.y: map is missing values`},
		{schemas.Avro, inner(field("y", `{"type":"enum","name":"E","symbols":[1]}`)), `x.y: invalid schema: "symbols" must be`},
		{schemas.Avro, inner(field("y", `{"type":"enum","name":"E","symbols":["A","A"]}`)), `x.y: duplicate enum symbol "A"`},
		{schemas.Avro, inner(field("y", record("int"))), `x.y: record may not be named after the primitive type "int"`},
		{schemas.Avro, inner(field(strings.Repeat("y", 2000), `"int"`)), `more than 1024 bytes`},
		{schemas.Avro, inner(field("y", `[["int"]]`)), "x.y: unions cannot immediately contain other unions"},
		{schemas.Avro, inner(field("a-b", `"int"`)), `x: invalid field name "a-b"`},
		{schemas.Avro, inner(field("y", record("A"))), `x.y: the type "A" is already defined`},
		{schemas.Avro, inner(field("y", `"string"`, `"default":null`)), "B.y: invalid default: want a string, not null"},
		{schemas.Avro, record("A", field("x", `"int"`), field("x", `"int"`)), `duplicate record field name "x"`},
		{schemas.Avro, record("A", field("x", `"A"`, `"default":{}`)), "nested more than 512 levels"},
		{schemas.Avro, `{"type":"enum","name":"E","symbols":["A"],"default":"B"}`, `"B" is not a member of symbols`},
		{schemas.Avro, `{"type":"fixed","name":"F","size":-1}`, "invalid fixed size -1"},
		{schemas.Avro, strings.Repeat(`{"type":"array","items":`, 64) + `"int"` + strings.Repeat("}", 64), "more than 64 levels"},
		{schemas.Avro, strings.Repeat("[", 100_000), "levels deep"},
		{schemas.Avro, doubling(`"default":{}`), "expands beyond"},
		{schemas.Avro, `{"type":"record","name":"A","namespace":"` + strings.Repeat("n", 100_000) + `","fields":[` +
			repeat(200, field("f{i}", `"A"`), ",") + `]}`, "full names are too long"},

		{schemas.Protobuf, proto3 + "message A {\n  int32 = 1; }", "line 2, column 9: syntax error"},
		{schemas.Protobuf, proto3 + "message A {\n  B b = 1; }", "line 2, column 3: field A.b: unknown type B"},
		{schemas.Protobuf, proto3 + "message A { int32 a = 1; int32 b = 1; }", "same tag 1"},
		{schemas.Protobuf, proto3 + `import "go.mod";`, `import "go.mod": no reference has this name`},
		{schemas.Protobuf, proto3 + `import "default";`, "form a cycle"},
		{schemas.Protobuf, proto3 + strings.Repeat("message A {", 10_000), "more than 64 levels"},
		{schemas.Protobuf, proto3 + "option (a)" + strings.Repeat(".b", 10_000) + " = 1;", "more than 64 levels"},
		{schemas.Protobuf, proto3 + "message " + strings.Repeat("A", 10_000) + " {}", "longer than 255"},
		{schemas.Protobuf, proto3 + "message A {" + repeat(4001, "bool f{i} = {next};", "\n") + "}", "more than 4000 fields"},
		{schemas.Protobuf, proto3 + "message A { reserved " + repeat(20_000, `"r{i}"`, ",") + "; }", "lines are too long"},
		{schemas.Protobuf, proto3 + "package google.protobuf; message BoolValue { BoolValue value = 1; }", "differs from the well-known type"},
		{schemas.Protobuf, proto3 + "package google; message protobuf { message Timestamp {} }", "differs from the well-known type"},
		{schemas.Protobuf, proto3 + "message A { int32 a = 1 [(confluent.field_meta) = {dok: 1}]; }", "field dok not found"},
		{schemas.Protobuf, proto3 + "option (" + strings.Repeat("a", 250) + ") = [" + strings.Repeat("1,", 10_000) + "1];", "lists in the options expand"},
		{schemas.Protobuf, proto3 + "option (a) = [1, ", "syntax error"},
		{schemas.Protobuf, "////", "neither Protobuf source nor a file descriptor"},

		{schemas.JSON, `{"properties":{"a":{"type":"strng"}}}`, "#/properties/a/type"},
		{schemas.JSON, `{"properties":{"a":{"pattern":"("}}}`, "#/properties/a/pattern"},
		{schemas.JSON, `{"$ref":"#/definitions/a"}`, "#/definitions/a"},
		{schemas.JSON, `{"$ref":"testdata/normal/order.json"}`, "never fetched"},
		{schemas.JSON, `{"$ref":"` + fileURL(t, "testdata/normal/order.json") + `"}`, "never fetched"},
		{schemas.JSON, `{"anyOf":[{"$ref":"#"}]}`, "refers to itself"},
		{schemas.JSON, `{"maximum":1e999999999}`, "too large an exponent"},
		{schemas.JSON, strings.Repeat(`{"not":`, 64) + "{}" + strings.Repeat("}", 64), "more than 64 levels"},
		{schemas.JSON, `{"allOf":[` + repeat(10_000, "{}", ",") + `]}`, "more than 10000 objects"},
		{schemas.JSON, `{"allOf":[` + repeat(1001, `{"$ref":"#/x/{i}"}`, ",") + `]}`, "more than 1000 ids"},
		{schemas.JSON, `{"pattern":"` + strings.Repeat(`\\pL{1000}`, 3) + `"}`, "patterns are too large"},
		{schemas.JSON, `{"pattern":"[` + strings.Repeat(`\\pL`, 5000) + `]"}`, "patterns are too large"},
		{schemas.JSON, `{"pattern":"(?i)[` + strings.Repeat(`B-🐆`, 300) + `]"}`, "patterns are too large"},
	} {
		_, err := schemas.Parse(schemas.Source{Format: c.format, Text: c.text}, nil)
		wantError(t, err, c.want)
		if !errors.Is(err, schemas.ErrInvalid) {
			t.Errorf("the error %v does not wrap ErrInvalid", err)
		}
	}
}

func fileURL(t *testing.T, name string) string {
	t.Helper()
	path, err := filepath.Abs(name)
	if err != nil {
		t.Fatal(err)
	}
	return "file://" + filepath.ToSlash(path)
}

func TestMessagesHaveNoControlCharacters(t *testing.T) {
	_, err := schemas.Parse(schemas.Source{Text: record("A", `{"name":"\u001b[2J\n\u009b"}`)}, nil)
	wantError(t, err, `\u001b[2J\n\u009b: "type" is missing`)
}

func TestRegisteredSchemaStaysReadable(t *testing.T) {
	for _, c := range []struct {
		format        schemas.Format
		text          string
		payload, want string
	}{
		{schemas.Avro, record("my-app.A", field("a-b", `"string"`, `"default":null`)), "\x02x", `{"a-b":"x"}`},
		{schemas.Avro, `{"type":"enum","name":"E","symbols":["a b"],"default":"c"}`, "\x00", `"a b"`},
		{schemas.JSON, `{"properties":{"a":{"required":true}}}`, `{"a": 1}`, `{"a":1}`},
	} {
		source := schemas.Source{Format: c.format, Text: c.text}
		if _, err := schemas.Parse(source, nil); err == nil {
			t.Errorf("%s is accepted as a new schema", c.text)
		}
		source.Registered = true
		s, err := schemas.Parse(source, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := decode(s, c.payload); got != c.want {
			t.Errorf("got %s, %v, want %s", got, err, c.want)
		}
		if _, err := s.Encode(1, "", []byte(`{}`)); err == nil {
			t.Errorf("%s encodes a record with its invalid part", c.text)
		}
	}
}

// registry holds version 1 of each subject. A reference's name is its subject, up to any "@".
type registry map[string]schemas.Source

func references(subjects ...string) []schemas.Reference {
	var all []schemas.Reference
	for _, subject := range subjects {
		name, _, _ := strings.Cut(subject, "@")
		all = append(all, schemas.Reference{Name: name, Subject: subject, Version: 1})
	}
	return all
}

var errNoSubject = errors.New("no such subject")

func (r registry) resolve(ref schemas.Reference) (schemas.Source, error) {
	source, ok := r[ref.Subject]
	if !ok {
		return source, errNoSubject
	}
	return source, nil
}

func source(format schemas.Format, text string, subjects ...string) schemas.Source {
	return schemas.Source{Format: format, Text: text, References: references(subjects...)}
}

func TestReferencesAreFollowed(t *testing.T) {
	r := registry{
		"x.Leaf":  source("", `{"type":"enum","name":"x.Leaf","symbols":["A"]}`),
		"x.Left":  source("", record("x.Left", field("v", `"Leaf"`)), "x.Leaf"),
		"x.Right": source("", record("x.Right", field("v", `"Leaf"`)), "x.Leaf"),
		"avro":    source("", record("x.Top", field("l", `"Left"`), field("r", `"x.Right"`)), "x.Left", "x.Right"),

		"x.Leaf@2":  source("", `{"type":"enum","name":"x.Leaf","symbols":["B"]}`),
		"x.Right@2": source("", record("x.Right", field("v", `"Leaf"`)), "x.Leaf@2"),
		"versions":  source("", record("x.Top", field("l", `"Left"`), field("r", `"Right"`)), "x.Left", "x.Right@2"),

		"x.Either": source("", record("x.Either", field("v", `["int",{"type":"enum","name":"Leaf","symbols":["B"]}]`))),
		"tags":     source("", record("x.Top", field("l", `["int","Leaf"]`), field("r", `"Either"`)), "x.Either", "a.Leaf@x"),
		"a.Leaf@x": source("", `{"type":"enum","name":"x.Leaf","symbols":["A"]}`),

		"leaf.proto": source(schemas.Protobuf, proto3+`package x; message Leaf { string v = 1; }`),
		"left.proto": source(schemas.Protobuf, proto3+`import "leaf.proto"; message Left { x.Leaf v = 1; }`, "leaf.proto"),
		"protobuf": source(schemas.Protobuf, proto3+`import "left.proto"; import "leaf.proto"; message Top { Left l = 1; x.Leaf r = 2; }`,
			"left.proto", "leaf.proto"),
		"forwarding": source(schemas.Protobuf, proto3+`import public "leaf.proto";`, "leaf.proto"),

		"leaf.json":   source(schemas.JSON, `{"definitions":{"v":{"const":"A"}}}`),
		"a/left.json": source(schemas.JSON, `{"properties":{"v":{"$ref":"leaf.json#/definitions/v"}}}`, "leaf.json"),
		"json":        source(schemas.JSON, `{"$id":"https://example.com/s/top","properties":{"l":{"$ref":"a/left.json"}}}`, "a/left.json"),
	}
	for _, c := range []struct{ subject, good, bad string }{
		{"avro", `{"l":{"v":"A"},"r":{"v":"A"}}`, `{"l":{"v":"A"},"r":{"v":"B"}}`},
		{"versions", `{"l":{"v":"A"},"r":{"v":"B"}}`, `{"l":{"v":"B"},"r":{"v":"B"}}`},
		{"tags", `{"l":{"x.Leaf":"A"},"r":{"v":{"x.Leaf":"B"}}}`, `{"l":{"x.Leaf":"A"},"r":{"v":{"x.Leaf":"A"}}}`},
		{"protobuf", `{"l":{"v":{"v":"A"}},"r":{"v":"A"}}`, `{"l":{"v":{"v":1}}}`},
		{"forwarding", `{"v":"A"}`, `{"v":1}`},
		{"json", `{"l":{"v":"A"}}`, `{"l":{"v":"B"}}`},
	} {
		calls := map[string]int{}
		s, err := schemas.Parse(r[c.subject], func(ref schemas.Reference) (schemas.Source, error) {
			if calls[ref.Subject]++; calls[ref.Subject] > 1 {
				t.Errorf("%s is resolved twice", ref.Subject)
			}
			return r.resolve(ref)
		})
		if err != nil {
			t.Fatalf("%s: %v", c.subject, err)
		}
		if got := roundTrip(t, s, "", c.good); got != c.good {
			t.Errorf("%s: got %s, want %s", c.subject, got, c.good)
		}
		if _, err := s.Encode(1, "", []byte(c.bad)); err == nil {
			t.Errorf("%s accepts %s", c.subject, c.bad)
		}
	}
}

func TestBadReferencesAreRefused(t *testing.T) {
	r := registry{
		"loop":   source("", `"int"`, "loop"),
		"proto":  source(schemas.Protobuf, proto3),
		"broken": source("", record("B", field("y", `"strng"`))),
		"twice":  source("", record("B", field("y", `["int","int"]`))),
	}
	for i := range schemas.MaxReferences + 1 {
		r[fmt.Sprint("chain", i)] = source("", `"int"`, fmt.Sprint("chain", i+1))
		r[fmt.Sprint("large", i)] = source("", `"int"`+strings.Repeat(" ", schemas.MaxText/20), fmt.Sprint("large", i+1))
	}
	for want, subjects := range map[string][]string{
		"form a cycle":                        {"loop"},
		"its type is PROTOBUF, not AVRO":      {"proto"},
		`reference "broken": y: unknown type`: {"broken"},
		`reference "twice": y: duplicate`:     {"twice"},
		"more than 100 references":            {"chain0"},
		"more than 4194304 bytes":             {"large0"},
		`two references have the name "a"`:    {"a@1", "a@2"},
	} {
		_, err := schemas.Parse(source("", `"int"`, subjects...), r.resolve)
		wantError(t, err, want)
		if !errors.Is(err, schemas.ErrInvalid) {
			t.Errorf("the error %v does not wrap ErrInvalid", err)
		}
	}
	// A registry that is down must not look like a schema that is wrong.
	if _, err := schemas.Parse(source("", `"int"`, "absent"), r.resolve); !errors.Is(err, errNoSubject) || errors.Is(err, schemas.ErrInvalid) {
		t.Errorf("got %v, want only the resolver's error", err)
	}
}

func TestImportsThatClientsNeverUploadAreBuiltIn(t *testing.T) {
	var imports strings.Builder
	for folder, names := range map[string]string{
		"confluent":       "meta type/decimal type/variant",
		"google/protobuf": "any api descriptor duration empty field_mask source_context struct timestamp type wrappers",
		"google/type": "calendar_period color date datetime dayofweek decimal expr fraction interval latlng " +
			"localized_text money month phone_number postal_address quaternion timeofday",
	} {
		for name := range strings.FieldsSeq(names) {
			fmt.Fprintf(&imports, `import "%s/%s.proto";`, folder, name)
		}
	}
	s := parse(t, schemas.Protobuf, proto3+imports.String()+`message A { google.type.Money m = 1; google.type.Month n = 2; }`)
	if got, err := decode(s, "\x00\x0a\x07\x0a\x03EUR\x10\x05\x10\x0c"); got != `{"m":{"currency_code":"EUR","units":"5"},"n":"DECEMBER"}` {
		t.Errorf("got %s, %v", got, err)
	}
}

// Clients that do not skip the well-known types register their definitions.
func TestWellKnownTypeCanBeRegistered(t *testing.T) {
	parse(t, schemas.Protobuf, parse(t, schemas.Protobuf, proto3+`package google.protobuf; message Duration { int64 seconds = 1; int32 nanos = 2; }`).Descriptor())
	raw, err := proto.Marshal(protodesc.ToFileDescriptorProto(structpb.File_google_protobuf_struct_proto))
	if err != nil {
		t.Fatal(err)
	}
	s := parse(t, schemas.Protobuf, base64.StdEncoding.EncodeToString(raw))
	if got := roundTrip(t, s, "", `{"a":[1,null]}`); got != `{"a":[1,null]}` {
		t.Errorf("got %s", got)
	}
}

// A registry may have stored such a text, so it must keep its normal form.
func TestSchemaMayRepeatANameOrHaveHalfOfASurrogatePair(t *testing.T) {
	for text, same := range map[string]string{
		`{"type":"string","type":"integer"}`: `{"type":"integer"}`,
		`{"const":"\ud800"}`:                 `{"const":"\ufffd"}`,
	} {
		if parse(t, schemas.JSON, text).Fingerprint() != parse(t, schemas.JSON, same).Fingerprint() {
			t.Errorf("%s differs from %s", text, same)
		}
	}
}
