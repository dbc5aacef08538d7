// SPDX-License-Identifier: Apache-2.0

package control

import (
	"fmt"
	"strings"
	"testing"
)

func TestWildcardsOfOtherSystemsGetAdvice(t *testing.T) {
	for _, c := range []struct {
		filter KeyFilter
		want   string
	}{
		{KeyFilter{Patterns: []string{"orders.eu.*"}}, `* is an ordinary character, not a wildcard; did you mean the prefix "orders.eu."?`},
		{KeyFilter{Patterns: []string{"orders/>"}}, `did you mean the pattern "orders/#"?`},
		{KeyFilter{Patterns: []string{"orders/*/paid/**"}}, `did you mean the pattern "orders/+/paid/#"?`},
		{KeyFilter{Patterns: []string{"*.eu.*"}}, "separates levels with /"},
		{KeyFilter{Keys: []string{"orders.#"}}, `did you mean the prefix "orders."?`},
		{KeyFilter{Prefixes: []string{"orders/#"}}, `in the prefix "orders/#", # is`},
		{KeyFilter{Prefixes: []string{"orders*"}}, `did you mean the prefix "orders"?`},
	} {
		if got := c.filter.WildcardWarnings(); len(got) != 1 || !strings.Contains(got[0], c.want) {
			t.Errorf("%+v: got %q, want %q", c.filter, got, c.want)
		}
	}
	plain := KeyFilter{Keys: []string{"a.b", "c++", "a->b"}, Prefixes: []string{"#general", "+49"}, Patterns: []string{"a/+/#", "#", "v1.2/+"}}
	if got, err := plain.WildcardWarnings(), plain.CheckWildcards(); got != nil || err != nil {
		t.Errorf("a plain filter got %q and %v", got, err)
	}
	if err := (&KeyFilter{Patterns: []string{"orders.#"}}).CheckWildcards(); !strings.Contains(fmt.Sprint(err), `the prefix "orders."?`) {
		t.Errorf("orders.# got %v", err)
	}
}
