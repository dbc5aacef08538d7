// SPDX-License-Identifier: Apache-2.0

package leaderrack

import "testing"

func TestFirstMatchingPatternWins(t *testing.T) {
	r, err := Parse([]string{"rest", "orders=a", "ord*=b", "prod/*=c", "*/*/*.eu=d"})
	if err != nil {
		t.Fatal(err)
	}
	for log, want := range map[string]string{
		"default/default/orders": "a", "default/default/ordinals": "b", "default/prod/orders": "c",
		"acme/prod/clicks.eu": "d", "acme/prod/orders": "rest",
	} {
		if got := r.For(log); got != want {
			t.Errorf("%s: got %q, want %q", log, got, want)
		}
	}
}

func TestMalformedRulesAreRefused(t *testing.T) {
	for _, items := range [][]string{{""}, {"orders="}, {"=a"}, {"a/b/c/d=a"}, {"a//b=a"}, {"[=a"}, {"a=b=c"}, {"orders*"}, {"a", "b"}} {
		if _, err := Parse(items); err == nil {
			t.Errorf("%q was accepted", items)
		}
	}
}
