// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"reflect"

	"margay.dev/broker/group"
)

// claimID returns the delivery number of a message that is in flight. It reads private fields,
// because two claims can agree in everything that a View shows.
func claimID(v *group.View, offset uint64) uint64 {
	g := field(reflect.ValueOf(v), "s", "groups", "byName").MapIndex(reflect.ValueOf(groupName))
	claim := claimsByOffset(field(g, "work", "claims", "byOffset")).MapIndex(reflect.ValueOf(offset))
	return field(claim, "deliveryID").Uint()
}

// claimIndexType returns the private type in which a group keeps its claims.
func claimIndexType() reflect.Type {
	t := reflect.TypeFor[group.Group]()
	for _, name := range []string{"work", "claims", "byOffset"} {
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		f, _ := t.FieldByName(name)
		t = f.Type
	}
	return t
}

// claimsByOffset converts a claim index to a map. Indexes with the same claims can differ in their layout,
// which must not make two states of one.
func claimsByOffset(index reflect.Value) reflect.Value {
	claims := field(index, "claims")
	claimType := claims.Type().Elem()
	out := reflect.MakeMap(reflect.MapOf(reflect.TypeFor[uint64](), claimType))
	for number, page := range field(index, "pages").Seq2() {
		positions := field(page, "positions")
		for i := range positions.Len() {
			position := int(positions.Index(i).Uint())
			if position == 0 {
				continue
			}
			offset := number.Uint()*uint64(positions.Len()) + uint64(i)
			// A private field can be copied only through its address.
			claim := reflect.NewAt(claimType, claims.Index(position-1).Addr().UnsafePointer())
			out.SetMapIndex(reflect.ValueOf(offset), claim.Elem())
		}
	}
	return out
}

// field follows a path of field names through structs and pointers to them.
func field(v reflect.Value, names ...string) reflect.Value {
	for _, name := range names {
		v = reflect.Indirect(v).FieldByName(name)
	}
	return v
}
