// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"fmt"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func (c *Coordinator) formatView(st *store.State) formatView {
	return formatView{st: st, live: c.fleet().live(st), own: c.Formats}
}

// advanceFormat takes the next step of a rise of the format version, if one is due.
func (c *Coordinator) advanceFormat(ctx context.Context) error {
	due := func(st *store.State) (step formatStep, ok bool) {
		if st.Format >= c.Formats.Max { // also spares each heartbeat the copy of all reports
			return step, false
		}
		step.version, step.next = c.formatView(st).decide()
		step.cause = "the brokers already have it"
		return step, step.version != st.Format || step.next != st.NextFormat
	}
	var ok bool
	c.store.Cached(func(st *store.State) { _, ok = due(st) })
	if !ok {
		return nil
	}
	return c.commitFormat(ctx, func(tx *store.Tx) (formatStep, error) {
		step, _ := due(tx.State)
		return step, nil
	})
}

// AdoptLocalFormat raises a single node's catalog to the version that its data directory has recorded. The
// catalog has a lower one if it was replaced with a copy from before a rise.
func (c *Coordinator) AdoptLocalFormat(ctx context.Context, recorded control.Format) {
	err := c.commitFormat(ctx, func(*store.Tx) (formatStep, error) {
		return formatStep{version: recorded, cause: "the data directory already has it"}, nil
	})
	if err != nil { // a node must start on a full disk, so that its operator can free space
		c.log.Warn("cannot raise the format version; keeping it until the next start", "format", recorded, "error", err)
	}
}

// formatStep is one commit of a rise. The zero value changes nothing.
type formatStep struct {
	version, next control.Format // see [store.Tx.RaiseFormat]
	cause         string
}

// commitFormat commits the step that decide returns, and reports it in the events and the log.
func (c *Coordinator) commitFormat(ctx context.Context, decide func(*store.Tx) (formatStep, error)) error {
	var step formatStep
	var closes, rises bool
	err := c.store.Transact(ctx, func(tx *store.Tx) (err error) {
		if step, err = decide(tx); err != nil {
			return err
		}
		required := max(step.version, step.next)
		closes = required > tx.RequiredFormat()
		rises = step.version > tx.Format
		tx.RaiseFormat(step.version, step.next)
		if closes {
			message := fmt.Sprintf("the way back to releases without format version %d is closed: %s", required, step.cause)
			tx.Record(control.Event{Kind: control.EventFormat, Message: message})
		}
		if rises {
			message := fmt.Sprintf("the format version rose from %d to %d", tx.Format, step.version)
			tx.Record(control.Event{Kind: control.EventFormat, Message: message})
		}
		return nil
	})
	if err != nil {
		return err
	}
	if closes {
		c.log.Warn("raising the format version; the way back to releases without it is closed",
			"format", max(step.version, step.next), "cause", step.cause)
	}
	if rises {
		c.log.Info("the format version has risen", "format", step.version)
	}
	return nil
}

// checkFormat refuses the registration of a broker that cannot serve the cluster's version.
func checkFormat(st *store.State, r *brokerapi.Registration) error {
	// A catalog that was just rolled back has a lower version, until the next round.
	if err := r.Formats.Check(max(st.RequiredFormat(), control.FormatMinimum)); err != nil {
		return code.New(code.PermissionDenied, "broker %s cannot register: the cluster %w", r.Node.ID, err)
	}
	return nil
}

// checkRecoveryFormat refuses the catalog of a broker that is running an earlier version. A merge needs no
// registration, and could bring back what the cluster has since replaced.
func checkRecoveryFormat(node string, r *brokerapi.Recovery) error {
	if max(r.Formats.Min, r.Snapshot.Format, r.Snapshot.NextFormat) < control.FormatMinimum {
		return code.New(code.PermissionDenied, "broker %s runs a format version below the cluster's: upgrade it", node)
	}
	return nil
}
