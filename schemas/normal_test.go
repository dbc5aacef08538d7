// SPDX-License-Identifier: Apache-2.0

package schemas_test

import (
	"crypto/sha256"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/schemas"
)

// samples are the files in testdata/normal.
var samples = map[string]schemas.Format{
	"order.avsc": schemas.Avro, "order.proto": schemas.Protobuf, "legacy.proto": schemas.Protobuf, "order.json": schemas.JSON,
}

func sample(t testing.TB, name string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("testdata", "normal", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// Registries store fingerprints. If a golden file changes, every client that registers a stored
// schema again gets a new version and a new id, so there is no flag to update them.
func TestNormalFormsNeverChange(t *testing.T) {
	for name, format := range samples {
		want := strings.TrimSpace(sample(t, name+".normal"))
		text := sample(t, name)
		for _, spelling := range []string{text, "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n")} {
			s := parse(t, format, spelling)
			if s.Normal() != want || s.Fingerprint() != sha256.Sum256([]byte(want)) {
				t.Errorf("%s:\n got %s\nwant %s", name, s.Normal(), want)
			}
			if s.Text() != strings.TrimPrefix(spelling, "\ufeff") {
				t.Errorf("%s: the text has changed to %s", name, s.Text())
			}
		}
	}
}

func TestNormalFormCoversReferencesAndMetadata(t *testing.T) {
	const want = `{"format":"AVRO","metadata":{"properties":{"owner":"x"}},"references":{"a":["a",1],"b":["b@x",1]},"schema":"int"}`
	r := registry{"a": source("", `"int"`), "b@x": source("", `"int"`)}
	for metadata, subjects := range map[string][]string{
		`{"properties": {"owner": "x"}}`:                            {"a", "b@x"},
		`{"tags":null,"sensitive":[],"properties": {"owner": "x"}}`: {"b@x", "a", "a"},
	} {
		s, err := schemas.Parse(schemas.Source{Text: `"int"`, References: references(subjects...), Metadata: json.RawMessage(metadata)}, r.resolve)
		if err != nil {
			t.Fatal(err)
		}
		if s.Normal() != want {
			t.Errorf("got %s, want %s", s.Normal(), want)
		}
	}
}

func TestWhichSpellingsAreOneSchema(t *testing.T) {
	for _, c := range []struct {
		format schemas.Format
		a, b   string
		same   bool
	}{
		{schemas.Avro, `"int"`, `{ "type": "int" }`, true},
		{schemas.Avro, record("n.A", field("x", `["null","n.A"]`)), `{"fields":[{"type":["null","A"],"name":"x"}],"namespace":"n","name":"A","type":"record"}`, true},
		{schemas.Avro, record("A", field("x", `"float"`, `"default":1.0`)), record("A", field("x", `"float"`, `"default":1`)), true},
		{schemas.Avro, record("A", field("x", `"long"`, `"default":9007199254740993`)), record("A", field("x", `"long"`, `"default":9007199254740992`)), false},
		{schemas.Avro, record("A", field("x", `"int"`, `"doc":"a"`)), record("A", field("x", `"int"`)), false},
		{schemas.Avro, record("A", field("x", `"int"`), field("y", `"int"`)), record("A", field("y", `"int"`), field("x", `"int"`)), false},
		{schemas.Avro, `["null","int"]`, `["int","null"]`, false},

		{schemas.Protobuf, proto3 + `package p; /* { */ message A { int32 a = 1; A b = 2; }`, proto3 + `package p; message A { .p.A b = 2; int32 a = 1 [json_name = "a"]; }`, true},
		{schemas.Protobuf, `message A {}`, "// old line ends\rmessage A {}\r", true},
		{schemas.Protobuf, `message A {}`, `syntax = "proto2"; message A {}`, true},
		{schemas.Protobuf, proto3 + `message A { oneof x { int32 a = 1; } oneof y { int32 b = 2; } }`, proto3 + `message A { oneof y { int32 b = 2; } oneof x { int32 a = 1; } }`, true},
		{ // as Confluent's Java code writes a map
			schemas.Protobuf, proto3 + `message A { map<string, int32> m = 1; }`,
			proto3 + `message A { repeated .A.MEntry m = 1; message MEntry { option map_entry = true; string key = 1; int32 value = 2; } }`, true,
		},
		{schemas.Protobuf, proto3 + `message A {} message B {}`, proto3 + `message B {} message A {}`, false},
		{schemas.Protobuf, `message A { message B {} message C {} }`, `message A { message C {} message B {} }`, false},
		{schemas.Protobuf, `enum E { A = 1; B = 2; }`, `enum E { B = 2; A = 1; }`, false}, // the first is the default
		{schemas.Protobuf, `message A { optional int32 a = 1 [default = 1]; }`, `message A { optional int32 a = 1; }`, false},

		{schemas.JSON, `{"title":"\u00e9","maximum":10}`, `{"maximum": 1e1, "title": "é"}`, true},
		{schemas.JSON, `{"title":"a"}`, `{"title":"b"}`, false},
	} {
		a, b := parse(t, c.format, c.a), parse(t, c.format, c.b)
		if same := a.Fingerprint() == b.Fingerprint(); same != c.same {
			t.Errorf("same is %v for\n%s\n%s", same, a.Normal(), b.Normal())
		}
	}
}

func TestDescriptorBecomesTextOfTheSameSchema(t *testing.T) {
	for _, name := range []string{"order.proto", "legacy.proto"} {
		original := parse(t, schemas.Protobuf, sample(t, name))
		described := parse(t, schemas.Protobuf, original.Descriptor())
		if !strings.Contains(described.Text(), "message ") {
			t.Fatalf("%s is returned as %s", name, described.Text())
		}
		if stored := parse(t, schemas.Protobuf, described.Text()); stored.Normal() != original.Normal() || described.Normal() != original.Normal() {
			t.Errorf("%s has changed to\n%s", name, described.Text())
		}
	}
}

// A map's entry takes an index among the nested messages, so printing must not move it.
func TestDescriptorKeepsTheIndexesOfNestedMessages(t *testing.T) {
	original := parse(t, schemas.Protobuf, proto3+`message M {
		message A { int32 a = 1; } message B { int32 b = 1; } map<int32, int32> m = 1; message C { int32 c = 1; } }`)
	described := parse(t, schemas.Protobuf, original.Descriptor())
	for message, want := range map[string]string{"A": "\x04\x00\x00", "B": "\x04\x00\x02", "C": "\x04\x00\x06"} {
		if got := encode(t, described, message, `{}`); got != want {
			t.Errorf("%s has the indexes %q, want %q", message, got, want)
		}
	}
}

// Most clients count a map's entry among the nested messages. Java does so only where a text spells
// it out, and only if it does not normalize.
func TestTextsThatNumberMessagesDifferentlyAreTwoSchemas(t *testing.T) {
	const entry = `repeated MEntry m = 1; message MEntry { option map_entry = true; int32 key = 1; int32 value = 2; }`
	of := func(body string) *schemas.Schema { return parse(t, schemas.Protobuf, proto3+"message M {"+body+"}") }
	first, last := of(`map<int32, int32> m = 1; message A {}`), of(`message A {} map<int32, int32> m = 1;`)
	spelled := of(entry + `message A {}`)
	normalized, err := schemas.Parse(schemas.Source{Format: schemas.Protobuf, Text: spelled.Text(), Normalize: true}, nil)
	if err != nil || strings.Contains(normalized.Text(), "map_entry") {
		t.Fatalf("got %+v, %v", normalized, err)
	}
	described := parse(t, schemas.Protobuf, first.Descriptor())
	for i, c := range []struct {
		a, b          *schemas.Schema
		same, variant bool
	}{
		{first, last, false, true},
		{spelled, first, false, false},
		{of(`message A {}` + entry), last, true, true},
		{normalized, first, true, true},
		{normalized, spelled, false, false},
		{described, first, true, true},
		{described, spelled, false, true},
		{first, of(`map<int32, int64> m = 1; message A {}`), false, false},
	} {
		if (c.a.Normal() == c.b.Normal()) != c.same || c.a.IsVariantOf(c.b) != c.variant || !c.a.HasVariants() {
			t.Errorf("case %d is wrong for\n%s\n%s", i, c.a.Normal(), c.b.Normal())
		}
	}
	if of(`map<int32, int32> m = 1;`).HasVariants() {
		t.Error("a map alone has variants")
	}
}
