// SPDX-License-Identifier: Apache-2.0

package publish

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// keyFunc takes a record's key out of its value. The key may alias the value.
type keyFunc func(value []byte) ([]byte, error)

// errNoKey reports that the rule finds no key in a value. It is an error, because a record without
// its key would go to another shard and lose its order.
var errNoKey = errors.New("no key found")

// parseKeyFrom reads the value of --key-from: "re:REGEXP" takes the first group (the whole match when
// there is no group), "json:/POINTER" takes the string, number or boolean that the pointer names.
func parseKeyFrom(s string) (keyFunc, error) {
	kind, rule, _ := strings.Cut(s, ":")
	switch kind {
	case "re":
		return fromRegexp(rule)
	case "json":
		return fromPointer(rule)
	}
	return nil, fmt.Errorf("key rule %q: want re:REGEXP or json:/POINTER", s)
}

func fromRegexp(rule string) (keyFunc, error) {
	if rule == "" {
		return nil, errors.New(`key rule "re:": the expression is empty`)
	}
	re, err := regexp.Compile(rule)
	if err != nil {
		return nil, fmt.Errorf("key rule re:%s: %w", rule, err)
	}
	if re.NumSubexp() > 1 {
		return nil, fmt.Errorf("key rule re:%s: has %d groups, want at most one (write (?:...) for the others)", rule, re.NumSubexp())
	}
	group := re.NumSubexp()
	return func(value []byte) ([]byte, error) {
		at := re.FindSubmatchIndex(value)
		if at == nil || at[2*group] < 0 {
			return nil, fmt.Errorf("re:%s: %w", rule, errNoKey)
		}
		return value[at[2*group]:at[2*group+1]], nil
	}, nil
}

// fromPointer follows RFC 6901.
func fromPointer(rule string) (keyFunc, error) {
	pointer := jsontext.Pointer(rule)
	if !pointer.IsValid() {
		return nil, fmt.Errorf("key rule json:%s: a JSON pointer must start with /, and ~ must be followed by 0 (for ~) or 1 (for /)", rule)
	}
	path := slices.Collect(pointer.Tokens())
	return func(value []byte) ([]byte, error) {
		key, err := follow(value, path)
		if err != nil {
			return nil, fmt.Errorf("json:%s: %w", rule, err)
		}
		return key, nil
	}, nil
}

func follow(value []byte, path []string) ([]byte, error) {
	value = bytes.TrimPrefix(value, []byte("\ufeff")) // RFC 8259 lets a parser ignore a byte order mark
	if !json.Valid(value) {
		return nil, fmt.Errorf("the value is not JSON: %w", json.Unmarshal(value, new(json.RawMessage)))
	}
	at := json.RawMessage(bytes.TrimSpace(value))
	for _, step := range path {
		next, err := descend(at, step)
		if err != nil {
			return nil, err
		}
		at = next
	}
	switch at[0] {
	case '"':
		var text string
		if err := json.Unmarshal(at, &text); err != nil {
			return nil, err
		}
		return []byte(text), nil
	case '{', '[':
		return nil, errors.New("the JSON pointer selects an object or array, want a string, number or boolean")
	case 'n':
		return nil, fmt.Errorf("the JSON pointer selects null: %w", errNoKey)
	}
	// Numbers keep the digits they were written with: 1.0 and 1 stay different keys, and no large
	// number is rounded.
	return at, nil
}

func descend(at json.RawMessage, step string) (json.RawMessage, error) {
	switch at[0] {
	case '{':
		var object map[string]json.RawMessage
		if err := json.Unmarshal(at, &object); err != nil {
			return nil, err
		}
		next, ok := object[step]
		if !ok {
			return nil, fmt.Errorf("no member %q: %w", step, errNoKey)
		}
		return next, nil
	case '[':
		var array []json.RawMessage
		if err := json.Unmarshal(at, &array); err != nil {
			return nil, err
		}
		i, err := strconv.ParseUint(step, 10, 31)
		if err != nil || step != strconv.FormatUint(i, 10) || int(i) >= len(array) {
			return nil, fmt.Errorf("no element %q: %w", step, errNoKey)
		}
		return array[i], nil
	}
	return nil, fmt.Errorf("cannot look up %q in a JSON value that is not an object or array: %w", step, errNoKey)
}
