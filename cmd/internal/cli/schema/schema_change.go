// SPDX-License-Identifier: Apache-2.0

package schema

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/registries"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/schemas/rest"
	"margay.dev/wire/code"
)

// inherit is the value that removes a subject's own setting.
const inherit = "inherit"

// schemaSetting is a flag of `schema config`.
type schemaSetting struct {
	flag    string
	setting rest.Setting
	values  []string
}

// The mode comes last, because READONLY would refuse the other change.
var schemaSettings = []schemaSetting{
	{"compatibility", rest.Compatibility, []string{
		"none", "backward", "backward-transitive", "forward", "forward-transitive", "full", "full-transitive", inherit,
	}},
	{"mode", rest.Mode, []string{"readwrite", "readonly", "import", inherit}},
}

func (a *app) schemaConfigCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "config [SUBJECT]", Short: "Show or change the compatibility level and the mode",
		Long: `Show the settings of a subject, or without SUBJECT the defaults of all subjects. The flags change them
first. "inherit" makes a subject follow the default again.

  backward  consumers with the new schema can read records of the previous one
  forward   consumers with the previous schema can read records of the new one
  full      both

A transitive level applies that to all earlier versions.`,
		Example: command.Examples("schema config", "orders-value", "orders-value --compatibility full-transitive", "--mode readonly"),
		Args:    cobra.MaximumNArgs(1), Annotations: command.Writes(),
	}
	for _, s := range schemaSettings {
		cmd.Flags().String(s.flag, "", "one of "+strings.Join(s.values, ", "))
		command.Complete(cmd, s.flag, s.values...)
	}
	return a.onRegistry(cmd, func(ctx context.Context, c *rest.Client, args []string) error {
		subject := cmp.Or(args...)
		changes, err := settingChanges(cmd, subject)
		if err != nil {
			return err
		}
		for i, change := range changes {
			if change.value == inherit {
				err = c.Reset(ctx, change.setting, subject)
			} else {
				err = c.Set(ctx, change.setting, subject, strings.ToUpper(strings.ReplaceAll(change.value, "-", "_")))
			}
			if err != nil && i > 0 {
				return &exit.Error{Err: err, Data: "--" + changes[0].flag + " was applied"}
			}
			if err != nil {
				return err
			}
		}
		return a.printSchemaSettings(ctx, c, subject)
	})
}

type settingChange struct {
	schemaSetting
	value string
}

// settingChanges returns the flags that were given, in an order that a read-only mode does not refuse.
func settingChanges(cmd *cobra.Command, subject string) (changes []settingChange, err error) {
	for _, s := range schemaSettings {
		flag := cmd.Flag(s.flag)
		value := flag.Value.String()
		switch {
		case !flag.Changed:
		case !slices.Contains(s.values, value):
			return nil, exit.Misuse("--%s %.40q: want one of %s", s.flag, value, strings.Join(s.values, ", "))
		case value == inherit && subject == "":
			return nil, exit.Misuse("--%s inherit requires SUBJECT", s.flag)
		case s.setting == rest.Mode && value != "readonly":
			changes = slices.Insert(changes, 0, settingChange{s, value})
		default:
			changes = append(changes, settingChange{s, value})
		}
	}
	return changes, nil
}

func (a *app) printSchemaSettings(ctx context.Context, c *rest.Client, subject string) error {
	document := map[string]any{}
	var rows [][]string
	var raw []string
	for _, s := range schemaSettings {
		value, own, err := c.Setting(ctx, s.setting, subject)
		if s.setting == rest.Mode && errors.Is(err, code.Unsupported) { // some registries have no modes
			continue
		}
		if err != nil {
			return err
		}
		document[s.flag], document[s.flag+"_inherited"] = value, !own
		raw = append(raw, value)
		if !own {
			value += " (inherited)"
		}
		rows = append(rows, []string{s.flag, value})
	}
	if a.Format() == output.Text {
		return a.Table(nil, rows)
	}
	return a.PrintOutcome(document, strings.Join(raw, "\t"), "")
}

func (a *app) schemaDeleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "delete SUBJECT", Aliases: []string{"rm"}, Short: "Delete a subject, or one of its versions",
		Long: `Soft-delete a subject or a version. It is then no longer listed or compared, but its records can still
be decoded. After --permanent they cannot, unless another subject has the same schema.

A version that another schema references cannot be deleted.`,
		Example: command.Examples("schema delete", "orders-value --version 2", "orders-value --permanent"),
		Args:    cobra.ExactArgs(1), Annotations: command.Writes(),
	}
	version := cmd.Flags().Int("version", 0, "delete only this version")
	permanent := cmd.Flags().Bool("permanent", false, "also remove the schemas, which records need")
	terminal.AddYesFlag(cmd)
	return a.onRegistry(cmd, func(ctx context.Context, c *rest.Client, args []string) error {
		d := schemaDeletion{c: c, subject: args[0], version: *version}
		what := "subject " + d.subject
		if cmd.Flags().Changed("version") {
			if d.version < 1 {
				return exit.Misuse("--version %d: want at least 1", d.version)
			}
			what = fmt.Sprintf("version %d of %s", d.version, d.subject)
		}
		loss, outcome := "", " was soft-deleted"
		if *permanent {
			loss, outcome = "deletes "+what+", whose records may then not be decoded", " was deleted permanently"
		}
		return a.WithConsent(cmd, loss, func() error {
			versions, err := d.run(ctx, *permanent)
			if err != nil {
				return err
			}
			document := map[string]any{"deleted": d.subject, "versions": versions, "permanent": *permanent}
			return a.PrintOutcome(document, d.subject, what+outcome)
		})
	})
}

type schemaDeletion struct {
	c       *rest.Client
	subject string
	version int // 0 for all
}

// run returns the deleted versions. The API removes only what is already soft-deleted.
func (d schemaDeletion) run(ctx context.Context, permanent bool) ([]int, error) {
	versions, err := d.send(ctx, false)
	if !permanent || (err != nil && !errors.Is(err, code.NotFound)) {
		return versions, err
	}
	softDeleted := err == nil
	versions, err = d.send(ctx, true)
	if err != nil && softDeleted {
		return nil, &exit.Error{Err: err, Data: "it is soft-deleted"}
	}
	return versions, err
}

func (d schemaDeletion) send(ctx context.Context, permanent bool) ([]int, error) {
	if d.version == 0 {
		return d.c.DeleteSubject(ctx, d.subject, permanent)
	}
	return []int{d.version}, d.c.DeleteVersion(ctx, d.subject, d.version, permanent)
}

func (a *app) schemaImportCommand() *cobra.Command {
	var source registries.Flags
	cmd := &cobra.Command{
		Use: "import URL", Short: "Copy another registry's schemas, with their ids",
		Long: `Copy all subjects of the registry at URL, with their ids, versions, GUIDs, soft deletes and compatibility
levels, so that existing records stay readable. The source is only read. Repeat the command until the
clients have switched; it removes nothing that the source lacks.

At the end, the command compares the subjects and versions of both registries. It names whatever is
missing here, and exits with code 4 unless --accept-missing is given. A subject that is refused, or is
read-only here, does not stop the others.

` + registries.LoginHelp,
		Example: command.Examples("schema import", "http://registry:8081", "https://reader@registry.example.com --password-file ./password"),
		Args:    cobra.ExactArgs(1), Annotations: command.Writes(),
	}
	cmd.Flags().StringVar(&source.CAFile, "source-ca", "", "file of the source's CA certificates (default: the system's)")
	acceptMissing := cmd.Flags().Bool("accept-missing", false, "only warn of the subjects, versions and settings that were not copied")
	passwordFile := registries.AddPasswordFileFlag(cmd)
	return a.onRegistry(cmd, func(ctx context.Context, to *rest.Client, args []string) error {
		source.URL = args[0]
		r, err := a.registries.External(source, *passwordFile)
		if err != nil {
			return err
		}
		from, err := a.registries.Open(r, "")
		if err != nil {
			return err
		}
		defer from.Close()
		result, err := rest.Import(ctx, from, to)
		summary := fmt.Sprintf("%s: %s copied, %d unchanged, %d soft-deleted",
			human.Count(result.Subjects, "subject"), human.Count(result.Copied, "version"), result.Unchanged, result.Deleted)
		if err != nil {
			return &exit.Error{Err: err, Data: summary, Do: "correct that, and run the command again", Details: result}
		}
		gaps := importGaps(result)
		if len(gaps) > 0 && !*acceptMissing {
			return &exit.Error{
				Err: importFailure(gaps), Data: summary, Details: result,
				Do: "correct that, and run the command again; or add --accept-missing",
			}
		}
		for _, gap := range gaps {
			a.Warn("warning: %s", gap)
		}
		return a.PrintOutcome(result, fmt.Sprint(result.Copied), summary)
	})
}

// importGaps describes what the source has and the target lacks.
func importGaps(result rest.Imported) (gaps []string) {
	if result.Unlisted != "" {
		gaps = append(gaps, result.Unlisted)
	}
	for _, subject := range slices.Sorted(maps.Keys(result.Failed)) {
		gaps = append(gaps, cmp.Or(subject, "the default settings")+": "+result.Failed[subject])
	}
	return gaps
}

func importFailure(gaps []string) error {
	const most = 10 // JSON output has all
	text := strings.Join(gaps[:min(len(gaps), most)], "; ")
	if len(gaps) > most {
		text += fmt.Sprintf("; and %d more", len(gaps)-most)
	}
	return code.New(code.BadRequest, "the import is incomplete: %s", text)
}
