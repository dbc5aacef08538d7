// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/internal/userinput"
	"margay.dev/kafka/reconcile"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/copies"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/promote"
	"margay.dev/transfer/standby"
	"margay.dev/wire/code"
)

const (
	promotionRows = 20 // rows of each list in the text output
	promotionTime = "2006-01-02T15:04:05.000Z07:00"
)

type promoteFlags struct {
	promote.Options
	data, drill, newSite string
	planned              bool
	wait                 time.Duration
	unused               []string // a warning for each flag that has no effect
}

func (a *app) promoteCommand() *cobra.Command {
	f := promoteFlags{wait: time.Minute}
	cmd := &cobra.Command{
		Use:   "promote --data DIR",
		Short: "Turn a standby's directory into a node's",
		Long: `Make the directory of a stopped standby ready for "margay serve", and print what may be lost. API keys
and the CA stay valid. The directory can never follow again. If the command is interrupted, repeat it.

Without --planned, the primary is not contacted: make sure that it stays down. With --planned and an
operator's context, the copy is verified, the primary then becomes read-only, and no durable write
is lost. The primary records that handover, and refuses a switch to another standby.

Unless the switch is planned, every shard skips offsets, so that no offset, version or job id repeats.

--drill promotes a copy instead, while the standby keeps running. With --deleted, the copy also has the
deleted logs that the standby still keeps.`,
		Example: `  margay standby promote --data ./standby --drill ./drill
  margay standby promote --data ./standby --planned --context operator.yaml --new-site b.example.com
  margay standby promote --data ./standby`,
		Args:        cobra.NoArgs,
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.resolve(cmd.Flags().Changed, a.Process.Getenv); err != nil {
				return exit.Misuse("%w", err)
			}
			f.unused = f.unusedFlags(cmd.Flags(), a.Process.Getenv)
			if !f.planned {
				return a.promote(cmd.Context(), &f)
			}
			t, err := a.primaryOf(f.data)
			if err != nil {
				return err
			}
			return a.Conn.WithCopiesOf(t, f.wait, func(c *copies.Client) error {
				f.Switch = &promote.Switch{
					Follow:  standby.Options{Source: c},
					NewSite: f.newSite, Step: func(what string) { a.Note("%s", what) },
				}
				return a.promote(cmd.Context(), &f)
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.data, "data", "", "the standby's directory")
	flags.StringVar(&f.drill, "drill", "", "promote a copy in this new directory, and leave the standby as it is")
	flags.BoolVar(&f.Deleted, "deleted", false, "with --drill, include the deleted logs that are still kept")
	flags.BoolVar(&f.planned, "planned", false, "make the primary read-only and copy the rest first")
	flags.StringVar(&f.newSite, "new-site", "", "with --planned, the address that the primary's refusals name")
	flags.Var((*command.Duration)(&f.wait), "wait", "with --planned, time allowed for an unavailable broker or shard to return")
	flags.BoolVar(&f.Force, "force", false, "accept shards whose first copy is unfinished, or that have diverged")
	flags.StringVar(&f.Certs, "certs", "", "directory with ca.crt and ca.key, to keep the CA of a separate control plane")
	addSkipOffsets(flags, &f.SkipOffsets)
	return cmd
}

func (f *promoteFlags) resolve(changed func(flag string) bool, getenv func(string) string) error {
	home := getenv("HOME")
	// An operator who names the primary may expect a planned switch. A variable shows no such intent.
	namesPrimary := changed("context") && getenv(command.EnvName("context")) == "" && f.drill == ""
	f.data, f.drill, f.Certs = userinput.ExpandHome(f.data, home), userinput.ExpandHome(f.drill, home), userinput.ExpandHome(f.Certs, home)
	switch {
	case f.data == "":
		return errors.New("--data is required")
	case changed("drill") && f.drill == "": // an unset variable must not promote the standby itself
		return errors.New("--drill needs a directory")
	case f.Deleted && f.drill == "":
		return errors.New("--deleted needs --drill")
	case f.planned && (f.drill != "" || f.Force):
		return errors.New("--planned cannot be combined with --drill or --force")
	case !f.planned && (changed("new-site") || changed("wait") || namesPrimary):
		return errors.New("--context, --new-site and --wait need --planned: without it, the primary is not contacted")
	case f.wait <= 0:
		return errors.New("--wait must be positive")
	}
	return checkSkipOffsets(f.SkipOffsets)
}

// unusedFlags describes the flags that have no effect. They are not refused, so as not to delay a promotion.
func (f *promoteFlags) unusedFlags(flags *pflag.FlagSet, getenv func(string) string) (warnings []string) {
	for _, name := range []string{"context", "address", "token", "ca", "timeout"} {
		variable := getenv(command.EnvName(name))
		// A variable also marks its flag as changed. A duration may be spelled differently afterwards.
		fromVariable := variable != "" && (name == "timeout" || variable == flags.Lookup(name).Value.String())
		if !f.planned && flags.Changed(name) && !fromVariable {
			warnings = append(warnings, fmt.Sprintf("--%s had no effect: without --planned, the primary is not contacted.", name))
		}
	}
	for _, name := range []string{"certs", "new-site"} { // typically an unset variable
		if flags.Changed(name) && strings.TrimSpace(flags.Lookup(name).Value.String()) == "" {
			warnings = append(warnings, fmt.Sprintf("--%s had no effect: it is empty.", name))
		}
	}
	return warnings
}

func (a *app) promote(ctx context.Context, f *promoteFlags) (err error) {
	var r *promote.Report
	dir := f.data
	if f.drill != "" {
		dir = f.drill
		r, err = promote.Drill(ctx, disk.OS(), f.data, dir, f.Options)
	} else {
		r, err = promote.Run(ctx, disk.OS(), dir, f.Options)
	}
	if err != nil {
		return f.failure(err)
	}
	r.Warnings = append(r.Warnings, f.unused...)
	if a.Format() == output.Raw { // its output has no place for them
		for _, warning := range r.Warnings {
			a.Warn("warning: %s", warning)
		}
	}
	if a.Format() != output.Text {
		return a.PrintOutcome(r, dir, "")
	}
	if err := a.printPromotion(r, dir); err != nil {
		return err
	}
	advice := "This command cannot stop the old primary: keep it down, or clients may write to both sites."
	switch {
	case len(r.Changes) > 0:
		advice = fmt.Sprintf("That was at %s. %s", r.Time.Format(time.RFC3339), strings.Join(r.Changes, " "))
	case r.Repeated:
		advice = fmt.Sprintf("That was at %s. This run changed nothing.", r.Time.Format(time.RFC3339))
	case r.Drill:
		advice = "This is a copy, and the standby is unchanged. Keep real clients and workers away from it."
	case r.Planned:
		advice = "The old primary stays read-only."
	}
	addresses := "--listen 0.0.0.0:7420 --http 0.0.0.0:7421 --advertise HOST"
	if r.Drill {
		addresses = "--listen 127.0.0.1:8420 --http 127.0.0.1:8421"
	}
	return errors.Join(a.Line("%s", advice), a.Line("next: %s serve --data %s %s", a.Process.Self(), command.QuoteForShell(dir), addresses))
}

func isStandby(dir string) bool {
	_, err := standby.Read(disk.OS(), dir)
	return err == nil
}

func (f *promoteFlags) failure(err error) error {
	e := &exit.Error{Err: err, Code: exit.Refused, Data: "nothing that was copied has been deleted", Do: "correct the cause and repeat the command"}
	if f.Switch != nil && !f.Switch.Fenced {
		e.Data = "this run has not made the primary read-only, and " + e.Data
	}
	switch {
	case errors.Is(err, promote.ErrHandedOver):
		e.Data = "the primary is unchanged, and nothing that was copied has been deleted"
		e.Do = "use the other site; only if that has taken no writes, run `margay read-only off` on the primary and repeat the command"
	case errors.Is(err, promote.ErrNoLongerPlanned):
		e.Do = "start a new standby, or accept the loss and repeat the command without --planned"
	case f.Switch != nil && f.Switch.Fenced:
		e.Data = "nothing is lost, but the primary may be read-only"
		e.Do = "correct the cause and repeat the command, or abandon the switch with `margay read-only off`"
	case errors.Is(err, standby.ErrOldPrimary):
		e.Do = oldPrimaryRemedy
	case errors.Is(err, promote.ErrBrokersDown):
		e.Do = "start or reconnect those brokers, or stop and remove them; then repeat the command"
	case errors.Is(err, standby.ErrOtherCluster):
		e.Do = "check --context; if the primary was restored, start the standby and see `margay standby status`"
	case errors.Is(err, vfs.ErrLocked):
		e.Do = "stop the standby first, or use --drill"
	case errors.Is(err, standby.ErrDiverged):
		e.Do = "run `margay standby resync`, and then the standby until it is following"
	case errors.Is(err, promote.ErrIncomplete):
		e.Do = "see `margay standby status`; if the primary is lost, add --force"
	case errors.Is(err, standby.ErrNotStandby):
		e.Code, e.Data, e.Do = exit.NotThere, "nothing was changed", "check --data"
	case errors.Is(err, fs.ErrExist) && f.drill != "":
		e.Do = "give --drill a new or empty directory"
	case errors.Is(err, code.PermissionDenied):
		e.Do = "use an operator's context: the standby's key cannot make the primary read-only"
	case vfs.IsFull(err):
		e.Do = "free disk space or enlarge the volume, and repeat the command"
	case errors.Is(err, code.Unavailable):
		e.Do = "check the primary; if it is lost, promote without --planned"
	}
	return e
}

func (a *app) printPromotion(r *promote.Report, dir string) error {
	err := a.Line("promoted %s: %s, %s", dir, human.Count(r.Logs, "log"), human.Count(len(r.Shards), "shard"))
	var lines []string
	switch {
	case r.Planned && r.Repeated:
		lines = append(lines, "No durable write is lost, if the old primary has stayed read-only.")
	case r.Planned:
		lines = append(lines, "No durable write is lost.")
	case r.AsOf().IsZero():
		lines = append(lines, "The copy is incomplete, so writes of any age may be lost.")
	default:
		lines = append(lines, fmt.Sprintf("Writes, acks and changes of settings after %s may be lost.", r.AsOf().Format(promotionTime)))
	}
	if !r.Planned {
		lines = append(lines, fmt.Sprintf("Checksums were last verified at %s: `margay log verify` finds later damage to segments.", r.Verified.Format(time.RFC3339)))
	}
	if !r.Planned && len(r.Shards) > 0 {
		err = errors.Join(err, a.Table([]string{"LOG", "SHARD", "NEXT OFFSET", "COMPLETE AS OF"}, lossRows(r)))
	}
	for _, o := range firstRows(r.Offsets) {
		lines = append(lines, fmt.Sprintf("Kafka group %s: moved %s/%d back from %d to %d.", o.Group, o.Topic, o.Partition, o.From, o.To))
	}
	for _, t := range firstRows(r.Transactions) {
		lines = append(lines, describePartial(&t))
	}
	if !r.Planned && max(len(r.Shards), len(r.Offsets), len(r.Transactions)) > promotionRows {
		lines = append(lines, fmt.Sprintf("Each list shows at most %d entries. All are in %s.", promotionRows, filepath.Join(dir, promote.ReportName)))
	}
	for _, line := range append(lines, r.Warnings...) {
		err = errors.Join(err, a.Line("%s", line))
	}
	return err
}

func firstRows[T any](all []T) []T { return all[:min(len(all), promotionRows)] }

func lossRows(r *promote.Report) (rows [][]string) {
	for _, s := range firstRows(r.Shards) {
		asOf := "never"
		if !s.AsOf.IsZero() {
			asOf = s.AsOf.Format(promotionTime)
		}
		next := fmt.Sprint(s.NextOffset)
		switch {
		case s.Damaged:
			next = "unknown"
			asOf += ": the copy is damaged"
		case s.Diverged:
			asOf += ", then diverged"
		}
		rows = append(rows, []string{s.Log, fmt.Sprint(s.Shard), next, asOf})
	}
	return rows
}

func describePartial(t *reconcile.Transactions) string {
	which := fmt.Sprint("transaction ", t.First)
	if t.Last > t.First {
		which = fmt.Sprintf("transactions %d to %d", t.First, t.Last)
	}
	var facts []string
	if len(t.Completed) > 0 {
		facts = append(facts, "committed what had reached "+strings.Join(t.Completed, ", "))
	}
	if len(t.Missing) > 0 {
		facts = append(facts, "missing from "+strings.Join(t.Missing, ", "))
	}
	if t.Unrecorded {
		facts = append(facts, "not all participants are known")
	}
	return fmt.Sprintf("Kafka %s of %s, from %s, may be partial: %s.", which, t.ID, t.Time.Format(promotionTime), strings.Join(facts, "; "))
}
