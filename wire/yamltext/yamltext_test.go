// SPDX-License-Identifier: Apache-2.0

package yamltext_test

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"margay.dev/wire/yamltext"
)

func TestValidJSONReadsAsYAML(t *testing.T) {
	for _, text := range []string{
		`{"a":"x\/y"}`, `{"a":"\ud83d\ude00 \ud83d"}`, "{\"a\":\"\x7f\u0085\u2028\ufffe\"}", `{"a\"":"\\","b":"\u0000\b\f"}`,
		"\t{\r\n\t\"a\"\r\n\t:\t[\"b\"\t,\t\"c: d\"]\r\n}\t", `{"<<":"a"}`,
	} {
		var got, want any
		if err := json.Unmarshal([]byte(text), &want); err != nil {
			t.Fatal(err)
		}
		normal := yamltext.Normalize([]byte(text))
		if err := yaml.Unmarshal(normal, &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %q, %v", text, got, err)
		}
		if strings.Count(string(normal), "\n") != strings.Count(text, "\n") {
			t.Errorf("%q has other lines than %q", normal, text)
		}
	}
}

func TestNoBreakSpacesAreReplacedOutsideValues(t *testing.T) {
	const want = "a:\n  - b: c\u00a0d\n"
	if got := yamltext.Normalize([]byte("a:\n\u00a0\u00a0-\u00a0b:\u00a0c\u00a0d\n")); string(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestDecodeGuessesNothing(t *testing.T) {
	for file, want := range map[string]string{
		"é🐆":                               "é🐆",
		"\ufeffé🐆":                         "é🐆",
		"\xff\xfe\xe9\x00\x3d\xd8\x06\xdc": "é🐆",
		"\xfe\xff\x00\xe9\xd8\x3d\xdc\x06": "é🐆",
		"caf\xe9":                          "", // Latin-1
		"a\x00:\x00":                       "", // UTF-16 without a mark
		"\xff\xfea\x00:":                   "", // half a character
		"\xff\xfe\x3d\xd8a\x00":            "", // half a surrogate pair
		"\xff\xfe\x00\x00a\x00\x00\x00":    "", // UTF-32
	} {
		if got, err := yamltext.Decode([]byte(file)); string(got) != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %q, %v; want %q", file, got, err, want)
		}
	}
}
