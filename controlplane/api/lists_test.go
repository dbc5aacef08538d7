// SPDX-License-Identifier: Apache-2.0

package api

import (
	"encoding/json"
	"testing"
)

func TestEmptyListsReplacesNullInACopy(t *testing.T) {
	type leaf struct{ List []int }
	type document struct {
		leaf
		Pointer *leaf
		Slice   []leaf
		Map     map[string]leaf
		Raw     json.RawMessage
		Empty   []int `json:",omitempty"`
		Zero    []int `json:",omitzero"`
	}
	shared := &document{Pointer: &leaf{}, Slice: []leaf{{}}, Map: map[string]leaf{"k": {}}}
	filled, err := emptyLists(nil, "200", shared)
	if err != nil {
		t.Fatal(err)
	}
	for want, body := range map[string]any{
		`{"List":[],"Pointer":{"List":[]},"Slice":[{"List":[]}],"Map":{"k":{"List":[]}},"Raw":null}`:         filled,
		`{"List":null,"Pointer":{"List":null},"Slice":[{"List":null}],"Map":{"k":{"List":null}},"Raw":null}`: shared,
	} {
		if got, err := json.Marshal(body); err != nil || string(got) != want {
			t.Errorf("got %s and %v, want %s", got, err, want)
		}
	}
}
