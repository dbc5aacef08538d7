// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"encoding/json"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

const sample = `tenants:
  - name: 007
    quota: {bytes_in: 1MiB, logs: 1_000}
    roles:
      - name: "null"
        grants: publish:prod/t:device/{id}/#
    namespaces:
      - name: prod
        streams:
          - &weekly {name: a, max_age: 1w}
          - {<<: *weekly, name: b}
`

func TestSavedFormsReadAlike(t *testing.T) {
	const want = `{"tenants":[{"name":"007","quota":{"bytes_in":1048576,"logs":1000},` +
		`"roles":[{"name":"null","grants":[{"actions":["publish"],"resource":"prod/t","keys":["device/{id}/#"]}]}],` +
		`"namespaces":[{"name":"prod","streams":[{"name":"a","max_age":"7d"},{"name":"b","max_age":"7d"}]}]}]}`
	m, _ := Read(strings.NewReader(sample), nil)
	formatted, _ := Format(m.Manifest)
	crlf := strings.ReplaceAll(sample, "\n", "\r\n")
	utf16, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(crlf)
	for _, text := range []string{
		sample, crlf, "\ufeff" + crlf, utf16, "\ufeff---\n" + sample + "---\n", want, string(formatted),
		strings.ReplaceAll(want, "/", `\/`), strings.Replace(want, "1000", "1000.0", 1),
	} {
		m, err := Read(strings.NewReader(text), nil)
		if got, _ := json.Marshal(m); err != nil || string(got) != want {
			t.Errorf("%q: got %s, %v", text, got, err)
		}
	}
}

func TestErrorsNameTheLine(t *testing.T) {
	for _, c := range [][3]string{
		{"max_age", "maxage", `line 10: unknown field "maxage"`},
		{"1_000", "1.5", "line 3: logs"},
		{"1MiB", "[1]", "line 3: bytes_in: want a single value"},
		{"1w", "soon", "line 10: max_age"},
		{"quota", "name", "already defined"},
		{"    roles", "\troles", "line 4: found character that cannot start any token"},
		{"name: b", "name: caf\xe9", "line 11: the text is not UTF-8"},
		{"name: b", "name: b, groups: [{name: g, fair_keys: maybe}]", "line 11: fair_keys"},
		{"name: b", "name: b, groups: [{name: g, ack_wait: 1ms}]", `group "g" of 007/prod/b: group settings: ack wait`},
		{"name: b", "name: b, groups: [{name: g, delete_after: 1ns}]", "delete after"},
		{"name: b", "name: b, groups: [{name: g, filter: {patterns: orders.#}}]", `did you mean the prefix "orders."?`},
		{"name: b", "name: b, groups: [{name: g, order: keys}]", "want none or key"},
		{"name: b", "name: b, groups: [{name: g}, {name: g}]", "appears twice"},
		{"publish:prod/t:device/{id}/#", "{actions: publish, resource: t, keys: }", "line 6: keys"},
		{sample, "# nothing\n", "no tenants"},
		{sample, strings.Repeat(" ", maxFile+1), "larger than"},
	} {
		if _, err := Read(strings.NewReader(strings.Replace(sample, c[0], c[1], 1)), nil); err == nil || !strings.Contains(err.Error(), c[2]) {
			t.Errorf("with %.40q: got %v, want %q", c[1], err, c[2])
		}
	}
}
