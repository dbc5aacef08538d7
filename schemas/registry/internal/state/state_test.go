// SPDX-License-Identifier: Apache-2.0

package state

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"margay.dev/schemas"
)

// rig applies decisions. Its schemas are any text, and are all compatible.
type rig struct {
	*State
	t *testing.T
}

func newRig(t *testing.T) *rig { return &rig{&State{}, t} }

func (r *rig) store(entries []Entry, err error) error {
	for len(entries) > 0 {
		_, r.State, entries = r.Stage(entries)
	}
	return err
}

func (r *rig) proposal(subject, text string, references ...schemas.Reference) *Proposal {
	r.t.Helper()
	hash, err := r.HashOf(sha256.Sum256([]byte(text)), references)
	r.want(err, 0)
	return &Proposal{Subject: subject, ID: NoID, Hash: hash, Format: schemas.Avro, Text: text, References: references}
}

func (r *rig) try(p *Proposal) (*Version, error) {
	v, entries, err := r.Register(p, func(schemas.Level, []*Version) error { return nil })
	return v, r.store(entries, err)
}

func (r *rig) add(subject, text string, references ...schemas.Reference) *Version {
	r.t.Helper()
	v, err := r.try(r.proposal(subject, text, references...))
	r.want(err, 0)
	return v
}

func (r *rig) importAs(subject, text string, id int32, number int, guid string) error {
	r.want(r.store(r.SetMode(subject, Import, true)), 0)
	p := r.proposal(subject, text)
	p.ID, p.Number, p.GUID = id, number, guid
	_, err := r.try(p)
	return err
}

func (r *rig) deleteSubject(subject string, permanent bool) error {
	_, entries, err := r.DeleteSubject(subject, permanent)
	return r.store(entries, err)
}

func (r *rig) purge(subject string) {
	r.t.Helper()
	r.want(r.deleteSubject(subject, false), 0)
	r.want(r.deleteSubject(subject, true), 0)
}

// want checks an error's code, which is 0 for none.
func (r *rig) want(err error, code int) {
	r.t.Helper()
	if refusal, ok := errors.AsType[*Error](err); (ok && refusal.Code == code) || (err == nil && code == 0) {
		return
	}
	r.t.Fatalf("got the error %v, want code %d", err, code)
}

// The values were computed from docs/formats/schemas.md. If they change, a lost schema no longer gets its id back.
func TestIDsAreDerivedAsDocumented(t *testing.T) {
	r := newRig(t)
	plain := r.add("a", "one")
	referrer := r.add("b", "two", schemas.Reference{Name: "n", Subject: "a", Version: 1})
	s, err := r.Schema(plain.ID)
	r.want(err, 0)
	if got, want := fmt.Sprint(plain.ID, referrer.ID, s.Hash.candidate(1), " ", s.GUID), "701010121 695112678 211367044 fe8d7a87-3dc4-8961-a6af-334c996b2cb3"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestTakenIDIsSkippedEvenIfItIsRetired(t *testing.T) {
	r := newRig(t)
	hash := r.proposal("b", "wanted").Hash
	r.want(r.importAs("a", "squatter", hash.candidate(0), 1, ""), 0)
	r.purge("a")
	if v := r.add("b", "wanted"); v.ID != hash.candidate(1) {
		t.Errorf("got id %d, want the second candidate %d", v.ID, hash.candidate(1))
	}
	if v := r.add("c", "squatter"); v.ID != hash.candidate(0) {
		t.Errorf("the deleted schema returned with id %d, not %d", v.ID, hash.candidate(0))
	}
}

func TestImportChangesNoMeaning(t *testing.T) {
	const guid, other = "00000000-0000-0000-0000-000000000001", "00000000-0000-0000-0000-000000000002"
	r := newRig(t)
	r.want(r.importAs("a", "one", 7, 3, guid), 0)
	r.want(r.importAs("a", "one", 7, 3, guid), 0)
	r.want(r.importAs("b", "two", 7, 1, ""), NotPermitted)
	r.want(r.importAs("a", "two", 8, 3, ""), NotPermitted)
	r.want(r.importAs("b", "two", 8, 1, guid), NotPermitted)
	r.want(r.importAs("b", "one", 7, 1, other), NotPermitted)
	r.want(r.importAs("b", "two", NoID, 1, ""), NotPermitted)
	r.want(r.importAs("a", "one", 9, 4, other), 0) // the source compared text
	r.purge("a")
	r.want(r.importAs("b", "two", 7, 1, ""), NotPermitted)
	v := r.add("c", "one")
	if s, err := r.Schema(v.ID); err != nil || s.ID != 7 || s.GUID != guid {
		t.Errorf("the imported schema returned as %+v, %v", s, err)
	}
}

func TestReferenceToAReusedVersionGetsAnotherID(t *testing.T) {
	r, reference := newRig(t), schemas.Reference{Name: "n", Subject: "part", Version: 1}
	r.add("part", "old")
	before := r.add("whole", "same text", reference)
	r.want(r.deleteSubject("part", false), ReferenceExists)
	r.want(r.deleteSubject("whole", false), 0)
	r.want(r.deleteSubject("part", false), 0)
	r.want(r.deleteSubject("part", true), ReferenceExists) // records of the soft-deleted referrer are still read
	_, err := r.try(r.proposal("other", "text", reference))
	r.want(err, InvalidSchema)
	r.want(r.deleteSubject("whole", true), 0)
	r.want(r.deleteSubject("part", true), 0)
	r.add("part", "new")
	if after := r.add("whole", "same text", reference); after.ID == before.ID {
		t.Errorf("id %d has changed its meaning", after.ID)
	}
}

func TestSchemaStaysWhileAnotherSubjectHasIt(t *testing.T) {
	r := newRig(t)
	id := r.add("a", "shared").ID
	r.add("b", "shared")
	r.purge("a")
	_, err := r.Schema(id)
	r.want(err, 0)
	r.purge("b")
	_, err = r.Schema(id)
	r.want(err, SchemaNotFound)
}

func TestFullNamespaceIsRelievedByAPermanentDelete(t *testing.T) {
	r, padding := newRig(t), strings.Repeat("x", schemas.MaxText-2)
	var err error
	for i := 0; err == nil; i++ {
		_, err = r.try(r.proposal(fmt.Sprint(i), fmt.Sprint(i)+padding))
	}
	r.want(err, NotPermitted)
	if got := len(r.Subjects("", Live)); got != 63 {
		t.Errorf("the namespace took %d schemas of 1 MiB", got)
	}
	r.add("0", "0"+padding) // a repetition
	r.want(r.deleteSubject("0", false), 0)
	_, err = r.try(r.proposal("new", padding))
	r.want(err, NotPermitted)
	r.want(r.deleteSubject("0", true), 0)
	r.add("new", padding)
}

func TestEachPartOfALargeDeleteLeavesAValidState(t *testing.T) {
	r := newRig(t)
	r.add("s", "1")
	for n := 2; n <= changeEntries; n++ {
		r.add("s", fmt.Sprint(n), schemas.Reference{Name: "previous", Subject: "s", Version: n - 1})
	}
	r.add("keeper", "1")
	_, entries, err := r.DeleteSubject("s", false)
	r.want(r.store(entries, err), 0)
	_, entries, err = r.DeleteSubject("s", true)
	r.want(err, 0)
	// The extra entry moves the limit of a change between a version and its schema.
	entries = slices.Insert(entries, 0, Entry{Settings: &Settings{Level: schemas.None}})
	for len(entries) > 0 {
		_, r.State, entries = r.Stage(entries)
		for e := range r.index.ascend(byID) {
			if used := first(r.Uses(e.Schema.ID, WithDeleted)) != nil; used == e.Schema.retired() {
				t.Fatalf("schema %+v is used: %v", e.Schema, used)
			}
			_, err := r.Pin(e.Schema.References)
			r.want(err, 0)
		}
	}
	if r.Head().Versions != 1 {
		t.Errorf("the head is %+v", r.Head())
	}
}
