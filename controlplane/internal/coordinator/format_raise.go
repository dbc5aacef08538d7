// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"errors"
	"slices"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// formatWait bounds an operator's wait for the brokers. A rise takes about one heartbeat. The limit is
// below [control.DefaultTimeout], so that the operator learns which process is at fault.
const formatWait = 3 * time.Second

// RaiseFormat permanently raises the format version, and waits until every broker uses it. If the cluster
// already has that version or a higher one, it changes nothing, and returns the cluster's.
//
// If a process, a client or a standby lacks the version, a process has max_format set, or a standby is silent,
// the error is [code.Unsupported] and nothing changes. If a process stays down, or does not record the version
// in time, it is [code.Unavailable]. Both name them. A rise that has begun completes without the caller.
func (c *Coordinator) RaiseFormat(ctx context.Context, version control.Format) (control.StatusFormat, error) {
	if newest := max(control.NewestFormat(), c.Formats.Max); version > newest {
		return control.StatusFormat{}, code.New(code.BadRequest, "raise the format version to %d: this release supports up to %d", version, newest)
	}
	var have control.Format
	err := c.store.View(ctx, func(st *store.State) error {
		have = st.Format
		return nil
	})
	if err == nil && have < version {
		err = c.awaitRise(ctx, version)
	}
	if err == nil && version > control.FormatMinimum { // also for a repeated call, which may follow that error
		err = c.awaitUse(ctx, version)
	}
	if err != nil {
		return control.StatusFormat{}, err
	}
	return control.NewStatusFormat(max(have, version), 0), nil
}

func (c *Coordinator) awaitRise(ctx context.Context, version control.Format) error {
	asked, timeout := time.Now(), time.After(formatWait)
	for {
		heard, changed := c.nextHeartbeat(), c.store.Changed()
		clients := clientLimits(c.fleet(), asked)
		err := c.commitFormat(ctx, func(tx *store.Tx) (formatStep, error) { return c.firstStep(tx, version, clients) })
		if err == nil {
			err = c.checkRisen(version)
		}
		if !errors.Is(err, code.Unavailable) {
			return err
		}
		// A client tries each instance in turn, so their waits would add up to more than its timeout.
		if c.anyBrokerIsDown() {
			return err
		}
		select {
		case <-heard:
		case <-changed:
		case <-timeout:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// anyBrokerIsDown reports whether a broker is silent and unreachable for most others, rather than late.
func (c *Coordinator) anyBrokerIsDown() (down bool) {
	reports := c.fleet()
	c.store.Cached(func(st *store.State) {
		live := reports.live(st)
		for id, suspected := range live.suspects() {
			n, registered := st.Nodes[id]
			_, up := live[id]
			if registered && suspected && !up && !c.expected(n) {
				down = true
			}
		}
	})
	return down
}

// firstStep returns the first commit of a rise. [Coordinator.Run] adds the second.
func (c *Coordinator) firstStep(tx *store.Tx, version control.Format, clients []formatLimit) (formatStep, error) {
	step := formatStep{cause: "`margay format raise` has asked for it"}
	readers := slices.Concat(clients, standbyLimits(tx.State, c.standbys.all(), tx.Now()))
	switch {
	case c.local != nil && version > c.Formats.Max:
		return step, code.New(code.Unsupported, "raise the format version to %d: this node %s", version, limitOf("", c.Formats).Reason)
	case c.local != nil:
		// One commit is enough: the catalog is in the only data directory, and keeps other releases out.
		step.version = version
		return step, checkLimits(readers, tx.Format, version)
	case tx.RequiredFormat() >= version:
		return step, nil
	}
	step.next = version
	return step, c.formatView(tx.State).checkRise(version, readers)
}

// checkRisen returns an error that names the brokers for which an announced version still waits.
func (c *Coordinator) checkRisen(version control.Format) (err error) {
	c.store.Cached(func(st *store.State) {
		if st.Format >= version {
			return
		}
		cause := "try again"
		if holders := c.formatView(st).unrecorded(); len(holders) > 0 {
			cause = holdersText(holders)
		}
		err = code.New(code.Unavailable, "the cluster has yet to reach format version %d, whose rise has begun and cannot be undone: %s", version, cause).
			WithSubcode(code.FormatRising)
	})
	return err
}

// awaitUse waits until every broker has applied a catalog with the version, or else names those that have not. Such
// a broker may still lead shards under the old rules.
func (c *Coordinator) awaitUse(ctx context.Context, version control.Format) error {
	head := c.store.Head().Version
	c.awaitVersion(ctx, head)
	if c.local != nil {
		return nil
	}
	var late []control.FormatHolder
	reports := c.fleet()
	c.store.Cached(func(st *store.State) {
		live := reports.live(st)
		for _, n := range st.NodeList() {
			if live[n.ID].Applied < head {
				late = append(late, control.FormatHolder{Name: n.ID, Reason: "is down, or has yet to apply the catalog"})
			}
		}
	})
	if len(late) == 0 {
		return nil
	}
	return code.New(code.Unavailable, "the catalog has format version %d, but a broker may not use it yet: %s", version, holdersText(late)).
		WithSubcode(code.FormatRising)
}

// awaitHeadApplied waits, for a bounded time, until the brokers have applied the latest commit.
func (c *Coordinator) awaitHeadApplied(ctx context.Context) {
	c.awaitVersion(ctx, c.store.Head().Version)
}
