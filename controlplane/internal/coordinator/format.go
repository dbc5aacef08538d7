// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/control/brokerapi"
)

func (c *Coordinator) formatView(st *store.State) formatView {
	return formatView{st: st, live: c.fleet().live(st), own: c.Formats}
}

// advanceFormat takes the next step of a rise of the format version, if one is due.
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
	return c.commitFormat(ctx, func(st *store.State) (formatStep, error) {
		version, next, ok := due(st)
		if !ok {
			return formatStep{}, nil
		}
		return automaticStep(version, next), nil
	})
}

// AdvanceLocalFormat gives a single node the version that it reaches without a demand. Its data directory
// has the version recorded. The broker records a higher one before it opens a shard.
func (c *Coordinator) AdvanceLocalFormat(ctx context.Context, recorded control.Format) {
	version := min(c.Formats.Max, max(control.FormatAutomatic, recorded))
	err := c.commitFormat(ctx, func(st *store.State) (formatStep, error) {
		step := automaticStep(version, 0)
		step.quiet = formatView{st: st}.isNew()
		return step, nil
	})
	if err != nil { // a node must start on a full disk, so that its operator can free space
		c.log.Warn("cannot raise the format version; keeping it until the next start", "format", version, "error", err)
	}
}

// formatStep is one commit of a rise. The zero value changes nothing.
type formatStep struct {
	version, next control.Format // see [store.Tx.RaiseFormat]
	cause         string
	level         slog.Level // level of the line that reports the cause
	quiet         bool       // a new node gets its first version, so there is nothing to report
}

func automaticStep(version, next control.Format) formatStep {
	step := formatStep{version: version, next: next, cause: "every process supports it", level: slog.LevelInfo}
	if max(version, next) > control.FormatAutomatic {
		step.cause = "a data directory already has it"
	}
	return step
}

// commitFormat commits the step that decide returns, and reports it in the events and the log.
func (c *Coordinator) commitFormat(ctx context.Context, decide func(*store.State) (formatStep, error)) error {
	var step formatStep
	var closes, rises bool
	err := c.store.Transact(ctx, func(tx *store.Tx) (err error) {
		if step, err = decide(tx.State); err != nil {
			return err
		}
		required := max(step.version, step.next)
		closes = !step.quiet && required > tx.RequiredFormat()
		rises = !step.quiet && step.version > tx.Format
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
		c.log.Log(ctx, step.level, "raising the format version; the way back to releases without it is closed",
			"format", max(step.version, step.next), "cause", step.cause)
	}
	if rises {
		c.log.Info("the format version has risen", "format", step.version)
	}
	return nil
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
// It raises nothing, so a version above [control.FormatAutomatic] takes [Coordinator.NeedFormat].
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
