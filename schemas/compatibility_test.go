// SPDX-License-Identifier: Apache-2.0

package schemas_test

import (
	"fmt"
	"strings"
	"testing"

	"margay.dev/schemas"
)

// change holds the expected start of the first problem under BACKWARD, or "" if there is none.
type change struct{ earlier, next, want string }

func checkChanges(t *testing.T, format schemas.Format, changes []change) {
	t.Helper()
	for _, c := range changes {
		problems := schemas.Backward.Check(parse(t, format, c.next), parse(t, format, c.earlier))
		if (len(problems) == 0) != (c.want == "") || (c.want != "" && !strings.HasPrefix(problems[0].String(), c.want)) {
			t.Errorf("from %.300s\nto %.300s\ngot %q, want %q", c.earlier, c.next, problems, c.want)
		}
	}
}

func TestLevels(t *testing.T) {
	narrow, wide := parse(t, schemas.Avro, `"int"`), parse(t, schemas.Avro, `"long"`)
	for name, want := range map[string]struct{ widen, narrow, transitive bool }{
		"none":     {true, true, false},
		"backward": {true, false, false}, "BACKWARD_TRANSITIVE": {true, false, true},
		"forward": {false, true, false}, "FORWARD_TRANSITIVE": {false, true, true},
		"full": {false, false, false}, "FULL_TRANSITIVE": {false, false, true},
	} {
		level, err := schemas.ParseLevel(name)
		if err != nil {
			t.Fatal(err)
		}
		if (level.Check(wide, narrow) == nil) != want.widen || (level.Check(narrow, wide) == nil) != want.narrow || level.Transitive() != want.transitive {
			t.Errorf("%s does not behave as %+v", name, want)
		}
	}
	_, err := schemas.ParseLevel("")
	wantError(t, err, "unknown compatibility level")
	const want = "[the reader's int cannot hold the writer's long (the reader is the earlier schema)]"
	if got := fmt.Sprint(schemas.Full.Check(wide, narrow)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if schemas.Backward.Check(parse(t, schemas.JSON, `{}`), narrow) == nil {
		t.Error("a subject can change its format")
	}
}

func TestAvroChanges(t *testing.T) {
	of := func(typ string, attributes ...string) string { return record("A", field("x", typ, attributes...)) }
	enum := func(rest string) string { return of(`{"type":"enum","name":"E","symbols":` + rest + `}`) }
	decimal := func(precision, scale int) string {
		return of(fmt.Sprintf(`{"type":"bytes","logicalType":"decimal","precision":%d,"scale":%d}`, precision, scale))
	}
	list := func(value string) string { return record("L", field("next", `["null","L"]`), field("v", value)) }
	checkChanges(t, schemas.Avro, []change{
		{record("A"), of(`"int"`, `"default":0`), ""},
		{record("A"), of(`["null","int"]`), "x: the reader's field has no default"},
		{of(`"int"`), record("A"), ""},
		{of(`"long"`), of(`"float"`), ""},
		{of(`"string"`), of(`"bytes"`), ""},
		{of(`"double"`), of(`"float"`), "x: the reader's float cannot hold the writer's double"},
		{of(`"int"`), of(`["null","long"]`), ""},
		{of(`["null","int"]`), of(`"int"`), "x: the reader's int cannot hold the writer's null"},
		{of(`["int","string"]`), of(`["int","null"]`), "x: the reader's union has no branch for the writer's string"},
		{record("A", field("old", `"int"`)), of(`"int"`, `"aliases":["old"]`), ""},
		{record("A", field("old", `"int"`), field("x", `"int"`)), of(`"int"`, `"aliases":["old"]`), "x: the reader's field and its aliases"},
		{record("a.A"), record("b.A"), ""},
		{record("A"), record("B"), "the reader calls the type B"},
		{record("n.A"), `{"type":"record","name":"n.B","aliases":["A"],"fields":[]}`, ""},
		{enum(`["A"]`), enum(`["B","A"]`), ""},
		{enum(`["A","B"]`), enum(`["A"]`), "x: the reader's enum has neither the symbol B"},
		{enum(`["A","B"]`), enum(`["A"],"default":"A"`), ""},
		{of(`{"type":"fixed","name":"F","size":1}`), of(`{"type":"fixed","name":"F","size":2}`), "x: the reader expects 2 bytes"},
		{decimal(4, 2), decimal(9, 2), ""},
		{decimal(4, 2), decimal(4, 3), "x: the reader's decimal has scale 3"},
		{list(`"int"`), list(`"long"`), ""},
		{of(`{"type":"array","items":` + list(`"long"`) + `}`), of(`{"type":"array","items":` + list(`"int"`) + `}`), "x[].v: "},
		{doubling(), doubling(`"doc":"new"`), ""},
	})
}

func TestProtobufChanges(t *testing.T) {
	of := func(body string) string { return proto3 + "package p; message A { " + body + " }" }
	old := func(body string) string { return "package p; message A { " + body + " }" }
	checkChanges(t, schemas.Protobuf, []change{
		{of("int32 a = 1;"), of("string b = 2;"), ""},
		{of("int32 a = 1;"), of("enum E { Z = 0; } E renamed = 1;"), ""},
		{of("int32 a = 1;"), of("sint32 a = 1;"), "p.A.a: field 1 is sint32 for the reader, and int32 for the writer"},
		{of("float a = 1;"), of("fixed32 a = 1;"), "p.A.a: "},
		{of("string a = 1;"), of("repeated bytes a = 1;"), ""},
		{of("int32 a = 1;"), of("repeated int32 a = 1;"), ""},
		{of("repeated int32 a = 1;"), of("int32 a = 1;"), "p.A.a: field 1 is a list of numbers"},
		{old("optional int32 a = 1;"), old("repeated int32 a = 1;"), "p.A.a: field 1 is repeated"},
		{old(""), old("required int32 a = 1;"), "p.A.a: the reader requires"},
		{old("optional string a = 1;"), old("required string a = 1;"), "p.A.a: the reader requires"},
		{old("required int32 a = 1;"), old(""), "p.A.a: the writer requires"},
		{of(""), proto3 + "package q; message A {}", "package: "},
		{of("message B {}"), of(""), "p.A.B: the reader lacks this message"},
		{of("message B {} message C {}"), of("message C {} message B {} message D {}"), ""},
		{of("message B {} message C {} B a = 1;"), of("message B {} message C {} C a = 1;"), "p.A.a: field 1 is p.A.C"},
		{of("A next = 1; int32 a = 2;"), of("A next = 1; double a = 2;"), "p.A.a: "},
		{of("map<string, int32> m = 1;"), of("map<string, int64> renamed = 1;"), ""},
		{of("map<string, int32> m = 1;"), of("map<string, string> m = 1;"), "p.A.m: "},
		{of("map<string, int32> m = 1;"), of(""), ""},
		{of("optional int32 a = 1;"), of("optional int32 a = 2;"), ""},
		{of("int32 a = 1;"), of("oneof o { int32 a = 1; int32 b = 2; }"), ""},
		{of("int32 a = 1; int32 b = 2;"), of("oneof o { int32 a = 1; int32 b = 2; }"), "p.A.o: the reader's oneof holds a and b"},
		{of("oneof o { int32 a = 1; } int32 b = 2;"), of("oneof o { int32 a = 1; int32 b = 2; }"), "p.A.o: "},
		{of("oneof o { int32 a = 1; int32 b = 2; }"), of("oneof o { int32 a = 1; }"), "p.A.b: the reader lacks field 2"},
		{of("oneof o { int32 a = 1; int32 b = 2; }"), of("int32 a = 1; int32 b = 2;"), ""},
		{of("oneof o { int32 a = 1; int32 b = 2; }"), of(""), ""},
	})
}

func TestJSONSchemaChanges(t *testing.T) {
	const (
		text   = `{"type":"string"}`
		number = `{"type":"number"}`
		modern = `{"$schema":"https://json-schema.org/draft/2020-12/schema",`
	)
	open := func(properties string) string { return `{"type":"object","properties":{` + properties + `}}` }
	closed := func(properties, rest string) string {
		return `{"type":"object","additionalProperties":false,"properties":{` + properties + `}` + rest + `}`
	}
	// The definition l is first compared while n is still assumed to match.
	tree := func(leaf string) string {
		return `{"definitions":{"n":` + open(`"a":{"$ref":"#/definitions/l"},"z":`+leaf) + `,"l":` + open(`"n":{"$ref":"#/definitions/n"}`) + `},`
	}
	constants := func(first string) string { return `{"oneOf":[` + first + repeat(1500, `{"const":{i}}`, ",") + `]}` }
	checkChanges(t, schemas.JSON, []change{
		{`{"type":"integer"}`, number, ""},
		{number, `{"type":"integer"}`, "#: the reader accepts integer, and the writer number"},
		{text, `{"type":["string","null"]}`, ""},
		{`{"type":["string","null"]}`, text, "#: the reader accepts string, and the writer null"},
		{text, `true`, ""},
		{`{"type":"string","maxLength":5}`, `{"type":"string","maxLength":6}`, ""},
		{`{"type":"string","maxLength":5}`, `{"type":["null","string"],"maxLength":4}`, "#/maxLength: the reader's bound is tighter"},
		{number, `{"type":"number","minimum":0}`, "#/minimum: "},
		{`{"type":"number","multipleOf":0.3}`, `{"type":"number","multipleOf":0.1}`, ""},
		{text, `{"type":"string","pattern":"^(?!x)"}`, "#/pattern: "},
		{text, `{"type":"string","format":"email"}`, "#/format: "},
		{`{"enum":[1,"a"]}`, `{"enum":["a",1.0,null]}`, ""},
		{`{"type":"string","enum":["a","b"]}`, `{"type":"string","enum":["a"]}`, `#: the reader does not accept the writer's value "b"`},
		{open(``), open(`"a":` + text), "#/properties/a: the writer's object is open"},
		{open(`"a":` + text), open(``), ""},
		{closed(``, ``), closed(`"a":`+text, ``), ""},
		{closed(`"a":`+text, ``), closed(``, ``), "#/properties/a: the writer has this property"},
		{open(``), closed(``, ``), "#/additionalProperties: "},
		{closed(``, ``), closed(`"a":`+text, `,"required":["a"]`), `#/required: the reader requires "a"`},
		{closed(``, ``), closed(`"a":{"type":"string","default":""}`, `,"required":["a"]`), ""},
		{closed(``, `,"patternProperties":{"^a":`+text+`}`), closed(`"ab":`+text, `,"patternProperties":{"^a":`+text+`}`), ""},
		{closed(``, `,"patternProperties":{"^a":`+text+`}`), closed(``, `,"patternProperties":{"^a":`+number+`}`), "#/patternProperties/"},
		{`{"type":"object"}`, `{"type":"object","dependencies":{"a":["b"]}}`, "#/dependencies: "},
		{`{"type":"object"}`, `{"type":"object","propertyNames":{"maxLength":1}}`, "#/propertyNames: "},
		{`{"items":[` + text + `],"additionalItems":false}`, `{"items":[` + text + `,` + number + `]}`, ""},
		{`{"items":[` + text + `]}`, `{"items":[` + text + `,` + number + `]}`, "#/items/1: "},
		{`{"type":"array"}`, `{"type":"array","additionalItems":false}`, "#/additionalItems: "},
		{`{"type":"array"}`, `{"type":"array","contains":` + text + `}`, "#/contains: "},
		{`{"oneOf":[` + text + `,` + number + `]}`, `{"anyOf":[` + number + `,` + text + `]}`, ""},
		{`{"anyOf":[` + text + `,` + number + `]}`, `{"oneOf":[` + number + `,` + text + `]}`, "#/oneOf: "},
		{`{"oneOf":[{"type":["string","integer"]},{"type":"array"}]}`, `{"description":"x","oneOf":[{"type":["string","integer"]},{"type":"array"}]}`, ""},
		{`{"oneOf":[{"type":["string","integer"]},{"type":"array"}]}`, `{"oneOf":[{"type":"null"},{"type":"array"},{"type":["string","number"]}]}`, ""},
		{`{"oneOf":[{"type":["string","number"]},{"type":"array"}]}`, `{"oneOf":[{"type":["string","integer"]},{"type":"array"}]}`, "#/oneOf: "},
		{`{"not":` + number + `}`, `{"not":{"type":"integer"}}`, ""},
		{`{"not":{"type":"integer"}}`, `{"not":` + number + `}`, "#/not: "},
		{`{"if":` + text + `,"then":{"maxLength":2}}`, `{"if":` + text + `,"then":{"maxLength":1}}`, "#/then/maxLength: "},
		{`{"if":` + text + `,"then":false}`, `{"if":` + number + `,"then":false}`, "#/if: "},
		{
			modern + `"unevaluatedProperties":false,"allOf":[` + open(`"a":`+text) + `]}`,
			modern + `"unevaluatedProperties":false,"allOf":[` + open(``) + `]}`, "#/unevaluatedProperties: ",
		},
		{tree(`{"type":"integer"}`) + `"$ref":"#/definitions/n"}`, tree(number) + `"$ref":"#/definitions/n"}`, ""},
		{
			tree(number) + `"allOf":[{"$ref":"#/definitions/n"}]}`,
			tree(text) + `"anyOf":[{"$ref":"#/definitions/n"},` + open(`"a":{"$ref":"#/definitions/l"}`) + `]}`, "#: none of",
		},
		{constants(""), constants(`{"const":"new"},`), ""},
	})
}

// The rules would need a step for each pair of conjuncts.
func TestEqualPartOfAJSONSchemaTakesFewSteps(t *testing.T) {
	part := `{"allOf":[` + repeat(2000, `{"not":{"const":{i}}}`, ",") + `]}`
	with := func(other string) string {
		return `{"properties":{"same":` + part + `,"other":{"type":"` + other + `"}}}`
	}
	checkChanges(t, schemas.JSON, []change{
		{with("integer"), with("number"), ""},
		{with("number"), with("integer"), "#/properties/other: "},
	})
}

// Two cycles whose lengths share no factor meet in the product of those lengths.
func TestComparisonHasABudget(t *testing.T) {
	ring := func(n int, bound string) string {
		return `{"$ref":"#/definitions/d0","definitions":{` + repeat(n, `"d{i}":{`+bound+`"items":{"$ref":"#/definitions/d{next}"}}`, ",") +
			fmt.Sprintf(`,"d%d":{"$ref":"#/definitions/d0"}}}`, n)
	}
	checkChanges(t, schemas.JSON, []change{{ring(101, `"maxItems":1,`), ring(100, ""), "the schemas are too complex"}})

	// Each of the writer's records matches only the reader's last branch.
	writer := "[" + repeat(2000, record("w{i}.A"), ",") + "]"
	reader := "[" + repeat(2000, record("B{i}"), ",") + "," + record("A") + "]"
	checkChanges(t, schemas.Avro, []change{{writer, reader, "the schemas are too complex"}})

	// Any one of these matches could take seconds.
	costly := `{"type":"object","patternProperties":{"` + strings.Repeat("a{0,1000}", 100) + `b":{}}`
	checkChanges(t, schemas.JSON, []change{{costly + `}`, costly + `,"properties":{"` + strings.Repeat("a", 2000) + `":{}}}`, "the schemas are too complex"}})

	many := parse(t, schemas.Avro, record("A", repeat(100, field("f{i}", `"int"`), ",")))
	if problems := schemas.Full.Check(many, parse(t, schemas.Avro, record("A", field("x", `"int"`)))); len(problems) != 20 {
		t.Errorf("got %d problems, want 20", len(problems))
	}
}
