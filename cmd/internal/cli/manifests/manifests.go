// SPDX-License-Identifier: Apache-2.0

// Package manifests implements `margay export` and `margay apply`. Package manifest has their logic.
package manifests

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/broker"
	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/family"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/cli/warn"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/controlplane/manifest"
	"margay.dev/internal/userinput"
	"margay.dev/wire/control"
)

type app struct{ *family.Base }

// Commands returns the package's top-level commands.
func Commands(base *family.Base) []*cobra.Command {
	a := &app{Base: base}
	return []*cobra.Command{
		a.exportCommand(),
		a.applyCommand(),
	}
}

func (a *app) exportCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "export", Short: "Print the tenants' configuration as a manifest", Args: cobra.NoArgs,
		Long: `Print tenants, quotas, roles, providers, namespaces, log settings, consumer groups and schedules as
YAML for 'margay apply'. API keys, records and the progress of groups are not included; 'margay
backup' saves those. If a log's groups or schedules cannot be read, the command fails and prints nothing.
--timeout defaults to 1m.`,
		Example: command.Examples("export", "", "--tenant acme"),
		PreRun: func(cmd *cobra.Command, _ []string) {
			a.Global.AllowMoreTime(cmd)
		},
	}
	scope := connect.ScopeFlag(cmd)
	noGroups := cmd.Flags().Bool("no-groups", false, "omit consumer groups and schedules, which take a request for each log")
	return a.Conn.OnCluster(cmd, func(ctx context.Context, c connect.Call) error {
		m, err := c.Export(ctx, scope(c))
		if err != nil {
			return err
		}
		if !*noGroups {
			if err := manifest.AddGroupsAndSchedules(ctx, a.cluster(c, applyFlags{}), m); err != nil {
				return incompleteExport(err)
			}
		}
		if a.Format() == output.JSON {
			return a.JSON(m)
		}
		text, err := manifest.Format(m)
		if err != nil {
			return err
		}
		return a.Raw(bytes.TrimSuffix(text, []byte("\n")))
	})
}

func incompleteExport(err error) error {
	return &exit.Error{
		Err:  err,
		Data: "nothing was exported",
		Do:   "remove the cause and try again, or omit groups and schedules with --no-groups",
	}
}

type applyFlags struct {
	file     string
	dryRun   bool
	moveKeys bool
}

func (a *app) applyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "apply -f FILE", Short: "Show how a manifest differs from the catalog, and apply it",
		Long: `Print the changes that a manifest needs, and then make exactly those. In a terminal, ask first.
Elsewhere, a change that can delete or skip data, such as a lower max_age, needs --yes.

No resource is deleted. A log keeps the settings that the manifest omits. If a group, schedule, role,
provider or quota would lose an omitted setting, the manifest is refused: remove it explicitly, as
with 'filter: {}'. An invalid manifest changes nothing. If the command is interrupted, run it again.
--timeout defaults to 1m.`,
		Example: command.Examples("apply", "-f acme.yaml --dry-run", "-f acme.yaml --yes"),
		Args:    cobra.NoArgs, Annotations: command.Writes(),
		PreRun: func(cmd *cobra.Command, _ []string) {
			a.Global.AllowMoreTime(cmd)
		},
	}
	var f applyFlags
	cmd.Flags().StringVarP(&f.file, "file", "f", "", "the manifest in YAML or JSON, or - for standard input")
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "only print the changes")
	cmd.Flags().BoolVar(&f.moveKeys, "move-keys", false, command.MoveKeysHelp)
	terminal.AddYesFlag(cmd)
	return a.Conn.OnCluster(cmd, func(ctx context.Context, c connect.Call) error { return a.applyManifest(ctx, cmd, c, f) })
}

func (a *app) applyManifest(ctx context.Context, cmd *cobra.Command, c connect.Call, f applyFlags) error {
	file, err := a.readManifest(f.file)
	if err != nil {
		return exit.Misuse("-f %s: %w", f.file, err)
	}
	cluster := a.cluster(c, f)
	plan, err := manifest.NewPlan(ctx, cluster, file)
	if err != nil {
		return withAdvice(err)
	}
	a.warnOfNewSingleCopies(ctx, c, file, plan)
	if err := errors.Join(a.printDiff(plan.Diff), a.Flush()); err != nil {
		return err
	}
	// A person needs the warnings before the question. A script parses the standard error of a failure
	// as one JSON object, so it gets them after the change.
	warnsFirst := f.dryRun || a.Format() != output.JSON
	if warnsFirst {
		a.warnOfPlan(plan)
	}
	if f.dryRun || len(plan.Diff.Changes) == 0 {
		return nil
	}
	if err := plan.Apply(ctx, func(loss string) error { return a.confirmChanges(cmd, loss) }); err != nil {
		return withAdvice(err)
	}
	a.warnOfUnselectedTicks(ctx, cluster, plan.Schedules)
	if !warnsFirst {
		a.warnOfPlan(plan)
	}
	if a.Format() != output.Text {
		return nil
	}
	return a.Line("applied")
}

// cluster makes the single requests, and does not send the whole file: any release of the cluster takes those.
func (a *app) cluster(c connect.Call, f applyFlags) manifest.Cluster {
	diff, apply := c.Diff, c.Apply
	if f.moveKeys {
		diff, apply = c.DiffMovingKeys, c.ApplyMovingKeys
	}
	return manifest.Cluster{
		Diff: diff,
		Apply: func(ctx context.Context, m control.Manifest, planned control.Diff) error {
			_, err := apply(ctx, m, planned.Digest)
			return err
		},
		Groups: func(l manifest.Log) manifest.Groups { return c.Client.Groups(l.Tenant, l.Namespace, l.Name) },
		WithClient: func(ctx context.Context, run func(context.Context, *client.Client) error) error {
			brokers, err := a.Conn.Connect(ctx, c.Target)
			if err != nil {
				return err
			}
			defer brokers.Close()
			return run(ctx, brokers)
		},
		Timeout: a.Global.Timeout, Retries: 2,
	}
}

// withAdvice gives a [manifest.Error] its exit code and report.
func withAdvice(err error) error {
	e, ok := errors.AsType[*manifest.Error](err)
	switch {
	case !ok:
		return err
	case e.Kind == manifest.AppliedInPart:
		return &exit.Error{Err: err, Code: exit.Unknown, Data: "the manifest was applied in part", Do: "remove the cause, and apply the manifest again"}
	case e.Kind == manifest.OmitsSettings:
		return &exit.Error{Err: err, Code: exit.Refused, Data: "nothing was changed", Do: manifest.OmissionRemedy}
	}
	return exit.Misuse("%w", err)
}

// confirmChanges applies the rule for changes that lose data. In a terminal, it asks for the others too.
func (a *app) confirmChanges(cmd *cobra.Command, lost string) error {
	if lost != "" {
		return a.WithConsent(cmd, lost, func() error { return nil })
	}
	if a.Asks(cmd) && !a.Confirm(cmd.Context(), "Apply these changes?") {
		return &exit.Error{Err: errors.New("the changes were not confirmed"), Code: exit.Refused, Data: "nothing was changed"}
	}
	return nil
}

func (a *app) readManifest(name string) (manifest.File, error) {
	switch name {
	case "":
		return manifest.File{}, errors.New("a file is required")
	case "-":
		return manifest.Read(a.Streams.In, new(broker.ScheduleRules))
	}
	f, err := os.Open(userinput.ExpandHome(name, a.Process.Getenv("HOME")))
	if err != nil {
		return manifest.File{}, err
	}
	defer f.Close() //nolint:errcheck // only read
	return manifest.Read(f, new(broker.ScheduleRules))
}

func (a *app) printDiff(diff control.Diff) error {
	if len(diff.Changes) == 0 && a.Format() == output.Text {
		return a.Line("no changes")
	}
	for _, c := range diff.Changes {
		words := []string{c.Action, c.Kind, c.Name}
		lines := append([]string{a.Bold(strings.Join(words, " "))}, c.Fields...)
		if err := a.PrintOutcome(c, strings.Join(words, "\t"), strings.Join(lines, a.Lines("\n  "))); err != nil {
			return err
		}
	}
	return nil
}

func (a *app) warnOfPlan(plan *manifest.Plan) {
	warn.FromServer(a.Terminal, plan.Diff.Warnings)
	for _, x := range plan.Groups {
		if x.NewFilter && x.Action == "update" {
			warn.OfNewFilter(a.Terminal, x.Log.FullName(), x.Group.Name)
		}
	}
}

// warnOfUnselectedTicks warns of the changed schedules whose messages no group selects.
func (a *app) warnOfUnselectedTicks(ctx context.Context, cluster manifest.Cluster, changes []manifest.ScheduleChange) {
	if len(changes) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	_ = cluster.WithClient(ctx, func(ctx context.Context, c *client.Client) error { // the manifest is applied either way
		for _, x := range changes {
			warn.IfUnselected(ctx, a.Terminal, c.Queue(x.Queue), x.Queue, x.Schedule)
		}
		return nil
	})
}

// warnOfNewSingleCopies warns if a manifest creates logs that get one replica by default.
func (a *app) warnOfNewSingleCopies(ctx context.Context, c connect.Call, f manifest.File, plan *manifest.Plan) {
	for l := range manifest.Logs(f.Manifest) {
		if l.Replicas != nil || !plan.Creates(l) {
			continue
		}
		if brokers := warn.ClusterSize(ctx, c.Client, c.Target); brokers > 0 && brokers < control.DefaultReplicas {
			warn.OfSingleCopy(a.Terminal, fmt.Sprintf("each new log without `replicas`, such as %s,", l.FullName()), brokers)
		}
		return
	}
}
