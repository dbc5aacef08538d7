// SPDX-License-Identifier: Apache-2.0

package store

import (
	"strings"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// maxRecords bounds the tenants, and the namespaces, roles and providers of each.
const maxRecords = 10_000

// Record is a row of a [Table]. Its spec is shared and must not be modified.
type Record[Spec any] struct {
	Spec Spec `json:"spec"`
	control.Revision
	// Source is the id that tokens carry if their grants came from this record.
	Source string `json:"source,omitempty"`
}

// Table holds the records of one kind by tenant and name. Cluster-wide records have no tenant. It is an
// interface so that the packages that use a [State] do not compile the methods of each table again.
type Table[Spec any] interface {
	// Of returns a tenant's records by name. The caller must not modify the map.
	Of(tenant string) map[string]Record[Spec]
	// Has reports whether a record exists.
	Has(tenant, name string) bool
	// Admit returns an error if a tenant cannot have n more records.
	Admit(tenant string, n int) error
	// Put adds or replaces a record and returns it with its new revision.
	Put(tx *Tx, tenant, name string, r Record[Spec]) Record[Spec]
	// Remove deletes a record if it exists.
	Remove(tx *Tx, tenant, name string)

	// all returns the table's own map of the records, by tenant and name.
	all() map[string]map[string]Record[Spec]
	// addRevoked adds the sources of the revoked records to a set.
	addRevoked(st *State, sources map[string]bool)
}

type table[Spec any] struct {
	kind    string
	records map[string]map[string]Record[Spec]
}

// anyTable is a [Table] of any type.
type anyTable interface {
	decode(Row) (apply func(), err error)
	drop(key string)
	addTo(*digest)
}

func newTable[Spec any](st *State, kind string) Table[Spec] {
	t := &table[Spec]{kind: kind, records: map[string]map[string]Record[Spec]{}}
	st.tables[kind] = t
	return t
}

func (t *table[Spec]) Of(tenant string) map[string]Record[Spec] { return t.records[tenant] }

func (t *table[Spec]) all() map[string]map[string]Record[Spec] { return t.records }

func (t *table[Spec]) Has(tenant, name string) bool {
	_, ok := t.records[tenant][name]
	return ok
}

func (t *table[Spec]) Admit(tenant string, n int) error {
	if len(t.records[tenant])+n > maxRecords {
		return code.New(code.TooMany, "there can be at most %d %ss", maxRecords, t.kind).WithClass(code.ClassFatal)
	}
	return nil
}

func (t *table[Spec]) addRevoked(st *State, sources map[string]bool) {
	for _, records := range t.records {
		for _, r := range records {
			if st.Revoked(r.Source) {
				sources[r.Source] = true
			}
		}
	}
}

func (t *table[Spec]) Put(tx *Tx, tenant, name string, r Record[Spec]) Record[Spec] {
	if r.Version = tx.next.Version; r.CreatedAt.IsZero() {
		r.CreatedAt = tx.now
	}
	tx.writes[rowID{t.kind, tenant + "/" + name}] = r
	return r
}

func (t *table[Spec]) Remove(tx *Tx, tenant, name string) {
	if t.Has(tenant, name) {
		tx.removeRow(t.kind, tenant+"/"+name)
	}
}

func (tx *Tx) removeRow(kind, key string) {
	tx.writes[rowID{kind, key}] = nil
	tx.commit.Removed = append(tx.commit.Removed, [2]string{kind, key})
}

func (t *table[Spec]) decode(row Row) (func(), error) {
	tenant, name, _ := strings.Cut(row.Key, "/")
	return decoded(row, func(r Record[Spec]) { setNested(t.records, tenant, name, r) })
}

func (t *table[Spec]) drop(key string) {
	tenant, name, _ := strings.Cut(key, "/")
	deleteNested(t.records, tenant, name)
}

func setNested[V any](m map[string]map[string]V, outer, inner string, v V) {
	if m[outer] == nil {
		m[outer] = map[string]V{}
	}
	m[outer][inner] = v
}

func deleteNested[V any](m map[string]map[string]V, outer, inner string) {
	if delete(m[outer], inner); len(m[outer]) == 0 {
		delete(m, outer)
	}
}
