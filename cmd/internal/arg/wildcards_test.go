// SPDX-License-Identifier: Apache-2.0

package arg

import (
	"fmt"
	"strings"
	"testing"

	"margay.dev/wire/control"
)

func TestWildcardsOfOtherSystemsGetAdvice(t *testing.T) {
	for _, c := range []struct {
		filter control.KeyFilter
		want   string
	}{
		{control.KeyFilter{Patterns: []string{"orders.eu.*"}}, `* is an ordinary character, not a wildcard; did you mean the prefix "orders.eu."?`},
		{control.KeyFilter{Patterns: []string{"orders/>"}}, `did you mean the pattern "orders/#"?`},
		{control.KeyFilter{Patterns: []string{"orders/*/paid/**"}}, `did you mean the pattern "orders/+/paid/#"?`},
		{control.KeyFilter{Patterns: []string{"*.eu.*"}}, "separates levels with /"},
		{control.KeyFilter{Keys: []string{"orders.#"}}, `did you mean the prefix "orders."?`},
		{control.KeyFilter{Prefixes: []string{"orders/#"}}, `in the prefix "orders/#", # is`},
		{control.KeyFilter{Prefixes: []string{"orders*"}}, `did you mean the prefix "orders"?`},
	} {
		if got := WildcardWarnings(&c.filter); len(got) != 1 || !strings.Contains(got[0], c.want) {
			t.Errorf("%+v: got %q, want %q", c.filter, got, c.want)
		}
	}
	plain := control.KeyFilter{Keys: []string{"a.b", "c++", "a->b"}, Prefixes: []string{"#general", "+49"}, Patterns: []string{"a/+/#", "#", "v1.2/+"}}
	if got, err := WildcardWarnings(&plain), CheckPatterns(&plain); got != nil || err != nil {
		t.Errorf("a plain filter got %q and %v", got, err)
	}
	if err := CheckPatterns(&control.KeyFilter{Patterns: []string{"orders.#"}}); !strings.Contains(fmt.Sprint(err), `the prefix "orders."?`) {
		t.Errorf("orders.# got %v", err)
	}
}
