// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"errors"
	"fmt"
	"reflect"
	"strings"

	"go.yaml.in/yaml/v3"

	"margay.dev/wire/control"
)

// This file guards the fields that select keys: a group's filter, and a grant's keys and exceptions. If
// one loses its value, to an unset variable or to a # that begins a comment, it selects other keys
// than were meant, and often all.

const quoteHash = "if it begins with #, put it in quotes"

// checkSelector returns an error if the value of a field that selects keys seems to be lost. If isItem
// is set, n is an item of the field's list.
func checkSelector(n *yaml.Node, key string, isItem bool) error {
	null := n.Tag == "!!null"
	// Programs write null or [] for a list that they do not use. Only a person leaves a blank.
	lost := null && (n.Value == "" || isItem)
	switch key {
	case "keys":
		if null || n.Kind == yaml.SequenceNode && len(n.Content) == 0 {
			return errors.New("the value is missing, which would allow all keys; " + quoteHash)
		}
	case "prefixes", "patterns", "except":
		if lost {
			return errors.New("the value is missing; " + quoteHash + ", and otherwise remove the line")
		}
	case "filter":
		if lost {
			return errors.New("the value is missing; list keys, prefixes or patterns, or remove the line to select every message")
		}
	}
	return nil
}

// checkFilterLists returns an error if a filter has lists, but nothing in them. Only a filter without
// any list, {}, deliberately selects every message.
func checkFilterLists(n *yaml.Node, v reflect.Value) error {
	f, ok := reflect.TypeAssert[*control.KeyFilter](v.Addr())
	if !ok || len(n.Content) == 0 || len(f.Keys)+len(f.Prefixes)+len(f.Patterns) > 0 {
		return nil
	}
	key := n.Content[0]
	return fmt.Errorf("line %d: %s: the list is empty, so the group would get every message; add a value, or remove the filter", key.Line, key.Value)
}

// checkComma returns an error for a value of a filter's list that may be meant as several. The
// configuration file splits such a value, but a key may contain a comma.
func checkComma(n *yaml.Node, parent reflect.Type, key string) error {
	if parent != reflect.TypeFor[control.KeyFilter]() || n.Style != 0 || !strings.Contains(n.Value, ",") {
		return nil
	}
	return fmt.Errorf("line %d: %s: the comma is ambiguous: write a list as [a, b], or put one value in quotes", n.Line, key)
}
