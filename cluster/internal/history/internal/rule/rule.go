// SPDX-License-Identifier: Apache-2.0

// Package rule names the rules that the history checkers enforce, and formats their violations.
package rule

import (
	"cmp"
	"fmt"
)

// Rule is one kind of violation.
type Rule struct {
	Name      string
	Guarantee string // id in docs/guarantees.md; empty if the violation breaks none
}

// Table lists a checker's rules by kind. Kind 0 is not a rule.
type Table []Rule

// Of returns the rule of a kind. If there is none, its name is "invalid".
func (t Table) Of(kind uint8) Rule {
	if kind == 0 || int(kind) >= len(t) {
		return Rule{Name: "invalid"}
	}
	return t[kind]
}

// Describe formats a violation of the rule. where names the record, key or message.
func (r Rule) Describe(where, detail string) string {
	return fmt.Sprintf("%s %s: %s: %s", cmp.Or(r.Guarantee, "-"), r.Name, where, detail)
}
