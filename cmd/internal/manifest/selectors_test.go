// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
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

func readGroup(setting string) (_ Group, warnings string, _ error) {
	const indent = "        "
	f, err := Read(strings.NewReader(groupWith + indent + strings.ReplaceAll(setting, "\n", "\n"+indent)))
	if err != nil {
		return Group{}, "", err
	}
	return f.Tenants[0].Namespaces[0].Queues[0].Groups[0], strings.Join(f.Warnings(), "\n"), nil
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
		if g, _, err := readGroup(setting); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got the filter %v and the error %v, want %q", setting, g.Filter, err, want)
		}
	}
}

func TestBlanksOfTemplatesAreAppliedWithAWarning(t *testing.T) {
	for setting, want := range map[string]struct{ filter, warning string }{
		"filter:\n  prefixes: [eu]\n  patterns:":        {`{"prefixes":["eu"]}`, "line 11: patterns: the value is blank"},
		"filter:\n  prefixes: [eu]\n  patterns: # none": {`{"prefixes":["eu"]}`, "line 11: patterns: the value is blank"},
		"filter:\n  prefixes: []":                       {"null", "line 10: prefixes: the list is empty"},
		"filter:\n  prefixes:":                          {"null", "line 10: prefixes: the list is empty"},
		"filter: {prefixes: null, patterns: []}":        {"null", "line 9: prefixes: the list is empty"},
		"filter:":                                       {"null", "line 9: filter: the value is blank"},
		"filter:\n  keys: a,b":                          {`{"keys":["a,b"]}`, "line 10: keys: the comma"},
	} {
		g, warnings, err := readGroup(setting)
		got, _ := json.Marshal(g.Effective().Filter)
		if err != nil || string(got) != want.filter || !strings.Contains(warnings, want.warning) {
			t.Errorf("%q: got %s, the warnings %q and the error %v; want %v", setting, got, warnings, err, want)
		}
	}
}

func TestGrantWhoseExceptionIsLostIsRefused(t *testing.T) {
	const text = "tenants:\n- name: t\n  roles:\n  - name: r\n    grants:\n    - actions: publish\n      resource: n/q\n      keys: '+'\n      except: #admin\n"
	if _, err := Read(strings.NewReader(text)); !strings.Contains(fmt.Sprint(err), "line 9: except: the value is missing") {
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
		g, warnings, err := readGroup(setting)
		if got, _ := json.Marshal(g.Effective().Filter); err != nil || string(got) != want || warnings != "" {
			t.Errorf("%q: got %s, %q, %v; want %s", setting, got, warnings, err, want)
		}
	}
}
