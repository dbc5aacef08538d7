// SPDX-License-Identifier: Apache-2.0

package schemas_test

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"margay.dev/schemas"
)

func checkPrintable(t *testing.T, text string) {
	t.Helper()
	if !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl) {
		t.Fatalf("%q is not safe on a terminal", text)
	}
}

// checkSchema uses a schema in every way, if it parses.
func checkSchema(t *testing.T, earlier *schemas.Schema, text string, payload []byte) {
	t.Helper()
	s, err := schemas.Parse(schemas.Source{Format: earlier.Format(), Text: text}, nil)
	if err != nil {
		checkPrintable(t, err.Error())
		if !errors.Is(err, schemas.ErrInvalid) {
			t.Fatalf("the error %v does not wrap ErrInvalid", err)
		}
		return
	}
	if stored := parse(t, s.Format(), s.Text()); stored.Normal() != s.Normal() {
		t.Fatalf("the stored text means\n%s, and not\n%s", stored.Normal(), s.Normal())
	}
	for _, problem := range schemas.Full.Check(s, earlier) {
		checkPrintable(t, problem.String())
	}
	checkRecord(t, s, payload)
}

// checkRecord takes data both for a record and for JSON.
func checkRecord(t *testing.T, s *schemas.Schema, data []byte) {
	t.Helper()
	text, err := decode(s, string(data))
	if err != nil {
		text = err.Error()
	} else if !json.Valid([]byte(text)) {
		t.Fatalf("%q is not JSON", text)
	}
	checkPrintable(t, text)
	encoded, err := s.Encode(7, "", data)
	if err != nil {
		checkPrintable(t, err.Error())
		return
	}
	// Defaults can make a record larger or deeper than Decode allows.
	if _, err := decode(s, string(encoded[len(prefix):])); err != nil && !strings.Contains(err.Error(), "size limit") && !strings.Contains(err.Error(), "levels deep") {
		t.Fatalf("%q is encoded, and cannot be decoded: %v", data, err)
	}
}

func fuzzSchemas(f *testing.F, name string, generate func(dice) generated, payload string) {
	f.Helper()
	earlier := parse(f, samples[name], sample(f, name))
	f.Add(earlier.Text(), []byte(payload))
	for seed := range 20 {
		g := generate(dice{seed: seed})
		f.Add(g.text, []byte(g.value(rand.New(rand.NewPCG(0, 0)))))
	}
	f.Fuzz(func(t *testing.T, text string, payload []byte) { checkSchema(t, earlier, text, payload) })
}

func FuzzAvroSchema(f *testing.F) {
	fuzzSchemas(f, "order.avsc", func(d dice) generated { return avroRecord(d, "", 1) }, "\x02\x02\x02\x01")
}

func FuzzProtobufSchema(f *testing.F) {
	fuzzSchemas(f, "order.proto", protobufFile, "\x00\x08\x01")
}

func FuzzJSONSchema(f *testing.F) {
	fuzzSchemas(f, "order.json", func(d dice) generated { return jsonSchema(d, "", 2) }, `{"id":1}`)
}

func FuzzProtobufDescriptor(f *testing.F) {
	var earlier *schemas.Schema
	for _, name := range []string{"legacy.proto", "order.proto"} {
		earlier = parse(f, schemas.Protobuf, sample(f, name))
		raw, _ := base64.StdEncoding.DecodeString(earlier.Descriptor())
		f.Add(raw)
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		checkSchema(t, earlier, base64.StdEncoding.EncodeToString(raw), []byte("\x00\x08\x01"))
	})
}

func FuzzRecord(f *testing.F) {
	var all []*schemas.Schema
	for name, text := range map[string]string{
		"order.avsc":   `{"id":1,"placed":"2020-01-01T00:00:00Z","total":1.5,"state":"PAID","digest":"ab","tags":{"a":["OPEN"]}}`,
		"order.proto":  `{"id":1,"lines":[{"sku":"a"}],"counts":{"a":1},"placed_at":"2020-01-01T00:00:00Z"}`,
		"legacy.proto": `{"sensor":1,"samples":[1,2],"Origin":{},"[remark]":"a"}`,
		"order.json":   `{"id":1,"total":2.5}`,
	} {
		s := parse(f, samples[name], sample(f, name))
		all = append(all, s)
		f.Add([]byte(text), []byte(prefix))
		f.Add([]byte(encode(f, s, "", text)), []byte("\x01sixteen bytes id\x02\x02"))
	}
	f.Fuzz(func(t *testing.T, data, header []byte) {
		frame, err := schemas.Unframe(data, header)
		for _, s := range all {
			checkRecord(t, s, data)
			if err != nil {
				continue
			}
			if text, err := s.Decode(nil, frame); err == nil && !json.Valid(text) {
				t.Fatalf("%q is not JSON", text)
			}
		}
	})
}
