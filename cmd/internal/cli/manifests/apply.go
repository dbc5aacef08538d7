// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/cli/warn"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/manifest"
	"margay.dev/cmd/internal/output"
	"margay.dev/internal/userinput"
	"margay.dev/wire/control"
)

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
	noGroups := cmd.Flags().Bool("no-groups", false, "omit consumer groups and schedules, which take a request for each log and which the REST API's manifests lack")
	return a.Conn.OnCluster(cmd, func(ctx context.Context, c connect.Call) error {
		catalog, err := c.Export(ctx, scope(c))
		if err != nil {
			return err
		}
		m, err := manifest.FileOf(catalog)
		if err != nil {
			return err
		}
		if !*noGroups {
			if err := exportGroups(ctx, c.Client, m); err != nil {
				return incompleteExport(err)
			}
			if err := a.exportSchedules(ctx, c.Target, m); err != nil {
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
	m, err := file.Catalog()
	if err != nil {
		return err
	}
	compare, apply := c.Diff, c.Apply
	if f.moveKeys {
		compare, apply = c.DiffMovingKeys, c.ApplyMovingKeys
	}
	diff, err := compare(ctx, m)
	if err != nil {
		return err
	}
	groups, err := diffGroups(ctx, c.Client, file)
	if err != nil {
		return err
	}
	schedules, err := a.diffSchedules(ctx, c.Target, file)
	if err != nil {
		return err
	}
	a.warnOfNewSingleCopies(ctx, c, file, diff)
	for _, g := range groups {
		diff.Changes = append(diff.Changes, g.DiffEntry)
	}
	for i := range schedules {
		diff.Changes = append(diff.Changes, schedules[i].DiffEntry)
	}
	if err := checkOmissions(file, diff.Changes); err != nil {
		return err
	}
	if err := errors.Join(a.printDiff(diff), a.Flush()); err != nil {
		return err
	}
	// A person needs the warnings before the question. A script parses the standard error of a failure
	// as one JSON object, so it gets them after the change.
	warnsFirst := f.dryRun || a.Format() != output.JSON
	if warnsFirst {
		warn.FromServer(a.Terminal, diff.Warnings)
		a.warnOfFilters(groups)
	}
	if f.dryRun || len(diff.Changes) == 0 {
		return nil
	}
	if err := a.confirmChanges(cmd, diff.Changes, groups); err != nil {
		return err
	}
	if _, err := apply(ctx, m, diff.Digest); err != nil {
		return err
	}
	if err := applyGroups(ctx, c.Client, groups); err != nil {
		return err
	}
	if err := a.applySchedules(ctx, c.Target, schedules); err != nil {
		return err
	}
	if !warnsFirst {
		warn.FromServer(a.Terminal, diff.Warnings)
		a.warnOfFilters(groups)
	}
	if a.Format() != output.Text {
		return nil
	}
	return a.Line("applied")
}

// confirmChanges applies the rule for changes that lose data. In a terminal, it asks for the others too.
func (a *app) confirmChanges(cmd *cobra.Command, changes []control.DiffEntry, groups []groupChange) error {
	lost, err := lossOfChanges(changes, groups)
	if err != nil {
		return err
	}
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
		return manifest.Read(a.Streams.In)
	}
	f, err := os.Open(userinput.ExpandHome(name, a.Process.Getenv("HOME")))
	if err != nil {
		return manifest.File{}, err
	}
	defer f.Close() //nolint:errcheck // only read
	return manifest.Read(f)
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

// warnOfNewSingleCopies warns if a manifest creates logs that get one replica by default.
func (a *app) warnOfNewSingleCopies(ctx context.Context, c connect.Call, f manifest.File, diff control.Diff) {
	created := map[string]bool{}
	for _, change := range diff.Changes {
		created[change.Name] = created[change.Name] || change.Action == "create"
	}
	for l := range f.Logs() {
		if l.Replicas != nil || !created[l.FullName()] {
			continue
		}
		if brokers := warn.ClusterSize(ctx, c.Client, c.Target); brokers > 0 && brokers < control.DefaultReplicas {
			warn.OfSingleCopy(a.Terminal, fmt.Sprintf("each new log without `replicas`, such as %s,", l.FullName()), brokers)
		}
		return
	}
}
