// SPDX-License-Identifier: Apache-2.0

package operate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
)

func (a *app) statusCommand() *cobra.Command {
	return a.Conn.OnCluster(&cobra.Command{
		Use:   "status",
		Short: "Show the health of the node or cluster; fail if it is not healthy",
		Long: `Show a verdict, the checks behind it, the format version, the shards that need attention, and the use
of disk, memory, file descriptors and connections. For a cluster, usage is summed over the brokers that
are up, and each broker is listed. The credential must be allowed to manage the node.

  healthy    everything is served
  degraded   a part needs attention, such as a damaged shard on a single node or a missing replica
  unhealthy  the node is not ready; in a cluster, a shard is not served or the catalog is not writable

A warning does not affect the verdict. It concerns one log, such as a full queue, or a control plane
instance that the brokers do not hear from, a standby, the read-only mode or an API key that expires soon.

In a cluster, the command also connects to each control plane instance in the context and, if all
else is healthy, to each broker's advertised address. A certificate that fails verification, or a
wrong address, makes the verdict degraded. If no broker responds at all, it only warns, because a
firewall may separate this machine from them.

The exit code is 4 if the verdict is not healthy or a Kafka transaction holds back retention, and 0
otherwise. Raw output is the verdict alone.`,
		Example: `  margay status
  margay status --output json`,
		Args: cobra.NoArgs,
	}, a.status)
}

func (a *app) status(ctx context.Context, c connect.Call) error {
	s, err := c.Client.Status(ctx)
	if err != nil {
		return err
	}
	if isCluster(s) {
		a.checkAddresses(ctx, c.Target, &s)
	}
	switch a.Format() {
	case output.JSON:
		err = a.JSON(s)
	case output.Raw:
		err = a.Raw([]byte(s.Verdict))
	case output.Text:
		if err = a.printStatus(s); err == nil && isCluster(s) {
			err = errors.Join(a.Line(""), a.printBrokers(s.Nodes))
		}
	}
	if err != nil {
		return err
	}
	if s.Verdict != control.Healthy {
		return notHealthy(s)
	}
	return heldRetention(s.Warnings)
}

// heldRetention fails if a transaction holds back retention. That can fill a disk, so a monitor that
// reads only the exit code must notice it.
func heldRetention(warnings []control.StatusWarning) error {
	for _, w := range warnings {
		if w.Name == control.WarningKafkaTransactions {
			return &exit.Error{
				Err: errors.New(w.Reason), Code: exit.Refused,
				Data: "everything is served, but the log keeps growing", Do: "let its producer end it, or run `margay kafka-transaction abort ID`",
			}
		}
	}
	return nil
}

// isCluster reports whether a status covers a cluster, which may have no brokers yet.
func isCluster(s control.Status) bool {
	_, ok := s.Shards.States[control.ShardOnline]
	return ok
}

// notHealthy is the verdict as an error, with the reasons.
func notHealthy(s control.Status) error {
	var reasons []string
	for _, c := range s.Checks {
		if !c.OK {
			reasons = append(reasons, c.Reason)
		}
	}
	if isCluster(s) {
		return &exit.Error{
			Err: errors.New("the cluster is " + s.Verdict + ": " + strings.Join(reasons, "; ")), Code: exit.Refused,
			Data: "online and under-replicated shards are served", Do: "see `margay node list` and `margay event list`",
		}
	}
	f := &exit.Error{
		Err: errors.New("the node is " + s.Verdict + ": " + strings.Join(reasons, "; ")), Code: exit.Refused,
		Data: "open shards are still served", Do: "see the reasons above, and the node's log",
	}
	if s.Disk.Full {
		f.Data, f.Do = "records are refused, nothing is lost", "free or add space; writes resume automatically"
	}
	if s.Shards.States["quarantined"] > 0 {
		f.Do = "stop the node and run `margay log verify DIR` on the shards that are quarantined"
	}
	return f
}

func (a *app) printStatus(s control.Status) error {
	verdict := a.Good(s.Verdict)
	if s.Verdict != control.Healthy {
		verdict = a.Bad(s.Verdict)
	}
	rows := [][]string{
		{"node", fmt.Sprintf("%s of cluster %s, version %s, up %s", s.Node, s.Cluster, s.Version, since(s.StartedAt, s.Time))},
		{"address", strings.Join(s.Addresses, " and ")},
		{"verdict", verdict},
	}
	if isCluster(s) {
		rows[0][0] = "control plane"
	}
	for i, c := range s.Checks {
		what := c.Name + " " + a.Good("ok")
		if !c.OK {
			what = c.Name + " " + a.Bad("failed") + ": " + c.Reason
		}
		rows = append(rows, []string{label(i, "checks"), what})
	}
	for i, w := range s.Warnings {
		rows = append(rows, []string{label(i, "warnings"), w.Reason})
	}
	for i, in := range s.Instances {
		rows = append(rows, []string{label(i, "instances"), in.URL + " " + in.State})
	}
	rows = append(rows, standbyRows(s.Standbys)...)
	rows = append(rows, a.formatRows(s.Format)...)
	rows = append(rows,
		[]string{"shards", shardStates(s.Shards)},
		[]string{"disk", diskText(s.Disk)},
	)
	if s.Tier != nil {
		rows = append(rows, []string{"store", tierText(s.Tier)})
	}
	rows = append(rows,
		[]string{"memory", memoryText(s.Memory)},
		[]string{"files", useText(s.Files, func(n int64) string { return strconv.FormatInt(n, 10) })},
		[]string{"clients", fmt.Sprintf("%s, %s", human.Count(int(s.Connections), "connection"), human.Count(int(s.Subscriptions), "subscription"))},
		[]string{"in flight", useText(s.InFlight, human.RoundSize) + ", " + human.RoundSize(s.QueuedBytes) + " queued for subscriptions"},
	)
	if err := a.Table(nil, rows); err != nil || len(s.Shards.Unwell) == 0 {
		return err
	}
	var unwell [][]string
	for _, u := range s.Shards.Unwell {
		unwell = append(unwell, []string{u.State, fmt.Sprintf("%s shard %d", a.Conn.Shown(u.Log), u.Shard), u.Reason})
	}
	if err := a.Table(nil, unwell); err != nil || s.Shards.More == 0 {
		return err
	}
	return a.Line("and %d more", s.Shards.More)
}

// formatRows shows the format version, and each process that holds it back.
func (a *app) formatRows(f control.StatusFormat) (rows [][]string) {
	if f.Version == 0 { // not reported
		return nil
	}
	if f.Version >= f.Supported {
		return [][]string{{"format", fmt.Sprintf("version %d", f.Version)}}
	}
	rows = append(rows, []string{"format", fmt.Sprintf("version %d of %d", f.Version, f.Supported)})
	if f.Next != 0 {
		rows = append(rows, []string{"", fmt.Sprintf("rising to %d: releases without it are already refused", f.Next)})
	} else if f.Version < control.FormatSharedIDs {
		rows = append(rows,
			[]string{"", "`margay format raise 10` makes dedup ids faster, and stops an id from dropping a record with another key"},
			[]string{"", "it closes the way back to release 0.14, and refuses that release's clients, gateways and standbys"})
	}
	for _, h := range f.HeldBy {
		rows = append(rows, []string{"", "held back: " + a.Conn.Shown(h.Name+" "+h.Reason)})
	}
	return rows
}

// label returns text for the first of several rows only.
func label(i int, text string) string {
	if i > 0 {
		return ""
	}
	return text
}

func since(from, to time.Time) string {
	return control.Duration(max(to.Sub(from), 0).Truncate(time.Second)).String()
}

// shardStates counts the shards by state, those that are open first.
func shardStates(s control.StatusShards) string {
	var states, others []string
	for _, state := range slices.Sorted(maps.Keys(s.States)) {
		text := fmt.Sprintf("%d %s", s.States[state], state)
		switch {
		case state == "open", state == control.ShardOnline: // first, and also if no shard has it
			states = append(states, text)
		case s.States[state] > 0:
			others = append(others, text)
		}
	}
	states = append(states, others...)
	if s.Unknown > 0 {
		states = append(states, fmt.Sprintf("unknown to the catalog and kept: %s on disk (see `margay shard orphans`)", human.Count(s.Unknown, "shard")))
	}
	return strings.Join(states, ", ")
}

func diskText(d control.StatusDisk) string {
	text := human.RoundSize(int64(d.FreeBytes)) + " free, records are refused below " + human.RoundSize(int64(d.ReserveBytes))
	switch {
	case d.Full && d.FreeBytes > d.ReserveBytes: // a cluster's figures are sums
		text += "; at least one disk is full"
	case d.Full:
		text += ": full"
	}
	if d.LostEntries > 0 {
		text += fmt.Sprintf("; %s kept in lost/ (see `margay event list` and `margay log dump DATA/lost`)", human.RoundSize(d.LostBytes))
	}
	return text
}

func memoryText(m control.StatusMemory) string {
	text := human.RoundSize(m.HeapBytes) + " heap"
	if m.ResidentBytes > 0 {
		text = human.RoundSize(m.ResidentBytes) + " resident, " + text
	}
	if m.LimitBytes > 0 {
		text += ", the runtime keeps to " + human.RoundSize(m.LimitBytes)
	}
	return text
}

func useText(u control.StatusUse, show func(int64) string) string {
	if u.Limit <= 0 {
		return show(u.Used)
	}
	return show(u.Used) + " of " + show(u.Limit)
}

// tierText describes the store in a status.
func tierText(t *control.StatusTier) string {
	text := fmt.Sprintf("%s in %s", human.RoundSize(t.RemoteBytes), t.Store)
	if t.Partial {
		text = t.Store + "; its size is unknown while tiered shards are not served"
	}
	if t.BacklogBytes > 0 {
		text += fmt.Sprintf("; %s await their upload, the oldest for %v", human.RoundSize(t.BacklogBytes), t.BacklogAge)
	}
	return text
}
