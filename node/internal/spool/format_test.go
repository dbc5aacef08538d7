// SPDX-License-Identifier: Apache-2.0

package spool

import (
	"bytes"
	"os"
	"regexp"
	"slices"
	"testing"

	"margay.dev/wire/control"
)

// example returns the file that the format's page shows.
func example(tb testing.TB) []byte {
	tb.Helper()
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see files outside the module
	page, err := os.ReadFile("../../../docs/formats/spool.md")
	if err != nil {
		tb.Fatal(err)
	}
	return regexp.MustCompile("(?s)```text\n(.*?)```").FindSubmatch(page)[1]
}

func summarize(c contents) (lines []string) {
	for _, e := range c.entries {
		lines = append(lines, e.Key+" "+e.Result)
	}
	return lines
}

func TestDecodeThePagesExample(t *testing.T) {
	data := example(t)
	lines := bytes.SplitAfter(data, []byte("\n"))
	damage := func(line int) []byte {
		return bytes.Replace(data, lines[line], bytes.Replace(lines[line], []byte("e"), []byte("f"), 1), 1)
	}
	for name, test := range map[string]struct {
		data []byte
		want []string
	}{
		"whole":                 {data, []string{"B2 outcome_unknown"}},
		"torn last line":        {data[:len(data)-3], []string{"A1 ok", "B2 outcome_unknown"}},
		"damaged first entry":   {damage(1), []string{"B2 outcome_unknown"}},
		"damaged header":        {damage(0), nil},
		"lines of another salt": {slices.Concat(encodeHalf(9, "other", nil), data[len(lines[0]):]), nil},
	} {
		c, err := decodeFile(test.data, defaultHalfSize)
		if got := summarize(c); err != nil || !slices.Equal(got, test.want) {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, test.want)
		}
	}
}

func TestDamagedRewriteLosesNoOtherEntry(t *testing.T) {
	a, b := control.AuditEntry{Key: "A", Result: "ok"}, control.AuditEntry{Key: "B", Result: "ok"}
	data := make([]byte, smallHalf)
	copy(data, encodeHalf(1, "one", []control.AuditEntry{a}))
	data = append(data, bytes.Replace(encodeHalf(2, "two", []control.AuditEntry{a}), []byte(`"A"`), []byte(`"?"`), 1)...)
	c, err := decodeFile(appendLine(data, "two", record{Entry: &b}), smallHalf)
	if got := summarize(c); err != nil || !slices.Equal(got, []string{"A ok", "B ok"}) || c.spare != 1 {
		t.Errorf("got %q and the spare half %d: %v", got, c.spare, err)
	}
}

func FuzzDecodeFile(f *testing.F) {
	f.Add(example(f))
	f.Add(appendLine(nil, "", header{Version: 1, Epoch: 1, Entries: 1 << 40}))
	f.Fuzz(func(t *testing.T, data []byte) {
		first, err := decodeFile(data, 1024)
		if err != nil {
			return
		}
		if len(first.entries) > len(data)/checksumSize {
			t.Fatalf("%d bytes gave %d entries", len(data), len(first.entries))
		}
		second, err := decodeFile(encodeHalf(1, "salt", first.entries), defaultHalfSize)
		if err != nil || !slices.Equal(summarize(first), summarize(second)) {
			t.Errorf("a rewrite changes %q to %q: %v", summarize(first), summarize(second), err)
		}
	})
}
