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
		normal := yamltext.Normalize([]byte("\ufeff" + text))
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

func TestErrorsAreExplained(t *testing.T) {
	for text, want := range map[string]string{
		"a:\n\tb: 1\n":             "line 2: the line is indented with a tab",
		"a:\n  b: 1\n\n\n\tc: 1\n": "line 5: the line is indented with a tab",
		"a:\n  - b: 1\n  \tc: 1\n": "line 3: the line is indented with a tab",
		"a: 1\n  b: 2\n":           `line 2: unexpected ":"`,
		"a:\n    b: 1\n  c: 2\n":   "not indented alike",
		"a: 1\nb:2\nc: 3\n":        "with a space after the colon",
		"a: [1, 2\nb: 3\n":         `closing "]"`,
		"a: \"b\n":                 "a quote is not closed",
		"a: \"C:\\margay\"\n":      "single quotes",
		"a: \"C:\\Users\"\n":       "single quotes",
		"a: 1\nb: */*\n":           "line 2: put a value that begins with *",
		"```yaml\na: 1\n```\n":     "line 1: remove the Markdown",
		"// note\n{\n\"a\": 1}\n":  "line 1: a comment must begin with #",
		"a: @b\n":                  "begins with @",
		"a: 1\nb: caf\xe9\n":       "line 2: the text is not valid UTF-8",
		"a: 1\nb: 2\na: 3\n":       `line 3: "a" is already defined at line 1`,
	} {
		err := yaml.Unmarshal([]byte(text), new(any))
		if err == nil {
			t.Errorf("%q is valid", text)
		} else if got := yamltext.Explain([]byte(text), err).Error(); !strings.Contains(got, want) {
			t.Errorf("%q: got %q for %q, want %q", text, got, err, want)
		}
	}
}
