// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// kindReadOnly has one row while the cluster is read-only.
const (
	kindReadOnly = "read_only"
	readOnlyName = "cluster"
)

// ReadOnly returns the order to refuse changes, or the zero value.
func (st *State) ReadOnly() control.ReadOnly { return st.readOnly.Of("")[readOnlyName].Spec }

// SetReadOnly begins the read-only mode. If that has begun, it only replaces the new site, unless
// newSite is empty.
func (tx *Tx) SetReadOnly(newSite string) { tx.putReadOnly(newSite, tx.ReadOnly().Handover) }

// HandOver is like [Tx.SetReadOnly], and records the standby that takes over. It refuses a second standby.
func (tx *Tx) HandOver(r control.HandoverRequest) error {
	order := tx.ReadOnly()
	held := order.Handover
	next := control.Handover{ID: r.ID, Standby: r.Standby, Directory: r.Directory, At: held.At}
	switch {
	case r.Version != 0 && r.Version != order.Version:
		return code.New(code.Conflict, "the read-only mode of version %d has been lifted", r.Version)
	case held.ID == "":
		next.At = tx.now
	case held.ID != r.ID && held.ID != r.Replaces:
		return code.New(code.AlreadyExists, "this site was %s", held.Describe())
	}
	tx.putReadOnly(r.NewSite, next)
	return nil
}

// RecoverReadOnly adopts the order that a broker has saved, after the catalog has lost it. A handover that
// the catalog has stays.
func (tx *Tx) RecoverReadOnly(saved control.ReadOnly) {
	tx.putReadOnly(saved.NewSite, cmp.Or(tx.ReadOnly().Handover, saved.Handover))
}

// putReadOnly keeps the handover in the order's row. Whichever release lifts the mode then ends both.
func (tx *Tx) putReadOnly(newSite string, handover control.Handover) {
	stored := tx.ReadOnly()
	order := stored
	if order.Version == 0 {
		order = control.ReadOnly{Version: tx.next.Version, Since: tx.now}
	}
	order.NewSite = cmp.Or(newSite, order.NewSite)
	order.Handover = handover
	if order != stored {
		tx.readOnly.Put(tx, "", readOnlyName, Record[control.ReadOnly]{Spec: order})
	}
}

// LiftReadOnly ends the read-only mode and any handover.
func (tx *Tx) LiftReadOnly() { tx.readOnly.Remove(tx, "", readOnlyName) }

// CheckWritable returns the refusal of a change if the cluster is read-only.
func (st *State) CheckWritable() error {
	if refusal := st.ReadOnly().Refusal(); refusal != nil {
		return refusal
	}
	return nil
}

// checkReadOnly refuses a user's commit that a promoted standby could lack. Commits without an [Intent]
// are upkeep, which a read-only cluster still needs.
func (tx *Tx) checkReadOnly() error {
	refusal := tx.CheckWritable()
	if refusal == nil {
		return nil
	}
	for id, value := range tx.writes {
		if tx.changesContents(id, value) {
			return refusal
		}
	}
	return nil
}

func (tx *Tx) changesContents(id rowID, value any) bool {
	switch id.kind {
	case kindAudit, kindEvent:
		return false
	case kindRevocation: // a leaked key can still read, and removing a broker revokes its keys
		return false
	case KindAPIKey:
		return value != nil
	case KindLog: // removing a broker changes the holders of deleted logs, or drops those logs
		row, written := value.(logRow)
		return written && !tx.Logs[row.ID].Deleted
	}
	return followed(id.kind)
}
