// SPDX-License-Identifier: Apache-2.0

package schemas_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/avro"

	"margay.dev/schemas"
)

// dice makes the choices for one schema. A choice depends only on the seed and its path, except that
// a mutant changes a few. Two schemas of one seed are therefore like two versions of a subject.
type dice struct{ seed, mutant int }

func (d dice) roll(path string, sides int) int {
	if own := sha256.Sum256(fmt.Append(nil, d.seed, " ", d.mutant, " ", path)); own[0] < 20 {
		return int(own[1]) % sides
	}
	return int(sha256.Sum256(fmt.Append(nil, d.seed, " ", path))[0]) % sides
}

func (d dice) pick(path string, options ...string) string { return options[d.roll(path, len(options))] }

// generated is a schema's text, and a source of JSON values that it may accept.
type generated struct {
	text  string
	value func(*rand.Rand) string
}

func oneOf(values ...string) func(*rand.Rand) string {
	return func(r *rand.Rand) string { return values[r.IntN(len(values))] }
}

type versions struct {
	reader, writer *schemas.Schema
	compatible     bool
	value          func() string
}

// forVersions calls check with pairs of differing schemas, and fails unless both verdicts are common.
func forVersions(t *testing.T, format schemas.Format, generate func(dice) generated, check func(versions)) {
	t.Helper()
	seeds := 3000
	if testing.Short() {
		seeds = 400
	}
	verdicts := map[bool]int{}
	for seed := 0; seed < seeds && !t.Failed(); seed++ {
		written := generate(dice{seed, 1})
		v := versions{reader: parse(t, format, generate(dice{seed, 2}).text), writer: parse(t, format, written.text)}
		random := rand.New(rand.NewPCG(uint64(seed), 0))
		v.value = func() string { return written.value(random) }
		v.compatible = schemas.Backward.Check(v.reader, v.writer) == nil
		if v.reader.Normal() != v.writer.Normal() {
			verdicts[v.compatible]++
			check(v)
		}
		if t.Failed() {
			t.Logf("seed %d\nreader: %s\nwriter: %s", seed, v.reader.Text(), v.writer.Text())
		}
	}
	if min(verdicts[true], verdicts[false]) < seeds/20 {
		t.Errorf("the verdicts are too one-sided: %v", verdicts)
	}
}

var avroPrimitives = []generated{
	{`"null"`, oneOf("null")},
	{`"boolean"`, oneOf("true", "false")},
	{`"int"`, oneOf("0", "-2147483648", "64")},
	{`"long"`, oneOf("-1", "9223372036854775807")},
	{`"float"`, oneOf("0.1", "-3.4e38", `"Infinity"`)},
	{`"double"`, oneOf("1e-300", "2.5")},
	{`"string"`, oneOf(`""`, `"é\n🐆"`)},
	{`"bytes"`, oneOf(`""`, `"\u0000a"`)},
	{fixedDecimal, oneOf("0", "-999.99", "1.28")},
	{logical("long", "timestamp-micros"), oneOf(`"2020-02-29T01:02:03.000004Z"`, "-1")},
}

func avroType(d dice, path string, depth int) generated {
	switch kind := d.roll(path, 9); {
	case depth == 0 || kind < 3:
		g := avroPrimitives[d.roll(path+"p", len(avroPrimitives))]
		g.text = strings.Replace(g.text, `"D"`, `"D`+path+`"`, 1)
		return g
	case kind == 3:
		symbols := d.pick(path+"s", `"A"`, `"A","B"`, `"B","C","A"`)
		text := `{"type":"enum","name":"E` + path + `","symbols":[` + symbols + `]` + d.pick(path+"d", ``, `,"default":"A"`) + `}`
		return generated{text, oneOf(strings.Split(symbols, ",")...)}
	case kind == 4:
		item := avroType(d, path+"i", depth-1)
		return generated{`{"type":"array","items":` + item.text + `}`, func(r *rand.Rand) string { return "[" + item.value(r) + "," + item.value(r) + "]" }}
	case kind == 5:
		item := avroType(d, path+"i", depth-1)
		return generated{`{"type":"map","values":` + item.text + `}`, func(r *rand.Rand) string { return `{"k":` + item.value(r) + "}" }}
	case kind == 6:
		a, b := avroPrimitives[d.roll(path+"p", 8)], avroRecord(d, path, depth-1)
		// Null must not come first: the library would invent a default, unlike the specification.
		return generated{"[" + b.text + "," + a.text + "]", func(r *rand.Rand) string { return oneOf(a.value(r), b.value(r))(r) }}
	}
	return avroRecord(d, path, depth-1)
}

func avroRecord(d dice, path string, depth int) generated {
	var fields []string
	var members []generated
	for _, name := range []string{"a", "b", "c"} {
		switch typ := avroType(d, path+"_"+name, depth); d.roll(path+name+"?", 4) {
		case 0:
		case 1:
			fields = append(fields, field(name, `["null","int"]`, `"default":null`))
		default:
			fields = append(fields, field(name, typ.text))
			members = append(members, generated{name, typ.value})
		}
	}
	return generated{record("R"+path, fields...), object(members)}
}

// object returns a source of objects. The text of each member is its name.
func object(members []generated) func(*rand.Rand) string {
	return func(r *rand.Rand) string {
		var texts []string
		for _, m := range members {
			texts = append(texts, fmt.Sprintf("%q:%s", m.text, m.value(r)))
		}
		return "{" + strings.Join(texts, ",") + "}"
	}
}

// The library judges the verdicts. It reads the records with the schemas as they were written.
func TestCompatibleAvroReadsAllValues(t *testing.T) {
	forVersions(t, schemas.Avro, func(d dice) generated { return avroRecord(d, "", 2) }, func(v versions) {
		writer := avro.MustParse(v.writer.Text())
		resolved, err := avro.Resolve(writer, avro.MustParse(v.reader.Text()))
		if (err == nil) != v.compatible {
			t.Errorf("compatible is %v, and the library says %v", v.compatible, err)
			return
		}
		for range 5 {
			text := v.value()
			payload := encode(t, v.writer, "", text)
			if again := encode(t, v.writer, "", roundTrip(t, v.writer, "", text)); again != payload {
				t.Errorf("%s becomes %q, and then %q", text, payload, again)
			}
			var value any
			if _, err := writer.Decode([]byte(payload), &value, avro.TaggedUnions()); err != nil {
				t.Errorf("the library cannot read %s: %v", text, err)
			}
			if theirs, err := writer.Encode(value); string(theirs) != payload {
				t.Errorf("%s becomes %q, and in the library %q, %v", text, payload, theirs, err)
			}
			if !v.compatible {
				continue
			}
			if rest, err := resolved.Decode([]byte(payload), new(any)); err != nil || len(rest) > 0 {
				t.Errorf("the reader cannot read %s: %v", text, err)
			}
		}
	})
}

// No value is zero, which proto3 would omit.
var protobufValues = map[string]string{
	"int32": "1", "uint64": "1", "bool": "true", "E": `"ONE"`, "sint32": "-1", "sint64": "-1", "fixed32": "1", "sfixed32": "1",
	"fixed64": "1", "float": "1", "double": "1", "string": `"YQ=="`, "bytes": `"YQ=="`, "B": `{"v":"x"}`,
}

func protobufFile(d dice) generated {
	syntax := d.pick("syntax", "proto3", "proto3", "proto2")
	var plain, grouped string
	var members, choices []generated
	for number := 1; number <= 4; number++ {
		name := fmt.Sprint("f", number)
		typ := d.pick(name+"type", slices.Sorted(maps.Keys(protobufValues))...)
		value := protobufValues[typ]
		label := d.pick(name+"label", "absent", "", "", "optional", "repeated", "oneof", "oneof", "map", "required")
		switch {
		case label == "absent":
			continue
		case label == "oneof":
			grouped += fmt.Sprintf("%s %s = %d; ", typ, name, number)
			choices = append(choices, generated{name, oneOf(value)})
			continue
		case label == "map":
			label, typ, value = "", "map<string, "+typ+">", `{"k":`+value+`}`
		case label == "repeated":
			value = "[" + value + "," + value + "]"
		case label == "" && syntax == "proto2", label == "required" && syntax == "proto3":
			label = "optional"
		}
		plain += fmt.Sprintf("%s %s %s = %d; ", label, typ, name, number)
		members = append(members, generated{name, oneOf(value)})
	}
	if grouped != "" {
		grouped = "oneof o { " + grouped + "}"
	}
	text := fmt.Sprintf(`syntax = %q; message A { %s%s } message B { optional string v = 1; } enum E { ZERO = 0; ONE = 1; }`, syntax, plain, grouped)
	return generated{text, func(r *rand.Rand) string {
		if len(choices) == 0 {
			return object(members)(r)
		}
		return object(append(slices.Clip(members), choices[r.IntN(len(choices))]))(r)
	}}
}

// Protobuf skips what it cannot read, so a reader must also keep each field that it declares.
func TestCompatibleProtobufReadsAllValues(t *testing.T) {
	forVersions(t, schemas.Protobuf, protobufFile, func(v versions) {
		for i := 0; v.compatible && i < 5; i++ {
			text := v.value()
			decoded, err := decode(v.reader, encode(t, v.writer, "", text))
			if err != nil {
				t.Errorf("the reader cannot read %s: %v", text, err)
				return
			}
			encode(t, v.reader, "", decoded) // checks the required fields
			var written map[string]any
			json.Unmarshal([]byte(text), &written)
			for name := range written {
				if strings.Contains(v.reader.Text(), " "+name+" ") && !strings.Contains(decoded, `"`+name+`"`) {
					t.Errorf("the reader reads %s as %s", text, decoded)
				}
			}
		}
	})
}

// jsonSchema avoids the four cases in which Confluent's verdict, and so ours, is not a validator's:
// a required property that has a default or is undeclared, an implied type, and an overlap in oneOf.
func jsonSchema(d dice, path string, depth int) generated {
	keywords := func(typ string, choices ...[]string) string {
		text := `{"type":` + typ
		for i, options := range choices {
			if keyword := d.pick(fmt.Sprint(path, typ, i), append(options, "", "")...); keyword != "" {
				text += "," + keyword
			}
		}
		return text + "}"
	}
	kind := d.roll(path, 12)
	if depth == 0 {
		kind %= 4
	}
	switch kind {
	case 0:
		return generated{d.pick(path+"c", `true`, `{"enum":[1,"a"]}`, `{"enum":[1,"a",null]}`, `{"const":1}`, `{"type":["null","string"]}`), anyJSON}
	case 1:
		return generated{keywords(`"string"`, []string{`"minLength":1`, `"minLength":2`}, []string{`"maxLength":1`, `"maxLength":2`},
			[]string{`"pattern":"^a"`, `"enum":["a","bb"]`}), oneOf(`""`, `"a"`, `"bb"`, `"abc"`)}
	case 2, 3:
		return generated{keywords(d.pick(path+"n", `"integer"`, `"number"`), []string{`"minimum":1`, `"minimum":2`, `"exclusiveMinimum":1`},
			[]string{`"maximum":4`, `"exclusiveMaximum":4`}, []string{`"multipleOf":2`, `"multipleOf":0.5`}), oneOf("0", "1", "1.5", "2", "2.2", "4", "6")}
	}
	a, b := jsonSchema(d, path+"a", depth-1), jsonSchema(d, path+"b", depth-1)
	either := func(r *rand.Rand) string { return oneOf(a.value(r), b.value(r), anyJSON(r))(r) }
	switch kind {
	case 4:
		return generated{`{"` + d.pick(path+"op", "anyOf", "anyOf", "allOf") + `":[` + a.text + "," + b.text + "]}", either}
	case 5:
		return generated{d.pick(path+"op", `{"not":`+a.text+`}`, `{"if":`+a.text+`,"then":`+b.text+`}`,
			`{"oneOf":[{"type":"null"},{"type":"array","items":`+a.text+`}]}`), either}
	case 6, 7:
		text := keywords(`"array"`, []string{`"prefixItems":[` + a.text + `]`}, []string{`"items":` + b.text, `"items":false`, `"unevaluatedItems":` + b.text},
			[]string{`"minItems":1`, `"maxItems":1`, `"uniqueItems":true`, `"contains":` + a.text, `"contains":` + a.text + `,"maxContains":1`})
		return generated{text, func(r *rand.Rand) string {
			return "[" + strings.Join([]string{a.value(r), either(r), b.value(r)}[:r.IntN(4)], ",") + "]"
		}}
	}
	x := `"properties":{"x":` + a.text
	text := keywords(`"object"`, []string{x + `}`, x + `},"required":["x"]`, x + `,"y":` + b.text + `}`, `"properties":{"y":{"$ref":"#"}}`},
		[]string{`"additionalProperties":false`, `"additionalProperties":` + b.text, `"unevaluatedProperties":false`},
		[]string{`"patternProperties":{"^[xz]":` + b.text + `}`, `"patternProperties":{"z":` + a.text + `}`},
		[]string{`"maxProperties":1`, `"dependentRequired":{"x":["y"]}`, `"allOf":[{"type":"object","properties":{"z":` + a.text + `}}]`})
	return generated{text, func(r *rand.Rand) string {
		members := []generated{{"x", a.value}, {"y", b.value}, {"z", either}}
		return object(slices.DeleteFunc(members, func(generated) bool { return r.IntN(2) == 0 }))(r)
	}}
}

var anyJSON = oneOf("null", "true", "1", "2.5", `"a"`, `"bb"`, "[]", "[1]", "{}", `{"x":1}`)

func TestCompatibleJSONSchemaReadsAllValues(t *testing.T) {
	generate := func(d dice) generated {
		g := jsonSchema(d, "", 2)
		g.text = `{"$schema":"https://json-schema.org/draft/2020-12/schema","allOf":[` + g.text + `]}`
		return g
	}
	read := 0
	forVersions(t, schemas.JSON, generate, func(v versions) {
		for i := 0; v.compatible && i < 40; i++ {
			text := []byte(v.value())
			if _, err := v.writer.Encode(1, "", text); err != nil {
				continue
			}
			read++
			if _, err := v.reader.Encode(1, "", text); err != nil {
				t.Errorf("the reader refuses %s: %v", text, err)
				return
			}
		}
	})
	if read < 300 {
		t.Errorf("the writers accepted only %d values", read)
	}
}

// forSchemas calls check with schemas of one format.
func forSchemas(t *testing.T, generate func(dice) generated, check func(d dice, text string)) {
	t.Helper()
	seeds := 100
	if testing.Short() {
		seeds = 40
	}
	for seed := 0; seed < seeds && !t.Failed(); seed++ {
		d := dice{seed: seed}
		text := generate(d).text
		check(d, text)
		if t.Failed() {
			t.Logf("seed %d: %s", seed, text)
		}
	}
}

func anyAvro(d dice) generated { return avroRecord(d, "", 2) }

// anyJSONSchema nests all combinations, also those that no validator could judge.
func anyJSONSchema(d dice) generated {
	var combination func(path string, depth int) string
	combination = func(path string, depth int) string {
		if depth == 0 {
			return d.pick(path+"leaf", jsonSchema(d, path, 1).text, `{"type":["string","integer"]}`)
		}
		a, b := combination(path+"0", depth-1), combination(path+"1", depth-1)
		return d.pick(path+"join", `{"oneOf":[`+a+`,`+b+`]}`, `{"anyOf":[`+a+`,`+b+`]}`, `{"allOf":[`+a+`,`+b+`]}`,
			`{"properties":{"p":`+a+`},"patternProperties":{"(?=p)":`+b+`}}`,
			`{"dependencies":{"p":`+a+`},"dependentSchemas":{"p":`+b+`}}`)
	}
	return generated{text: `{"$schema":"https://json-schema.org/draft/2020-12/schema","properties":{"part":` + combination("", 2) + `}}`}
}

func TestSchemaIsCompatibleWithItself(t *testing.T) {
	// Each edit changes no record. It gives the schema another normal form, so that the rules run.
	for _, c := range []struct {
		format   schemas.Format
		generate func(dice) generated
		old, new string
	}{
		{schemas.Avro, anyAvro, `"type":"record"`, `"type":"record","doc":"x"`},
		{schemas.Protobuf, protobufFile, `message A {`, `message A { option deprecated = true;`},
		{schemas.JSON, anyJSONSchema, `"type":`, `"description":"x","type":`},
		{schemas.JSON, anyJSONSchema, `{"part":`, `{"any":true,"part":`},
	} {
		forSchemas(t, c.generate, func(_ dice, text string) {
			edited := parse(t, c.format, strings.ReplaceAll(text, c.old, c.new))
			if problems := schemas.Full.Check(edited, parse(t, c.format, text)); problems != nil {
				t.Errorf("with %s: %v", c.new, problems)
			}
		})
	}
}

// wantFound fails unless a registry that has stored finds it by each text, and can return it as that.
func wantFound(t *testing.T, stored *schemas.Schema, texts ...string) {
	t.Helper()
	for _, text := range texts {
		sent := parse(t, stored.Format(), text)
		if sent.Fingerprint() != stored.Fingerprint() && !sent.Inlines(stored) {
			t.Errorf("%s\nis not found as\n%s", stored.Text(), text)
		}
		if again := parse(t, stored.Format(), sent.Text()); again.Normal() != sent.Normal() {
			t.Errorf("%s\nis returned as\n%s", text, sent.Text())
		}
	}
}

// reprinted returns a document as a client prints it after parsing: sorted, and indented.
func reprinted(value any) string {
	text, _ := json.MarshalIndent(value, "", "\t")
	return string(text)
}

func jsonValue(text string) (value any) {
	json.Unmarshal([]byte(text), &value)
	return value
}

// extract moves some named types of an Avro type into r, and returns what remains with the references that it needs.
func (r registry) extract(d dice, typ any) (rest any, subjects []string) {
	inner := func(typ any) any {
		rest, more := r.extract(d, typ)
		subjects = append(subjects, more...)
		return rest
	}
	switch v := typ.(type) {
	case []any:
		for i := range v {
			v[i] = inner(v[i])
		}
	case map[string]any:
		for _, key := range []string{"type", "fields", "items", "values"} {
			if v[key] != nil {
				v[key] = inner(v[key])
			}
		}
		isNamed := v["fields"] != nil || v["symbols"] != nil || v["size"] != nil
		if name, _ := v["name"].(string); isNamed && d.roll(name+"moved", 3) > 0 {
			v["namespace"] = "shop"
			r[name] = source(schemas.Avro, reprinted(v), subjects...)
			return "shop." + name, []string{name}
		}
	}
	return typ, subjects
}

func TestAvroIsFoundInEachSpelling(t *testing.T) {
	forSchemas(t, anyAvro, func(d dice, text string) {
		// The second field uses a type again.
		text = `{"type":"record","name":"Top","namespace":"shop","fields":[` + field("a", text) + `,` + field("b", `["null","R"]`) + `]}`
		spellings := []string{
			text, // Java's generated classes
			reprinted(jsonValue(text)),
			"/* A file\r\n with \"comments\" */" + strings.ReplaceAll(text, ",", ", // é\n"),
			strings.ReplaceAll(text, `"type":"long"}`, `"type":{"type":"long"}}`),
			strings.NewReplacer(`"R`, `"shop.R`, `"E`, `"shop.E`).Replace(text), // Python, Go and Node.js
		}
		wantFound(t, parse(t, schemas.Avro, text), spellings...)

		r := registry{}
		rest, subjects := r.extract(d, jsonValue(text))
		stored, err := schemas.Parse(source(schemas.Avro, reprinted(rest), subjects...), r.resolve)
		if err != nil {
			t.Fatal(err)
		}
		wantFound(t, stored, append(spellings, stored.Resolved())...)
	})
}

var mapField = regexp.MustCompile(`map<string, (\w+)> f(\d) = (\d);`)

func TestProtobufIsFoundInEachSpelling(t *testing.T) {
	forSchemas(t, protobufFile, func(_ dice, text string) {
		text += ` import "google/protobuf/descriptor.proto"; extend google.protobuf.MessageOptions { repeated string labels = 5000; }`
		with := func(text, options string) string {
			return strings.Replace(text, "message A {", "message A { "+options, 1)
		}
		const meta = `option (confluent.message_meta) = { params: [{ value: "2", key: "scale" }] };`
		file := with(text, `option (labels) = "a"; option (labels) = "b"; `+meta) + ` import "confluent/meta.proto";`
		stored := parse(t, schemas.Protobuf, file)

		// Java writes lists, full names and the entries of maps, and omits the import.
		label := ""
		if strings.Contains(text, "proto2") {
			label = "optional"
		}
		java := mapField.ReplaceAllString(text, "repeated .A.F${2}Entry f$2 = $3; message F${2}Entry { option map_entry = true; "+
			label+" string key = 1; "+label+" $1 value = 2; }")
		java = with(strings.ReplaceAll(java, " B f", " .B f"), meta+` option (labels) = ["a", "b"];`)

		wantFound(t, stored,
			"// A file\r\n"+strings.ReplaceAll(file, ";", "; /* é */\r\n"),
			stored.Descriptor(), // Python, .NET and Node.js
			parse(t, schemas.Protobuf, stored.Descriptor()).Text(), // Go
			java, parse(t, schemas.Protobuf, java).Descriptor())
	})
}

func TestJSONSchemaIsFoundInEachSpelling(t *testing.T) {
	forSchemas(t, anyJSONSchema, func(_ dice, text string) {
		wantFound(t, parse(t, schemas.JSON, text), reprinted(jsonValue(text)), "\ufeff"+text+"\r\n",
			strings.NewReplacer(`imum":4`, `imum":4.0`, "/", `\/`, `"a"`, `"\u0061"`).Replace(text))
	})
}
