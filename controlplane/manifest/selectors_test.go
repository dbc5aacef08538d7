// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"margay.dev/wire/control"
)

// groupWith is followed by line 9, which has a setting of a group.
const groupWith = `tenants:
- name: t
  namespaces:
  - name: n
    queues:
    - name: q
      groups:
      - name: g
`

func readGroup(setting string) (control.GroupManifest, error) {
	const indent = "        "
	f, err := Read(strings.NewReader(groupWith+indent+strings.ReplaceAll(setting, "\n", "\n"+indent)), nil)
	if err != nil {
		return control.GroupManifest{}, err
	}
	return f.Tenants[0].Namespaces[0].Queues[0].Groups[0], nil
}

func TestFilterWhoseValueIsACommentIsRefused(t *testing.T) {
	for setting, want := range map[string]string{
		"filter:\n  prefixes: #general":            "line 10: prefixes: the value is missing; if it begins with #, put it in quotes",
		"filter:\n  patterns: #/eu":                "line 10: patterns: the value is missing",
		"filter:\r\n  patterns: #\r\n  keys: a":    "line 10: patterns: the value is missing",
		"filter:\n  prefixes: &p #general":         "line 10: prefixes: the value is missing",
		"filter:\n  keys: a\n  prefixes: #general": "line 11: prefixes: the value is missing",
		"filter:\n  patterns:\n  - a\n  - #":       "line 12: patterns: the value is missing",
		"filter: #general":                         "line 9: filter: the value is missing",
	} {
		if g, err := readGroup(setting); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got the filter %v and the error %v, want %q", setting, g.Filter, err, want)
		}
	}
}

func TestBlankOrAmbiguousValueIsRefused(t *testing.T) {
	for setting, want := range map[string]string{
		"throttle:\n  max_running:":              "line 10: max_running: the value is missing",
		"throttle: {rate: }":                     "line 9: rate: the value is missing",
		"throttle:":                              "line 9: throttle: the value is missing",
		"order: # later":                         "line 9: order: the value is missing",
		"backoff: [1s, null]":                    "line 9: backoff: the value is missing",
		"filter:\n  prefixes: [eu]\n  patterns:": "line 11: patterns: the value is missing",
		"filter:":                                "line 9: filter: the value is missing",
		"filter:\n  prefixes: []":                "line 10: prefixes: the list is empty",
		"filter: {prefixes: null, patterns: []}": "line 9: prefixes: the list is empty",
		"filter:\n  keys: a,b":                   "line 10: keys: the comma",
		"filter:\n  keys:\n    -\u00a0a":         "line 11 has a no-break space",
		"\u00a0\u00a0order: key":                 "line 9 has a no-break space",
	} {
		if _, err := readGroup(setting); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %q", setting, err, want)
		}
	}
}

func TestNoBreakSpaceInAValueStaysAsTyped(t *testing.T) {
	for text, want := range map[string]string{
		"\u00a0a": "\u00a0a",
		"|-\n            Total:\u00a05\n            \u00a0- b": "Total:\u00a05\n\u00a0- b",
	} {
		g, err := readGroup("filter:\n  keys: " + text)
		if err != nil || g.Filter.Keys[0] != want {
			t.Errorf("%q: got %+v and %v, want the key %q", text, g.Filter, err, want)
		}
	}
}

func TestGrantWhoseExceptionIsLostIsRefused(t *testing.T) {
	const text = "tenants:\n- name: t\n  roles:\n  - name: r\n    grants:\n    - actions: publish\n      resource: n/q\n      keys: '+'\n      except: #admin\n"
	if _, err := Read(strings.NewReader(text), nil); !strings.Contains(fmt.Sprint(err), "line 9: except: the value is missing") {
		t.Errorf("got %v", err)
	}
}

func TestFilterMayBeEmptyOnPurposeAndHaveUnusedLists(t *testing.T) {
	for setting, want := range map[string]string{
		"filter: {}":   "null",
		"filter: null": "null",
		"filter: {keys: a, prefixes: [], patterns: null}": `{"keys":["a"]}`,
		"filter:\n  prefixes: '#general'":                 `{"prefixes":["#general"]}`,
	} {
		g, err := readGroup(setting)
		if got, _ := json.Marshal(g.Effective().Filter); err != nil || string(got) != want {
			t.Errorf("%q: got %s, %v; want %s", setting, got, err, want)
		}
	}
}
