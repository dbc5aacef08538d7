// SPDX-License-Identifier: Apache-2.0

package state

import (
	"testing"

	"margay.dev/schemas"
)

// Release 0.11 gave all texts of one hash the newest version's id, and producers have used that since.
func TestStoredTextWithoutTheImportedMarkKeepsItsID(t *testing.T) {
	r := newRig(t)
	hash := r.proposal("s", "form").Hash
	for i, text := range []string{"a", "b", "c", "d"} {
		id := int32(i + 1)
		schema := &Schema{ID: id, Hash: hash, Format: schemas.Avro, Text: text, Imported: text >= "c"}
		r.want(r.store([]Entry{{Schema: schema}, {Version: &Version{Subject: "s", Number: i + 1, ID: id}}}, nil), 0)
	}
	for text, want := range map[string]struct{ known, elsewhere int32 }{"a": {2, 1}, "b": {2, 1}, "c": {3, 3}, "d": {4, 4}, "e": {4, 1}} {
		p := &Proposal{Subject: "s", ID: NoID, Hash: hash, Format: schemas.Avro, Text: text}
		found, err := r.Find("s", &p.Schema, Live)
		r.want(err, 0)
		if registered := r.Registered(p); found.ID != want.known || registered != found {
			t.Errorf("%s is found as %+v and registered as %+v, want id %d", text, found, registered, want.known)
		}
		p.Subject = "new " + text
		if v, err := r.try(p); err != nil || v.ID != want.elsewhere {
			t.Errorf("%s is %+v, %v in a new subject, want id %d", text, v, err, want.elsewhere)
		}
	}
}
