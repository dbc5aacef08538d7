// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"strings"
	"unicode"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// A cluster becomes read-only in these steps:
//
//  1. [Coordinator.SetReadOnly] commits the order. The catalog refuses users' changes from then on.
//  2. Each broker saves the catalog, so that it keeps the order if it restarts without a control plane.
//  3. Each shard that it leads refuses changes, and commits those that it had accepted. A shard that it
//     leads later refuses them from the start.
//  4. Its heartbeats then report the order's version.
//  5. The mode is complete once every registered broker does so. A majority is not enough: replicas
//     elect without the control plane, so a broker that lacks the order could become a leader.

// SetReadOnly takes step 1, and returns the progress.
func (c *Coordinator) SetReadOnly(ctx context.Context, newSite string) (control.ReadOnlyStatus, error) {
	return c.beginReadOnly(ctx, newSite, func(tx *store.Tx) error {
		tx.SetReadOnly(strings.TrimSpace(newSite))
		return nil
	})
}

// HandOver takes step 1 for a planned switch. Of two standbys, only the first succeeds.
func (c *Coordinator) HandOver(ctx context.Context, r control.HandoverRequest) (control.ReadOnlyStatus, error) {
	// These end up in operators' terminals.
	if strings.ContainsFunc(r.Standby+r.Directory, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return control.ReadOnlyStatus{}, code.New(code.BadRequest, "the standby %q in %q has an unprintable character", r.Standby, r.Directory)
	}
	r.NewSite = strings.TrimSpace(r.NewSite)
	return c.beginReadOnly(ctx, r.NewSite, func(tx *store.Tx) error { return tx.HandOver(r) })
}

func (c *Coordinator) beginReadOnly(ctx context.Context, newSite string, order func(*store.Tx) error) (control.ReadOnlyStatus, error) {
	if err := (control.ReadOnlyRequest{NewSite: newSite}).Validate(); err != nil {
		return control.ReadOnlyStatus{}, err
	}
	if err := c.store.Transact(ctx, order); err != nil {
		return control.ReadOnlyStatus{}, err
	}
	return c.cachedReadOnly(), nil
}

// LiftReadOnly ends the mode. It waits, for a bounded time, until the brokers accept writes.
func (c *Coordinator) LiftReadOnly(ctx context.Context) error {
	var ended control.Handover
	err := c.store.Transact(ctx, func(tx *store.Tx) error {
		ended = tx.ReadOnly().Handover
		tx.LiftReadOnly()
		return nil
	})
	if err != nil {
		return err
	}
	if ended.ID != "" {
		c.log.Warn("this site accepts writes again, although it was handed over to a standby",
			"standby", ended.Standby, "directory", ended.Directory, "at", ended.At)
	}
	c.awaitHeadApplied(ctx)
	return nil
}

// ReadOnly returns the mode's progress. It fails without the database, because another instance may
// have lifted the mode.
func (c *Coordinator) ReadOnly(ctx context.Context) (control.ReadOnlyStatus, error) {
	if err := c.store.Refresh(ctx); err != nil {
		return control.ReadOnlyStatus{}, err
	}
	return c.cachedReadOnly(), nil
}

// CheckWritable returns the mode's refusal if this instance knows that the mode is on. It does not wait for
// the database.
func (c *Coordinator) CheckWritable() error {
	if status := c.cachedReadOnly(); status.Enabled {
		return status.Refusal()
	}
	return nil
}

func (c *Coordinator) cachedReadOnly() (status control.ReadOnlyStatus) {
	c.store.Cached(func(st *store.State) { status.Enabled = st.ReadOnly().Version != 0 })
	if !status.Enabled { // spares a single node the listing of its disk
		return status
	}
	all := c.fleet()
	c.store.Cached(func(st *store.State) { status = readOnlyStatus(st.ReadOnly(), st.NodeList(), all.live(st)) })
	return status
}

// readOnlyStatus takes step 5.
func readOnlyStatus(order control.ReadOnly, nodes []brokerapi.Node, live fleet) control.ReadOnlyStatus {
	if order.Version == 0 {
		return control.ReadOnlyStatus{}
	}
	var pending []string
	for _, n := range nodes {
		switch r, up := live[n.ID]; {
		case !up:
			pending = append(pending, n.ID+" sends no heartbeats: start or reconnect it, or stop and remove it")
		case r.Saved < order.Version:
			pending = append(pending, n.ID+" has not saved the mode to its disk")
		case r.ReadOnly != order.Version:
			pending = append(pending, n.ID+" has shards that have not committed their last writes")
		}
	}
	return control.ReadOnlyStatus{Enabled: true, ReadOnly: order, Complete: len(pending) == 0, Pending: pending}
}

func readOnlyWarning(status control.ReadOnlyStatus) control.StatusWarning {
	reason := status.Refusal().Message
	if status.Handover.ID != "" {
		reason += "; it was " + status.Handover.Describe()
	}
	if !status.Complete {
		reason += "; it may still accept writes, because " + strings.Join(status.Pending, "; ")
	}
	return control.StatusWarning{Name: control.WarningReadOnly, Reason: reason}
}
