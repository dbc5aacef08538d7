// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"context"
	"slices"
	"sort"
	"strconv"
	"sync/atomic"
	"time"

	"margay.dev/internal/audit"
	"margay.dev/wire/control"
)

const (
	kindAudit = "audit"
	// maxAuditTrim bounds the entries of each class that one commit deletes.
	maxAuditTrim = 10_000

	// LoginAction is the action of an audited token exchange.
	LoginAction = "create-token"
)

// auditLog holds the entries of each [AuditClass], oldest first.
type auditLog [3][]control.AuditEntry

// The classes of audit entries.
const (
	classChange = iota
	classRefusal
	classBroker
)

// AuditClass returns 0 for a change, 1 for a refusal or a login, and 2 for a broker's entry. The classes
// are bounded separately, so that callers who may not change the catalog cannot displace its changes.
func AuditClass(e *control.AuditEntry) int {
	switch {
	case e.Node != "":
		return classBroker
	case e.Result == control.AuditOK && e.Action != LoginAction:
		return classChange
	}
	return classRefusal
}

// auditTrimmed returns the field that holds the last deleted id of a class.
func (c *commitRow) auditTrimmed(class int) *uint64 {
	if class == classBroker {
		return &c.BrokerAuditTrimmed
	}
	return &c.AuditTrimmed[class]
}

func (l *auditLog) add(e control.AuditEntry) { l[AuditClass(&e)] = append(l[AuditClass(&e)], e) }

func (l *auditLog) trim(c *commitRow) {
	for class := range l {
		l[class] = entriesAfter(l[class], *c.auditTrimmed(class))
	}
}

func (l *auditLog) lastID() (id uint64) {
	for _, entries := range l {
		if n := len(entries); n > 0 {
			id = max(id, entries[n-1].ID)
		}
	}
	return id
}

func entriesAfter(entries []control.AuditEntry, id uint64) []control.AuditEntry {
	return entries[sort.Search(len(entries), func(i int) bool { return entries[i].ID > id }):]
}

// Intent is the audit entry of a request in progress. The request's first commit includes the entry,
// so the catalog never holds a change without it.
type Intent struct {
	Entry control.AuditEntry
	// Recorded is set once the entry is stored, or if the request needs none.
	Recorded atomic.Bool
}

type intentKey struct{}

// WithIntent returns a context whose first commit includes the intent's entry.
func WithIntent(ctx context.Context, in *Intent) context.Context {
	return context.WithValue(ctx, intentKey{}, in)
}

// IntentOf returns the intent of ctx, or nil.
func IntentOf(ctx context.Context) *Intent {
	in, _ := ctx.Value(intentKey{}).(*Intent)
	return in
}

// Audit appends an entry to the audit log. It sets the ID, and the time if that is zero.
func (tx *Tx) Audit(e control.AuditEntry) {
	tx.audited++
	e.ID, e.Time = tx.audit.lastID()+tx.audited, cmp.Or(e.Time, tx.now)
	tx.writes[rowID{kindAudit, NumberKey(e.ID)}] = e
}

// AuditRestore appends the entry that marks a restore. restored has the rows that the same transaction
// writes, if any. The entry's ID is the time in microseconds: IDs rise more slowly than that, so it is above
// those that the lost history has used, and a reader that polls for greater IDs misses nothing.
func (tx *Tx) AuditRestore(restored []control.CatalogRow) {
	last := tx.audit.lastID() + tx.audited
	for _, r := range restored {
		if id, err := strconv.ParseUint(r.Key, 10, 64); r.Kind == kindAudit && err == nil {
			last = max(last, id)
		}
	}
	tx.audited = max(last, uint64(max(tx.now.UnixMicro(), 0))) - tx.audit.lastID()
	tx.Audit(control.AuditEntry{
		Action: audit.RestoreCatalog, Resource: "/v1/catalog", Result: control.AuditOK,
		Detail: "previous_id=" + strconv.FormatUint(last, 10),
	})
}

// AuditFromBroker appends those of a broker's entries that the log lacks. A broker sends an entry again
// if it has missed the response, or has crashed.
func (tx *Tx) AuditFromBroker(node string, entries []control.AuditEntry) {
	missing := make(map[string]bool, len(entries))
	for _, e := range entries {
		missing[e.Key] = true
	}
	for i := range tx.audit[classBroker] {
		delete(missing, tx.audit[classBroker][i].Key)
	}
	for _, e := range entries {
		if !missing[e.Key] {
			continue
		}
		delete(missing, e.Key)
		e.Node = node
		if e.Time.After(tx.now) { // an entry from the future would keep all later ones from expiring
			e.Time = tx.now
		}
		tx.Audit(e)
	}
}

// AuditEntries returns, oldest first, up to limit entries that match and have an ID above after.
func (st *State) AuditEntries(after uint64, limit int, match func(*control.AuditEntry) bool) []control.AuditEntry {
	found := []control.AuditEntry{}
	for _, entries := range st.audit {
		entries, end := entriesAfter(entries, after), len(found)+limit
		for i := 0; i < len(entries) && len(found) < end; i++ {
			if match(&entries[i]) {
				found = append(found, entries[i])
			}
		}
	}
	slices.SortFunc(found, func(a, b control.AuditEntry) int { return cmp.Compare(a.ID, b.ID) })
	return found[:min(len(found), limit)]
}

// AuditRetention returns the bounds of the audit log.
func (st *State) AuditRetention() control.AuditRetention {
	initial := control.AuditRetention{MaxAge: control.Duration(90 * 24 * time.Hour), MaxEntries: 20_000}
	return cmp.Or(st.retention.Of("")[""].Spec, initial)
}

// SetAuditRetention changes the bounds of the audit log.
func (tx *Tx) SetAuditRetention(r control.AuditRetention) {
	tx.retention.Put(tx, "", "", Record[control.AuditRetention]{Spec: r})
}

// TrimAudit deletes entries beyond the retention. It keeps the latest, so that IDs never repeat.
func (tx *Tx) TrimAudit(now time.Time) {
	r, last := tx.AuditRetention(), tx.audit.lastID()
	for class, entries := range tx.audit {
		for i, e := range entries[:min(len(entries), maxAuditTrim)] {
			if e.ID == last || (len(entries)-i <= r.MaxEntries && now.Sub(e.Time) <= time.Duration(r.MaxAge)) {
				break
			}
			tx.writes[rowID{kindAudit, NumberKey(e.ID)}] = nil
			*tx.commit.auditTrimmed(class) = e.ID
		}
	}
}

// NewestAuditEntries returns, newest first, up to limit entries that match and have an ID below before.
func (st *State) NewestAuditEntries(before uint64, limit int, match func(*control.AuditEntry) bool) []control.AuditEntry {
	found := []control.AuditEntry{}
	for _, entries := range st.audit {
		older := sort.Search(len(entries), func(i int) bool { return entries[i].ID >= before })
		end := len(found) + limit
		for i := older - 1; i >= 0 && len(found) < end; i-- {
			if match(&entries[i]) {
				found = append(found, entries[i])
			}
		}
	}
	slices.SortFunc(found, func(a, b control.AuditEntry) int { return cmp.Compare(b.ID, a.ID) })
	return found[:min(len(found), limit)]
}
