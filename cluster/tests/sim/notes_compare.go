// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"reflect"
	"strings"

	"margay.dev/broker/shard"
)

// differenceOf compares two cores after a replay, and describes the first difference, or returns "". It looks at
// every field that [mayDiffer] does not excuse, so it also finds state that a later change forgets to store.
func differenceOf(a, b *shard.Core) string {
	if got, want := a.View().LocalStart(), b.View().LocalStart(); got != want {
		return fmt.Sprintf("the local start is %v, want %v", got, want)
	}
	c := comparison{seen: map[visited]bool{}}
	return c.values(reflect.ValueOf(a), reflect.ValueOf(b))
}

// mayDiffer reports whether a field may depend on where a replay began.
func mayDiffer(typeName, field string) bool {
	typeName, _, _ = strings.Cut(typeName, "[")
	switch typeName + "." + field {
	case "shard.version.sequence", "shard.verdict.sequence", "group.state.stableAt":
		return true // they are only compared with the high-water mark, which is above them
	case "group.state.unrouted":
		return true // it begins at the cursor of the first entry replayed, and a cursor has passed all before it
	case "shard.tiering.local":
		return true // it counts only if it is after the log's start; see differenceOf
	case "group.calls.timers":
		return true // it keeps rows that are no longer needed
	case "shard.verdicts.order", "shard.verdict.replaced":
		return true // they keep rows that a later attempt has replaced; the latest ones are compared
	case "shard.dedupText.withKey":
		return true // version 9 stores no key with an id, so a row from a note may match any key after a rise
	case "group.router.changes":
		return true // it counts calls, and is only compared with itself
	}
	return false
}

// samePosition reports whether two groups have the same position. One below the cursor counts as the cursor,
// because the offsets between them were deleted.
func samePosition(a, b reflect.Value) bool {
	of := func(state reflect.Value) uint64 {
		return max(state.FieldByName("position").Uint(), state.FieldByName("passed").FieldByName("low").Uint())
	}
	return a.Type().String() == "group.state" && of(a) == of(b)
}

type visited struct {
	kind    reflect.Type
	address uintptr
}

type comparison struct{ seen map[visited]bool }

func (c comparison) values(a, b reflect.Value) string {
	switch a.Kind() {
	case reflect.Pointer, reflect.Interface:
		return c.referents(a, b)
	case reflect.Struct:
		return c.structs(a, b)
	case reflect.Slice, reflect.Array:
		return c.lists(elementsOf(a), elementsOf(b))
	case reflect.Map:
		return c.maps(a, b)
	case reflect.Func:
		return ""
	default:
		if !a.Equal(b) {
			return fmt.Sprintf(" is %v, want %v", a, b)
		}
		return ""
	}
}

func (c comparison) referents(a, b reflect.Value) string {
	if a.IsNil() || b.IsNil() {
		if a.IsNil() != b.IsNil() && !isEmptyTree(a) && !isEmptyTree(b) {
			return " is nil in only one"
		}
		return ""
	}
	if a.Kind() == reflect.Pointer {
		at := visited{a.Type(), a.Pointer()}
		if a.Pointer() == b.Pointer() || c.seen[at] {
			return ""
		}
		c.seen[at] = true
	}
	return c.values(a.Elem(), b.Elem())
}

func (c comparison) structs(a, b reflect.Value) string {
	if isTree(a) { // its shape depends on the order of its changes
		return c.lists(itemsOf(a.FieldByName("root")), itemsOf(b.FieldByName("root")))
	}
	if a.Type().String() == "group.spanList" { // so does the division into pages
		return c.lists(spansOf(a), spansOf(b))
	}
	if strings.HasPrefix(a.Type().String(), "shard.pagedList[") { // its first page may begin with removed elements
		return c.lists(spansOf(a)[a.FieldByName("head").Int():], spansOf(b)[b.FieldByName("head").Int():])
	}
	for i := range a.NumField() {
		name := a.Type().Field(i).Name
		if mayDiffer(a.Type().String(), name) || (name == "position" && samePosition(a, b)) {
			continue
		}
		if d := c.values(a.Field(i), b.Field(i)); d != "" {
			return "." + name + d
		}
	}
	return ""
}

// spansOf returns the elements in all pages of a group.spanList or a shard.pagedList.
func spansOf(list reflect.Value) (spans []reflect.Value) {
	for _, page := range list.FieldByName("pages").Seq2() {
		for _, span := range page.Seq2() {
			spans = append(spans, span)
		}
	}
	return spans
}

func (c comparison) lists(a, b []reflect.Value) string {
	if len(a) != len(b) {
		return fmt.Sprintf(" has %d elements, want %d", len(a), len(b))
	}
	for i := range a {
		if d := c.values(a[i], b[i]); d != "" {
			return fmt.Sprintf("[%d]%s", i, d)
		}
	}
	return ""
}

func (c comparison) maps(a, b reflect.Value) string {
	if a.Len() != b.Len() {
		return fmt.Sprintf(" has %d keys, want %d", a.Len(), b.Len())
	}
	for key, value := range a.Seq2() {
		other := b.MapIndex(key)
		if !other.IsValid() {
			return fmt.Sprintf(" has the further key %v", key)
		}
		if d := c.values(value, other); d != "" {
			return fmt.Sprintf("[%v]%s", key, d)
		}
	}
	return ""
}

func elementsOf(list reflect.Value) []reflect.Value {
	all := make([]reflect.Value, list.Len())
	for i := range all {
		all[i] = list.Index(i)
	}
	return all
}

// isTree reports whether v is one of the trees of github.com/tidwall/btree.
func isTree(v reflect.Value) bool {
	return v.Kind() == reflect.Struct && v.FieldByName("isoid").IsValid() && v.FieldByName("root").IsValid()
}

func isEmptyTree(pointer reflect.Value) bool {
	return !pointer.IsNil() && isTree(pointer.Elem()) && len(itemsOf(pointer.Elem().FieldByName("root"))) == 0
}

// itemsOf returns the items below a tree's node, in order.
func itemsOf(node reflect.Value) (all []reflect.Value) {
	if node.IsNil() {
		return nil
	}
	items, children := elementsOf(node.Elem().FieldByName("items")), node.Elem().FieldByName("children")
	if children.IsNil() {
		return items
	}
	for i, child := range elementsOf(children.Elem()) {
		all = append(all, itemsOf(child)...)
		if i < len(items) {
			all = append(all, items[i])
		}
	}
	return all
}
