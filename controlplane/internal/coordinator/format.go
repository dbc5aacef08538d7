// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"fmt"
	"strings"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/control/brokerapi"
)

func (c *Coordinator) formatView(st *store.State) formatView {
	return formatView{st: st, live: c.fleet().live(st), own: c.Formats}
}

// advanceFormat takes the next step towards the newest common format version, if one is due.
func (c *Coordinator) advanceFormat(ctx context.Context) error {
	due := func(st *store.State) (version, next control.Format, ok bool) {
		if st.Format >= c.Formats.Max { // also spares each heartbeat the copy of all reports
			return 0, 0, false
		}
		v := c.formatView(st)
		version, next = v.decide()
		return version, next, !v.isNew() && (version != st.Format || next != st.NextFormat)
	}
	var ok bool
	c.store.Cached(func(st *store.State) { _, _, ok = due(st) })
	if !ok {
		return nil
	}
	var raised control.Format
	err := c.store.Transact(ctx, func(tx *store.Tx) error {
		raised = 0
		version, next, ok := due(tx.State)
		if !ok {
			return nil
		}
		tx.RaiseFormat(version, next)
		if version > tx.Format {
			raised = version
			tx.Record(control.Event{Kind: control.EventFormat, Message: fmt.Sprintf("the format version rose from %d to %d", tx.Format, version)})
		}
		return nil
	})
	if err == nil && raised != 0 {
		c.log.Info("the format version has risen", "format", raised)
	}
	return err
}

// formatForLog returns the version in which a transaction creates shards. With the first log, it sets
// the version of a new cluster.
func (c *Coordinator) formatForLog(tx *store.Tx) control.Format {
	v := c.formatView(tx.State)
	if !v.isNew() {
		return tx.Format
	}
	version, _ := v.decide()
	tx.RaiseFormat(version, 0)
	return version
}

// requireFormat refuses an action that needs a higher version, and names the processes that prevent it.
func (c *Coordinator) requireFormat(st *store.State, needed control.Format, action string) error {
	if st.Format >= needed {
		return nil
	}
	var causes []string
	if c.local != nil {
		causes = []string{"this node " + limitOf("", c.Formats).Reason}
	} else {
		for _, l := range c.formatView(st).limits() {
			if l.max < needed {
				causes = append(causes, l.Name+" "+l.Reason)
			}
		}
	}
	if len(causes) == 0 {
		return code.New(code.Unavailable, "%s needs format version %d, which the cluster is about to reach", action, needed)
	}
	return code.New(code.Unsupported, "%s needs format version %d, and the version is %d: %s", action, needed, st.Format, strings.Join(causes, "; "))
}

// checkFormat refuses the registration of a broker that cannot serve the cluster's version.
func checkFormat(st *store.State, r *brokerapi.Registration) error {
	if err := brokerRange(r.Formats, r.Node.Incarnation, r.Elects).Check(st.RequiredFormat()); err != nil {
		return code.New(code.PermissionDenied, "broker %s cannot register: the cluster %w", r.Node.ID, err)
	}
	return nil
}

// Unswitched counts the shards whose leaders the control plane still elects.
func (c *Coordinator) Unswitched() (n int) {
	c.store.Cached(func(st *store.State) {
		for _, s := range st.Shards {
			if !s.Elects() {
				n++
			}
		}
	})
	return n
}
