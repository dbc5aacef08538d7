// SPDX-License-Identifier: Apache-2.0

package schemas_test

import (
	"strings"
	"testing"

	"margay.dev/schemas"
)

// debezium is what Confluent's converter writes for a SMALLINT and a DECIMAL column.
const debezium = `syntax = "proto3";
package io.confluent.shop;
import "confluent/type/decimal.proto";
message Value {
  int32 quantity = 1 [(confluent.field_meta) = {
    params: [ { key: "connect.type", value: "int16" } ]
  }];
  .confluent.type.Decimal price = 2 [(confluent.field_meta) = {
    params: [ { value: "10", key: "precision" }, { value: "2", key: "scale" } ]
  }];
}`

func TestConfluentsOptionsNeedNoImport(t *testing.T) {
	s := parse(t, schemas.Protobuf, debezium)
	if s.Text() != debezium {
		t.Errorf("the text has changed to %s", s.Text())
	}
	if got, err := decode(s, "\x00\x08\x05"); got != `{"quantity":5}` {
		t.Errorf("got %s, %v", got, err)
	}
	if parse(t, schemas.Protobuf, strings.Replace(debezium, `"10"`, `"12"`, 1)).Normal() == s.Normal() {
		t.Error("another precision is the same schema")
	}
}

func TestCustomOptionsOfARegisteredSchemaNeedNotCompile(t *testing.T) {
	const everywhere = `syntax = "proto2"; option (a) = 1; option removed_since = true;
		message A {
			option (b).c = {d: [1, 2]};
			optional int32 n = 1 [default = 3, (e) = ["x", /* ] */ "y,"], json_name = "m", (f) = []];
			oneof o { option (g) = [{h: 1}, {h: 2}]; E e = 2; }
			extensions 100 to 200 [(i) = X];
		}
		enum E { option (j) = -1.5; ONE = 1 [(k) = 1]; }
		service S { option (l) = 1; rpc Call(A) returns (A) { option (m) = 1; } }`
	r := registry{"a.proto": source(schemas.Protobuf, everywhere)}
	registered := func(text string) *schemas.Schema {
		s, err := schemas.Parse(schemas.Source{Format: schemas.Protobuf, Text: text, Registered: true}, nil)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	_, err := schemas.Parse(r["a.proto"], nil)
	wantError(t, err, "unknown extension a")
	s := registered(everywhere)
	if got := roundTrip(t, s, "", `{"m":5,"e":"ONE"}`); got != `{"n":5,"e":"ONE"}` {
		t.Errorf("got %s", got)
	}
	if registered("// comment\n"+strings.ReplaceAll(everywhere, ": ", ":\n")).Normal() != s.Normal() {
		t.Error("the layout is part of the normal form")
	}
	if registered(strings.Replace(everywhere, "(k) = 1", "(k) = 2", 1)).Normal() == s.Normal() {
		t.Error("the options are not part of the normal form")
	}
	// A new schema may import it.
	if _, err := schemas.Parse(source(schemas.Protobuf, `import "a.proto"; message B { optional A a = 1; }`, "a.proto"), r.resolve); err != nil {
		t.Error(err)
	}
}

func TestAnyOfAnUnknownTypeKeepsItsBytes(t *testing.T) {
	s := parse(t, schemas.Protobuf, anySchema)
	const unknown = `{"@type":"x/B","undecoded_bytes":"CAU=","decode_error":"the schema neither declares nor imports this type"}`
	const packed = "\x0a\x09\x0a\x03x/B\x12\x02\x08\x05"
	for payload, want := range map[string]string{
		"\x00" + packed + "\x12\x00":               `{"any":` + unknown + `,"all":[{}]}`,
		"\x00\x0a\x12\x0a\x03x/A\x12\x0b" + packed: `{"any":{"@type":"x/A","any":` + unknown + `}}`,
	} {
		if got, err := decode(s, payload); got != want {
			t.Fatalf("got %s, %v, want %s", got, err, want)
		}
		if got := encode(t, s, "", want); got != payload {
			t.Errorf("%s is encoded as %q, want %q", want, got, payload)
		}
	}
	_, err := s.Encode(7, "", []byte(`{"any":{"@type":"x/B","n":5}}`))
	wantError(t, err, `unable to resolve "x/B"`)
	_, err = s.Encode(7, "", []byte(`{"any":{"@type":"x/B"},"all":[{"any":`+unknown+`}]}`))
	wantError(t, err, "neither declares nor imports")
}

func TestValueWithoutAJSONFormIsPrintedPlainly(t *testing.T) {
	const body = `message A {
	  Timestamp at = 1; repeated FieldMask masks = 2; map<string, Duration> waits = 3; Value value = 4; Any any = 5; Timestamp ok = 6;
	}`
	s := parse(t, schemas.Protobuf, `syntax = "proto3"; package google.protobuf; import "google/protobuf/timestamp.proto";
	import "google/protobuf/field_mask.proto"; import "google/protobuf/duration.proto"; import "google/protobuf/struct.proto";
	import "google/protobuf/any.proto";`+body)
	field := func(number byte, content string) string {
		return string([]byte{number<<3 | 2, byte(len(content))}) + content
	}
	const huge, nan = "\x08\x80\x80\x80\x80\x80\x80\x01", "\x11\x00\x00\x00\x00\x00\x00\xf8\x7f"
	packed := func(name, content string) string {
		return field(5, field(1, "x/google.protobuf."+name)+field(2, content))
	}
	for payload, want := range map[string]string{
		field(1, huge): `"at":{"seconds":"4398046511104"}`,
		field(2, field(1, "address_line_1")) + field(2, field(1, "a_b")) + field(2, field(1, "*")): `"masks":[{"paths":["address_line_1"]},"aB",{"paths":["*"]}]`,
		field(3, field(1, "k")+field(2, huge)):                                                     `"waits":{"k":{"seconds":"4398046511104"}}`,
		field(4, field(6, field(1, nan)+field(1, ""))):                                             `"value":[{"number_value":"NaN"},{}]`,
		packed("A", field(1, huge)):                                                                `"any":{"@type":"x/google.protobuf.A","at":{"seconds":"4398046511104"}}`,
		packed("Timestamp", huge):                                                                  `"any":{"type_url":"x/google.protobuf.Timestamp","value":"CICAgICAgAE="}`,
	} {
		want = `{` + want + `,"ok":"1970-01-01T00:00:01Z"}`
		if got, err := decode(s, "\x00"+payload+field(6, "\x08\x01")); got != want {
			t.Errorf("got %s, %v, want %s", got, err, want)
		}
	}
}

func TestRecordWithoutIndexesIsTheFirstMessage(t *testing.T) {
	s := parse(t, schemas.Protobuf, proto3+`message A { int32 a = 1; string s = 2; bool far = 300; } message B { string b = 1; }`)
	for payload, want := range map[string]string{
		"":                  `{}`,
		"\x08\x05\x12\x01x": `{"a":5,"s":"x"}`,
		"\x12\x01x":         `{"s":"x"}`,
		"\xe0\x12\x01":      `{"far":true}`,
		"\x0a\x01x":         "", // a B
		"\x08\x05\x18\x01":  "",
	} {
		if got, err := decode(s, payload); got != want {
			t.Errorf("%q: got %s, %v, want %s", payload, got, err, want)
		}
	}
	frame, _ := schemas.Unframe([]byte("\x08\x05"), []byte(prefix))
	if got, err := s.Decode(nil, frame); string(got) != `{"a":5}` {
		t.Errorf("with the id in a header: got %s, %v", got, err)
	}
}

func TestValueKeepsItsFieldIfThatIsAnothersJSONName(t *testing.T) {
	s := parse(t, schemas.Protobuf, proto3+`import "google/protobuf/any.proto";
		message A { int32 a = 1 [json_name = "b"]; int32 b = 2 [json_name = "c"]; A in_a = 3; google.protobuf.Any any = 4; }`)
	for text, want := range map[string]string{
		`{"b":2}`:                       `{"b":2}`,
		`{"a":1,"b":2}`:                 `{"a":1,"b":2}`,
		`{"in_a":{"b":2}}`:              `{"in_a":{"b":2}}`,
		`{"any":{"@type":"x/A","b":2}}`: `{"any":{"@type":"x/A","b":2}}`,
		// Decoding writes none of these, and other libraries do.
		`{"b":1,"c":2}`:                          `{"a":1,"b":2}`,
		`{"inA":{"b":2}}`:                        `{"in_a":{"a":2}}`,
		`{"b":1,"any":{"@type":"x/A","c":2}}`:    `{"a":1,"any":{"@type":"x/A","b":2}}`,
		`{"b":1,"any":{"@type":"x/A","inA":{}}}`: `{"a":1,"any":{"@type":"x/A","in_a":{}}}`,
	} {
		if got := roundTrip(t, s, "", text); got != want {
			t.Errorf("%s becomes %s, want %s", text, got, want)
		}
	}
}
