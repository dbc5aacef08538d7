// SPDX-License-Identifier: Apache-2.0

package publish

import "testing"

func TestParseHeaders(t *testing.T) {
	for in, want := range map[string][2]string{"a=b": {"a", "b"}, "a=": {"a", ""}, "a=b=c": {"a", "b=c"}} {
		got, err := ParseHeaders(in)
		if err != nil || len(got) != 1 || got[0].Key != want[0] || string(got[0].Value) != want[1] {
			t.Errorf("ParseHeaders(%q) = %v, %v; want %q", in, got, err, want)
		}
	}
	for _, in := range []string{"", "a", "=b"} {
		if _, err := ParseHeaders(in); err == nil {
			t.Errorf("ParseHeaders(%q): want an error", in)
		}
	}
}
