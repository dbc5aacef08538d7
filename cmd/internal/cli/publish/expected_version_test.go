// SPDX-License-Identifier: Apache-2.0

package publish

import "testing"

func TestExpectedVersion(t *testing.T) {
	var v ExpectedVersion
	for text, want := range map[string]ExpectedVersion{"0": {}, "7": {7, 0}, "7@3": {7, 3}} {
		if err := v.Set(text); err != nil || v != want {
			t.Errorf("%q: got %+v, %v", text, v, err)
		}
	}
	for _, text := range []string{"", "-1", "7@", "@3", "7@0", "7@3@1"} {
		if v.Set(text) == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}
