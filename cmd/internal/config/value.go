// SPDX-License-Identifier: Apache-2.0

package config

import (
	"encoding"
	"errors"
	"fmt"
	"net"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"margay.dev/internal/httpserver"
	"margay.dev/internal/userinput"
	"margay.dev/wire/control"
)

// The types of settings. Each is parsed from text, whether from a file, a variable or a flag, and
// formats as text that parses to the same value.
type (
	// Duration is a time.Duration that also accepts days.
	Duration = control.Duration
	// Size is a number of bytes.
	Size int64
	// Address is host:port.
	Address string
	// Level is the minimum severity that is logged.
	Level = control.LogLevel
)

func (s Size) String() string { return control.FormatBytes(int64(s)) }

// UnmarshalText reads 1048576, 64MiB or 10GiB.
func (s *Size) UnmarshalText(b []byte) error {
	v, err := control.ParseBytes(string(b))
	*s = Size(v)
	return err
}

// UnmarshalText rejects anything but HOST:PORT with a valid port.
func (a *Address) UnmarshalText(b []byte) error {
	_, port, err := net.SplitHostPort(string(b))
	if err != nil {
		return fmt.Errorf("%.100q: want HOST:PORT", b)
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return fmt.Errorf("%.100q: want a port from 0 (any free one) to 65535", b)
	}
	*a = Address(b)
	return nil
}

// orList formats words as "a, b or c".
func orList(words []string) string {
	if len(words) < 2 {
		return strings.Join(words, "")
	}
	last := len(words) - 1
	return strings.Join(words[:last], ", ") + " or " + words[last]
}

// set parses text into v.
func set(v reflect.Value, text string) error {
	switch p := v.Addr().Interface().(type) {
	case encoding.TextUnmarshaler:
		return p.UnmarshalText([]byte(text))
	case *string:
		*p = text
	case *int:
		n, err := strconv.Atoi(text)
		if err != nil {
			return fmt.Errorf("%.40q: want a whole number", text)
		}
		*p = n
	case *bool:
		switch text {
		case "true", "false":
			*p = text == "true"
		default:
			return fmt.Errorf("%.40q: want true or false", text)
		}
	default:
		return errors.New("this setting has a type that the configuration loader does not support") // a bug in this package, which any test finds
	}
	return nil
}

// kind names the type of a setting for the reference page.
func kind(v reflect.Value) string {
	switch v.Interface().(type) {
	case Duration:
		return "duration"
	case Size:
		return "size"
	case Endpoints, Peers, Hosts, URLs, LeaderRacks, Origins, Mechanisms, httpserver.Proxies:
		return "list"
	case Address, Endpoint:
		return "address"
	case Level:
		return "word"
	case bool:
		return "true or false"
	case int:
		return "number"
	}
	return "text"
}

// checkBounds checks a value against its field's min, max and one tags.
func (f *field) checkBounds() error {
	text := fmt.Sprint(f.value)
	if f.tag.Get("one") != "" {
		if slices.Contains(f.words(), text) || (text == "" && f.tag.Get("unset") != "") {
			return nil
		}
		return fmt.Errorf("%.40q: want %s", text, orList(f.words()))
	}
	bound := func(name string) (reflect.Value, bool) {
		b := reflect.New(f.value.Type()).Elem()
		t := f.tag.Get(name)
		return b, t != "" && set(b, t) == nil // TestTags checks that every bound parses
	}
	if low, ok := bound("min"); ok && f.value.Int() < low.Int() {
		return fmt.Errorf("%s is below %v", text, low)
	}
	if high, ok := bound("max"); ok && f.value.Int() > high.Int() {
		return fmt.Errorf("%s is above %v", text, high)
	}
	return nil
}

// words returns the allowed values of an enumerated setting, or nil.
func (f *field) words() []string {
	if _, ok := reflect.TypeAssert[Level](f.value); ok {
		return control.LogLevels()
	}
	if one := f.tag.Get("one"); one != "" {
		return strings.Split(one, ",")
	}
	return nil
}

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
