// SPDX-License-Identifier: Apache-2.0

package schemas_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"margay.dev/schemas"
)

const prefix = "\x00\x00\x00\x00\x07"

// decode decodes what follows the id.
func decode(s *schemas.Schema, payload string) (string, error) {
	frame, err := schemas.Unframe([]byte(prefix+payload), nil)
	if err != nil {
		return "", err
	}
	text, err := s.Decode(nil, frame)
	return string(text), err
}

// encode returns what follows the id.
func encode(t testing.TB, s *schemas.Schema, message, text string) string {
	t.Helper()
	data, err := s.Encode(7, message, []byte(text))
	payload, ok := strings.CutPrefix(string(data), prefix)
	if !ok {
		t.Fatalf("encode %s: got %q, %v, with the schema %s", text, data, err, s.Text())
	}
	return payload
}

func roundTrip(t testing.TB, s *schemas.Schema, message, text string) string {
	t.Helper()
	decoded, err := decode(s, encode(t, s, message, text))
	if err != nil {
		t.Fatalf("decode %s: %v", text, err)
	}
	return decoded
}

func TestUnframe(t *testing.T) {
	const guid = "\x01\x23\x45\x67\x89\xab\xcd\xef\x01\x23\x45\x67\x89\xab\xcd\xef"
	s := parse(t, schemas.Protobuf, proto3+`message A { int32 a = 1; } message B { int32 b = 1; }`)
	for _, c := range []struct{ data, header, id, want string }{
		{"\x00\x01\x00\x00\x02\x00\x08\x05", "", "16777218", `{"a":5}`},
		{prefix + "\x02\x02\x08\x05", "", "7", `{"b":5}`},
		{"\x08\x05", prefix + "\x02\x02", "7", `{"b":5}`},
		{"\x08\x05", "\x01" + guid + "\x00", "01234567-89ab-cdef-0123-456789abcdef", `{"a":5}`},
		{"", "\x01" + guid + "\x02\x02", "01234567-89ab-cdef-0123-456789abcdef", `{}`},
	} {
		frame, err := schemas.Unframe([]byte(c.data), []byte(c.header))
		if err != nil || frame.ID.String() != c.id {
			t.Fatalf("got the id %v, %v, want %s", frame.ID, err, c.id)
		}
		if parsed, err := schemas.ParseGUID(strings.ToUpper(c.id)); parsed != frame.ID.GUID || (err == nil) != frame.ID.IsGUID() {
			t.Errorf("%s parses as %v, %v", c.id, parsed, err)
		}
		if got, err := s.Decode([]byte("kept"), frame); string(got) != "kept"+c.want {
			t.Errorf("got %s, %v, want %s", got, err, c.want)
		}
	}
	for _, plain := range []string{"", `{"a":1}`, "\x00\x00\x01", "\x00\x00\x00\x00\x00\x00\x00\x09", "\x00\xff\x00\x00\x01", "\x01" + guid} {
		if _, err := schemas.Unframe([]byte(plain), nil); !errors.Is(err, schemas.ErrNoID) {
			t.Errorf("%q: got %v, want ErrNoID", plain, err)
		}
	}
	for _, header := range []string{"\x00", "\x01" + guid[1:], "\x02" + guid} {
		_, err := schemas.Unframe([]byte(prefix), []byte(header))
		wantError(t, err, "header with the schema's id is malformed")
	}
}

func logical(typ, name string) string { return `{"type":"` + typ + `","logicalType":"` + name + `"}` }

const (
	decimal      = `{"type":"bytes","logicalType":"decimal","precision":5,"scale":2}`
	fixedDecimal = `{"type":"fixed","name":"D","size":3,"logicalType":"decimal","precision":5,"scale":2}`
)

func TestAvroValues(t *testing.T) {
	for _, c := range []struct {
		typ, payload string
		spellings    []string // the first is what Decode writes
	}{
		{`"long"`, "\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01", []string{"9223372036854775807"}},
		{`"int"`, "\xc7\x01", []string{"-100", "-1e2", "-100.0"}},
		{`"float"`, "\xcd\xcc\xcc\x3d", []string{"0.1"}},
		{`"double"`, "\x00\x00\x00\x00\x00\x00\xf0\xff", []string{`"-Infinity"`}},
		{`"string"`, "\x14\x1b\"é\u009b\u202e\x7f", []string{`"\u001b\"é\u009b\u202e\u007f"`}},
		{`"bytes"`, "\x00\xff", []string{`"\u0000ÿ"`}}, // without a length, as the whole record
		{record("A", field("b", `"bytes"`)), "\x04\x00\xff", []string{`{"b":"\u0000ÿ"}`}},
		{record("A", field("d", decimal)), "\x02\x80", []string{`{"d":-1.28}`, `{"d":"-1.280"}`}},
		{record("A", field("d", decimal)), "\x04\x00\x80", []string{`{"d":1.28}`}},
		{fixedDecimal, "\xff\xff\xfb", []string{`-0.05`}},
		{logical("int", "date"), "\x01", []string{`"1969-12-31"`, "-1"}},
		{logical("long", "timestamp-millis"), "\x01", []string{`"1969-12-31T23:59:59.999Z"`, `"1970-01-01T00:59:59.999+01:00"`, "-1"}},
		{logical("long", "local-timestamp-micros"), "\x02", []string{`"1970-01-01T00:00:00.000001"`}},
		{logical("long", "timestamp-millis"), "\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01", []string{"9223372036854775807"}},
		{logical("string", "date"), "\x02x", []string{`"x"`}},
		{logical("int", "date"), "\xff\xff\xff\xff\x0f", []string{"-2147483648"}},
		{logical("long", "timestamp-micros"), "\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", []string{"-9223372036854775808"}},
		{logical("long", "time-micros"), "\x01", []string{"-1"}},
		{logical("int", "time-millis"), "\xfe\xef\xb2\x52", []string{`"23:59:59.999"`, "86399999"}},
		{`{"type":"fixed","name":"U","size":16,"logicalType":"uuid"}`, "0123456789abcdef", []string{`"30313233-3435-3637-3839-616263646566"`}},
		{`["float","long"]`, "\x02\x82\x80\x80\x10", []string{`{"long":16777217}`, `16777217`}},
		{`["float","long"]`, "\x00\xcd\xcc\xcc\x3d", []string{`{"float":0.1}`, `0.1`, `0.100000000001`}},
		{`"string"`, "\x14🐆\\ud800", []string{`"🐆\\ud800"`, `"\uD83D\udc06\\ud800"`}},
		{`"float"`, "\x00\x00\xc0\x7f", []string{`"NaN"`}},
		// An invalid logical type is ignored, and so is one on a field.
		{`{"type":"bytes","logicalType":"decimal","precision":5,"scale":"2"}`, "a", []string{`"a"`}},
		{`{"type":"bytes","logicalType":"decimal"}`, "a", []string{`"a"`}},
		{`{"type":"fixed","name":"D","size":1,"logicalType":"decimal","precision":5}`, "a", []string{`"a"`}},
		{record("A", field("d", `"int"`, `"logicalType":"date"`)), "\x02", []string{`{"d":1}`}},
		{record("A", field("a", `"int"`, `"aliases":["a","b"]`), field("b", `"int"`)), "\x02\x04", []string{`{"a":1,"b":2}`}},
		{record("A", field("d", decimal, `"default":"\u0001"`)), "\x02\x01", []string{`{"d":0.01}`, `{}`}},
		{`["null",` + decimal + `]`, "\x02\x02\x01", []string{`0.01`, `{"bytes":"0.01"}`}},
		{`["bytes","string"]`, "\x00\x02\xe9", []string{`{"bytes":"é"}`, `"é"`}},
		{`["null",{"type":"array","items":"int"}]`, "\x02\x00", []string{`[]`}},
		{`[` + record("A") + `,"null"]`, "\x00", []string{`{}`}},
		{record("A", field("a", `["int","A"]`), field("b", `["null","long"]`)), "\x00\x02\x02\x04", []string{`{"a":{"int":1},"b":2}`}},
		{ // the names of types without a namespace stay apart from all others
			record("n.A", field("a", `{"type":"fixed","name":"array","namespace":"","size":1}`), field("b", `"array"`),
				field("c", `{"type":"error","name":"margay.Envelope","fields":[]}`)),
			"xy",
			[]string{`{"a":"x","b":"y","c":{}}`},
		},
		{`["null","string"]`, "\x02\x02x", []string{`"x"`, `{"string":"x"}`}},
		{`["int","long"]`, "\x02\x80\x80\x80\x80\x10", []string{`{"long":2147483648}`, `2147483648`}},
		{`["null",{"type":"map","values":"int"}]`, "\x02\x02\x06map\x02\x00", []string{`{"map":1}`, `{"map":{"map":1}}`}},
		{`{"type":"map","values":"boolean"}`, "\x04\x02a\x01\x02b\x00\x00", []string{`{"a":true,"b":false}`, `{"b":false,"a":true}`}},
		{record("A", field("z", `"int"`, `"default":3`), field("a", `["null","int"]`, `"default":null`)), "\x06\x00", []string{`{"z":3,"a":null}`, `{}`}},
	} {
		s := parse(t, schemas.Avro, c.typ)
		if got, err := decode(s, c.payload); got != c.spellings[0] {
			t.Errorf("%s: got %s, %v, want %s", c.typ, got, err, c.spellings[0])
		}
		for _, text := range c.spellings {
			if got := encode(t, s, "", text); got != c.payload {
				t.Errorf("%s: %s becomes %q, want %q", c.typ, text, got, c.payload)
			}
		}
	}
	// Java writes arrays in blocks with sizes.
	if got, err := decode(parse(t, schemas.Avro, `{"type":"array","items":"int"}`), "\x03\x04\x02\x04\x02\x06\x00"); got != "[1,2,3]" {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestProtobufMessages(t *testing.T) {
	s := parse(t, schemas.Protobuf, sample(t, "order.proto"))
	const order = `{"counts":{"a":1,"b":2},"card":"\u009b","id":"9007199254740993","placed_at":"2020-01-02T03:04:05Z","state":"PAID"}`
	for _, c := range []struct{ message, text, indexes string }{
		{"", order, "\x00"},
		{"shop.Refund", `{"order":{"id":"1"}}`, "\x02\x02"},
		{"Note", `{"text":"x"}`, "\x04\x00\x04"},
		{"Order.Line", `{"sku":"x"}`, "\x04\x00\x00"},
	} {
		if got := encode(t, s, c.message, c.text); !strings.HasPrefix(got, c.indexes) {
			t.Errorf("%s: got %q, want the indexes %q", c.message, got, c.indexes)
		}
		if got := roundTrip(t, s, c.message, c.text); got != c.text {
			t.Errorf("got %s, want %s", got, c.text)
		}
	}
	_, err := s.Encode(1, "Ordr", []byte(`{}`))
	wantError(t, err, `no message "Ordr"`)

	const extended = `{"sensor":1,"Origin":{"site":"x"},"[remark]":"y"}`
	if got := roundTrip(t, parse(t, schemas.Protobuf, sample(t, "legacy.proto")), "", extended); got != extended {
		t.Errorf("got %s, want %s", got, extended)
	}
}

// Each layout is how a client or a registry writes one .proto file, with the map in any place.
func TestNestedMessageIsNeverDecodedAsAnother(t *testing.T) {
	const (
		a, b, c = `message A { int32 a = 1; }`, `message B { int32 b = 1; }`, `message C { string c = 1; }`
		m       = `map<int32, int32> m = 1;`
		entry   = `repeated MEntry m = 1; message MEntry { option map_entry = true; int32 key = 1; int32 value = 2; }`
	)
	const number, text = "\x08\x01", "\x0a\x01x"
	for _, layout := range []string{m + a + b + c, a + m + b + c, a + b + c + m, a + entry + b + c} {
		s := parse(t, schemas.Protobuf, proto3+"message M {"+layout+"}")
		for _, c := range []struct {
			index         int64
			payload, want string
		}{
			{0, number, `{"a":1}`},
			{1, number, "could be a M.A or a M.B"}, // Node.js means B, and Python means A if the map is first
			{1, "\x10\x01", "could be a M.A or a M.B"},
			{1, text, "another type"},
			{2, number, `{"b":1}`},
			{2, text, `{"c":"x"}`},
			{3, text, `{"c":"x"}`},
			{4, text, "no message at index 4"},
		} {
			got, err := decode(s, "\x04\x00"+string(binary.AppendVarint(nil, c.index))+c.payload)
			if err != nil {
				got = err.Error()
			}
			if !strings.Contains(got, c.want) {
				t.Errorf("%s: index %d: got %s, want %s", layout, c.index, got, c.want)
			}
		}
	}
	grouped := parse(t, schemas.Protobuf, `message M { optional group G = 1 { optional int32 g = 1; } message A { optional int32 a = 1; } }`)
	_, err := decode(grouped, "\x04\x00\x00"+number)
	wantError(t, err, "could be a M.A or a M.G")

	_, err = parse(t, schemas.Protobuf, proto3+"message M {"+m+a+b+"}").Encode(1, "A", []byte(`{}`))
	wantError(t, err, "would read M.A as M.B")
}

// The library writes a Go map in random order.
func TestEqualAvroMapsGiveEqualBytes(t *testing.T) {
	s := parse(t, schemas.Avro, `{"type":"map","values":["null",{"type":"map","values":"int"}]}`)
	text := "{" + repeat(10, `"k{i}":{`+repeat(10, `"k{i}":{i}`, ",")+`}`, ",") + "}"
	if encode(t, s, "", text) != encode(t, s, "", text+" ") || roundTrip(t, s, "", text) != text {
		t.Errorf("got %q, and then %q", encode(t, s, "", text), encode(t, s, "", text))
	}
}

// Decode reuses its memory, and the library adds to a map that it finds there.
func TestAvroRecordKeepsNothingOfTheLastOne(t *testing.T) {
	const ints = `{"type":"map","values":"int"}`
	for typ, wrapper := range map[string]string{ints: "%s", record("A", field("m", ints), field("n", `"int"`)): `{"m":%s,"n":1}`} {
		s := parse(t, schemas.Avro, typ)
		for _, members := range []string{`{"a":1}`, `{"b":2}`, `{}`} {
			decode(s, "\x02\x02z\x02\x00\xff\xff\xff\xff\x7f") // it fails after its map
			text := fmt.Sprintf(wrapper, members)
			if got := roundTrip(t, s, "", text); got != text {
				t.Errorf("got %s, want %s", got, text)
			}
		}
	}
}

// Each of the nested arrays claims as many items as the record has bytes left.
func TestFalseAvroCountsTakeNoMemory(t *testing.T) {
	s := parse(t, schemas.Avro, record("A", field("n", `"int"`), field("all", `{"type":"array","items":"A"}`)))
	payload := strings.Repeat(string(binary.AppendVarint([]byte{0}, 100_000)), 200) + strings.Repeat("\xff", 100_000)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := decode(s, payload)
	runtime.ReadMemStats(&after)
	if taken := after.TotalAlloc - before.TotalAlloc; err == nil || taken > 10<<20 {
		t.Errorf("got the error %v after %d bytes", err, taken)
	}
}

func TestJSONRecordKeepsItsText(t *testing.T) {
	s := parse(t, schemas.JSON, `{"properties":{"a":{"pattern":"^[\\u0020-\\uffff]+$"}}}`)
	const want = `{"z":9007199254740993,"a":"\u009b \" \u202e"}`
	if got := roundTrip(t, s, "", "{\n\"z\": 9007199254740993, \"a\": \"\u009b \\\" \u202e\"}"); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

const anySchema = proto3 + `import "google/protobuf/any.proto"; message A { google.protobuf.Any any = 1; repeated A all = 2; }`

func nested(levels int, wrap func(inner []byte) []byte) string {
	var data []byte
	for range levels {
		data = wrap(data)
	}
	return "\x00" + string(data)
}

func TestBadRecordIsRefusedWithItsCause(t *testing.T) {
	lines := record("A", field("lines", `{"type":"array","items":`+record("L", field("sku", `"string"`))+`}`))
	huge := string(binary.AppendVarint(nil, 1<<62))
	packedInAny := func(inner []byte) []byte {
		return protowire.AppendBytes([]byte{0x0a}, protowire.AppendBytes([]byte("\x0a\x03x/A\x12"), inner))
	}
	longName := strings.Repeat("N", 255)
	for _, c := range []struct {
		format                schemas.Format
		schema, payload, want string
	}{
		{schemas.Avro, lines, "\x04\x02a\x08b", "lines[1].sku: the record ends too early"},
		{schemas.Avro, lines, "\x02\x01", "lines[0].sku: a length is negative"},
		{schemas.Avro, lines, "\x02\x02\xff\x00", "lines[0].sku: a string is not UTF-8"},
		{schemas.Avro, lines, huge, "ends too early"},
		{schemas.Avro, `"int"`, "\x02\x02", "1 bytes follow"},
		{schemas.Avro, record("A", field("n", `"int"`)), huge, "n: uvarint overflows"},
		{schemas.Avro, `"boolean"`, "\x02", "not a boolean"},
		{schemas.Avro, `["null","int"]`, "\x04", "no union branch 2"},
		{schemas.Avro, decimal, strings.Repeat("\x01", 1000), "too long"},
		{schemas.Avro, `{"type":"array","items":"null"}`, huge, "size limit"},
		{schemas.Avro, doubling(), "", "size limit"},
		{schemas.Avro, record("A", field("a", `"A"`)), "", "more than 512 levels"},

		{schemas.Protobuf, anySchema, "\x00\x08\x01", "any: the record has another type"},
		{
			schemas.Protobuf, proto3 + "message A { oneof o {" + repeat(4000, "bool f{i} = {next};", "\n") + "} }",
			"\x00" + strings.Repeat("\x08\x01", 20_000), "size limit",
		},
		{schemas.Protobuf, anySchema, "\x08\x01", "indexes are malformed"},
		{schemas.Protobuf, anySchema, "\x1a\x00", "indexes are malformed"},
		{schemas.Protobuf, anySchema, "\x12\x02\x12\x09", "all: the record is malformed"},
		{schemas.Protobuf, anySchema, huge, "indexes are malformed"},
		{schemas.Protobuf, anySchema, "\x02\x02", "no message at index 1"},
		{schemas.Protobuf, anySchema, "\x00\x12\x02\x12\x09", "all: the record is malformed"},
		{schemas.Protobuf, anySchema, nested(600, func(inner []byte) []byte { return protowire.AppendBytes([]byte{0x12}, inner) }), "more than 512 levels"},
		{schemas.Protobuf, anySchema, nested(300, packedInAny), "more than 512 levels"},
		{schemas.Protobuf, anySchema, "\x00" + strings.Repeat("\x12\x00", 500_000), "size limit"},
		{
			schemas.Protobuf, proto3 + `message A { repeated E e = 1; } enum E { ` + longName + ` = 0; }`,
			"\x00" + string(protowire.AppendBytes([]byte{0x0a}, make([]byte, 1<<20))), "size limit",
		},

		{schemas.JSON, `{}`, `{"a":`, "not JSON"},
		{schemas.JSON, `{}`, "\"\xff\"", "not UTF-8"},
		{schemas.JSON, `{}`, strings.Repeat("[", 600), "more than 512 levels"},
	} {
		frame, _ := schemas.Unframe([]byte(prefix+c.payload), nil)
		got, err := parse(t, c.format, c.schema).Decode([]byte("kept"), frame)
		wantError(t, err, c.want)
		if string(got) != "kept" {
			t.Errorf("an error leaves %.100q", got)
		}
	}
}

func TestBadJSONIsRefusedWithItsCause(t *testing.T) {
	lines := record("A", field("lines", `{"type":"array","items":["null",`+record("L", field("n", `"int"`))+`]}`))
	twice := `{"$ref":"#/definitions/d0","definitions":{` +
		repeat(60, `"d{i}":{"allOf":[{"$ref":"#/definitions/d{next}"},{"$ref":"#/definitions/d{next}"}]}`, ",") + `,"d60":{"type":"null"}}}`
	// Each level can be read as either record, and only the innermost value is wrong.
	ambiguous := record("A", field("v", `["A",`+record("B", field("v", `["A","B"]`))+`]`))
	for _, c := range []struct {
		format             schemas.Format
		schema, text, want string
	}{
		{schemas.Avro, lines, `{"lines":[null,{"n":1.5}]}`, "lines[1].n: want an integer of 32 bits, not 1.5"},
		{schemas.Avro, lines, `{"lines":[{"n":2147483648}]}`, "want an integer of 32 bits"},
		{schemas.Avro, lines, `{"lines":[{}]}`, "lines[0].n: the field is missing"},
		{schemas.Avro, lines, `{"lines":[],"line":1}`, `A has no field "line"`},
		{schemas.Avro, lines, `{"lines":[]} {}`, "not JSON"},
		{schemas.Avro, `["int","string"]`, `true`, "no branch of the union accepts true"},
		{schemas.Avro, record("A", field("n", `["null","int"]`)), `{}`, "n: the field is missing"},
		{
			schemas.Avro, `[{"type":"array","items":"null"},` + record("A", field("n", `["null","int"]`)) + `]`,
			`{"array":[` + repeat(4097, "null", ",") + `]}`, "more than 4096 items",
		},
		{schemas.Avro, logical("string", "uuid"), `"nope"`, "want a UUID"},
		{schemas.Avro, logical("string", "uuid"), `"f81d4fae7dec11d0a76500a0c91e6bf6"`, "want a UUID"},
		{schemas.Avro, `"string"`, `"\ud800x"`, "half of a surrogate pair"},
		{schemas.Avro, lines, `{"lines":[{"n":1,"n":2}]}`, `two members named "n"`},
		{schemas.JSON, `{}`, `{"n":"x","a":{"n":1},"\u006e":1}`, `column 22: the object has two members named "n"`},
		{schemas.JSON, `{"maximum":9007199254740992}`, `9007199254740993`, "got 9007199254740993, want 9007199254740992"},
		{schemas.Avro, `"float"`, `null`, "want a float"},
		{schemas.Avro, `"float"`, `1e39`, "want a float"},
		{schemas.Avro, `"bytes"`, `"€"`, "is not a byte"},
		{schemas.Avro, decimal, `1.005`, "does not fit decimal(5, 2)"},
		{schemas.Avro, decimal, `1000`, "does not fit decimal(5, 2)"},
		{schemas.Avro, logical("long", "timestamp-millis"), `"2020-01-01T00:00:00.0001Z"`, "does not fit a time"},
		{schemas.Avro, logical("long", "timestamp-nanos"), `"3000-01-01T00:00:00Z"`, "does not fit a time"},
		{schemas.Avro, ambiguous, strings.Repeat(`{"v":`, 60) + "1" + strings.Repeat("}", 60), "size limit"},
		{schemas.Protobuf, anySchema, `{"al":[]}`, `unknown field "al"`},
		{schemas.Protobuf, sample(t, "legacy.proto"), `{}`, "required field Reading.sensor"},
		{schemas.JSON, sample(t, "order.json"), `{"id":1,"previous":{"id":"2"}}`, "#/previous/id: got string, want integer"},
		{schemas.JSON, `{"format":"email"}`, `"x"`, "not valid email"},
		{schemas.JSON, `{"pattern":"^(?!x)"}`, `"y"`, "cannot check the pattern"},
		{schemas.JSON, `{"pattern":"` + strings.Repeat("a{0,1000}", 100) + `b"}`, `"` + strings.Repeat("a", 2000) + `"`, "too many steps"},
		{schemas.JSON, `{"allOf":[` + repeat(200, `{"uniqueItems":true}`, ",") + `]}`, `[[` + repeat(10_000, "1", ",") + `]]`, "too many steps"},
		{schemas.JSON, twice, `null`, "too many steps"},
	} {
		_, err := parse(t, c.format, c.schema).Encode(1, "", []byte(c.text))
		wantError(t, err, c.want)
	}
}

func flatRecord(t testing.TB) (*schemas.Schema, []byte) {
	t.Helper()
	s := parse(t, schemas.Avro, record("Click",
		field("id", `"long"`), field("at", logical("long", "timestamp-millis")), field("user", `"string"`), field("url", `"string"`),
		field("referrer", `["null","string"]`), field("status", `"int"`), field("seconds", `"double"`), field("cached", `"boolean"`)))
	return s, []byte(prefix + encode(t, s, "", `{"id":1234567890,"at":1700000000123,"user":"user-4711",
		"url":"https://example.com/products/42?colour=green","referrer":null,"status":200,"seconds":0.137,"cached":true}`))
}

func BenchmarkDecodeFlatAvro(b *testing.B) {
	s, data := flatRecord(b)
	var out []byte
	var err error
	for b.Loop() {
		frame, _ := schemas.Unframe(data, nil)
		if out, err = s.Decode(out[:0], frame); err != nil {
			b.Fatal(err)
		}
	}
}
