// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"fmt"
	"reflect"
	"strings"

	"go.yaml.in/yaml/v3"

	"margay.dev/wire/control"
)

// This file guards the fields that select keys: a group's filter, and a grant's keys. If one loses its
// value, it selects other keys than were meant, and often all.

// lacksKeys reports whether a list of keys is null or empty.
func lacksKeys(n *yaml.Node) bool {
	emptyList := n.Kind == yaml.SequenceNode && len(n.Content) == 0
	return emptyList || isNull(n)
}

// checkFilter refuses a filter that has lists, but nothing in them. Only {} deliberately selects every
// message. It also refuses a value that may be meant as several: the configuration file splits such a
// value, but a key may contain a comma.
func checkFilter(n *yaml.Node, v reflect.Value) error {
	f, ok := reflect.TypeAssert[*control.KeyFilter](v.Addr())
	if !ok || len(n.Content) == 0 {
		return nil
	}
	if len(f.Keys)+len(f.Prefixes)+len(f.Patterns) == 0 {
		return fmt.Errorf("line %d: %s: the list is empty, so the group would get every message; "+
			"add a value, or write `filter: {}`", n.Content[0].Line, n.Content[0].Value)
	}
	for i := 0; i < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		if value.Style == 0 && strings.Contains(value.Value, ",") {
			return fmt.Errorf("line %d: %s: the comma is ambiguous: write a list as [a, b], or put one value in quotes",
				value.Line, key.Value)
		}
	}
	return nil
}
