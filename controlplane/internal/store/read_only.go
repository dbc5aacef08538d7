// SPDX-License-Identifier: Apache-2.0

package store

import (
	"margay.dev/wire/control"
)

// kindReadOnly has one row while the cluster is read-only. It needs [control.FormatStandby].
const (
	kindReadOnly = "read_only"
	readOnlyName = "cluster"
)

// ReadOnly returns the order to refuse changes, or the zero value.
func (st *State) ReadOnly() control.ReadOnly { return st.readOnly.Of("")[readOnlyName].Spec }

// SetReadOnly begins the read-only mode. If that has begun, it only replaces the new site, unless
// newSite is empty.
func (tx *Tx) SetReadOnly(newSite string) {
	order := tx.ReadOnly()
	switch {
	case order.Version == 0:
		order = control.ReadOnly{Version: tx.next.Version, Since: tx.now}
	case newSite == "", newSite == order.NewSite:
		return
	}
	order.NewSite = newSite
	tx.readOnly.Put(tx, "", readOnlyName, Record[control.ReadOnly]{Spec: order})
}

// LiftReadOnly ends the read-only mode.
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
