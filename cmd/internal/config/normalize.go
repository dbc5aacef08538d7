// SPDX-License-Identifier: Apache-2.0

package config

import (
	"reflect"
	"regexp"
	"slices"
	"strings"

	"margay.dev/internal/userinput"
)

// groupedDigits matches a number such as 20_000 or 20,000.
var groupedDigits = regexp.MustCompile(`^\d+(_\d+)+$|^[1-9]\d{0,2}(,\d{3})+$`)

var booleans = map[string]string{
	"true": "true", "yes": "true", "on": "true", "1": "true",
	"false": "false", "no": "false", "off": "false", "0": "false",
}

// normalize converts the common spellings of a value to the one that set accepts. It returns
// anything else as typed, so that an error quotes what the user wrote.
func (f *field) normalize(text, home string) string {
	word := strings.ToLower(strings.TrimSpace(text))
	switch kind := f.value.Kind(); {
	case f.secret():
		return text
	case slices.Contains(f.words(), word):
		return word
	case word == "warning" && slices.Contains(f.words(), "warn"):
		return "warn"
	case kind == reflect.Bool && booleans[word] != "":
		return booleans[word]
	case kind == reflect.Int && groupedDigits.MatchString(word):
		return strings.NewReplacer("_", "", ",", "").Replace(word)
	case f.value.Type() == reflect.TypeFor[string]():
		return userinput.ExpandHome(text, home)
	}
	return strings.TrimSpace(text) // also the \r from an environment file saved on Windows
}
