// SPDX-License-Identifier: Apache-2.0

// Package schema implements `margay schema`, which registers, checks, lists and imports the
// subjects of a schema registry.
package schema

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/family"
	"margay.dev/cmd/internal/cli/registries"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/cli/warn"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/schemas"
	"margay.dev/schemas/rest"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// scopeWait is short, because the registry also works while the control plane is down.
const scopeWait = 3 * time.Second

func (a *app) schemaCommand() *cobra.Command {
	cmd := command.Parent("schema", "Register, check and show the schemas of records",
		a.schemaListCommand(), a.schemaShowCommand(), a.schemaRegisterCommand(), a.schemaCheckCommand(),
		a.schemaConfigCommand(), a.schemaDeleteCommand(), a.schemaImportCommand())
	cmd.Long = `Manage the Avro, Protobuf and JSON schemas in a registry: the cluster's own ('margay serve
--schema-registry'), or any other with Confluent's REST API ('margay context registry').

A subject holds the versions of one schema. Serializers name it TOPIC-value or TOPIC-key.`
	return cmd
}

// onRegistry makes cmd call run with the registry of a namespace. A first argument is the subject, unless
// the usage line calls it something else.
func (a *app) onRegistry(cmd *cobra.Command, run func(ctx context.Context, c *rest.Client, args []string) error) *cobra.Command {
	namespace := cmd.Flags().String("namespace", "", "[TENANT/]NAMESPACE in the cluster's own registry (default: the context's)")
	a.registries.AddFlags(cmd)
	hasSubject := strings.Contains(cmd.Use, "SUBJECT")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		subject := ""
		if hasSubject && len(args) > 0 {
			subject = args[0]
			if err := registries.CheckSubject(subject); err != nil {
				return err
			}
		}
		c, err := a.registryOf(*namespace, cmd.Flags().Changed("namespace"))
		if err != nil {
			return err
		}
		defer c.Close()
		if *namespace != "" {
			a.warnOfMistypedNamespace(cmd.Context(), *namespace)
		}
		return registries.AboutSubject(subject, run(cmd.Context(), c, args))
	}
	if hasSubject {
		cmd.ValidArgsFunction = a.completeSubjects(namespace)
	}
	return cmd
}

// warnOfMistypedNamespace asks the control plane, because the registry serves any namespace that a grant covers.
func (a *app) warnOfMistypedNamespace(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(ctx, min(a.Global.Timeout, scopeWait))
	defer cancel()
	_ = a.Conn.WithLog(name+"/any", func(c *control.Client, tenant, namespace, _ string) error { // the command works without it
		warn.OfMissingScope(ctx, a.Terminal, c, tenant, namespace)
		return nil
	})
}

func (a *app) registryOf(namespace string, given bool) (*rest.Client, error) {
	if !given {
		return a.registries.ForLog("any")
	}
	levels := strings.Split(namespace, "/")
	if len(levels) > 2 || slices.ContainsFunc(levels, func(l string) bool { return !control.ValidName(l) }) {
		return nil, exit.Misuse("--namespace %.100q: want [TENANT/]NAMESPACE, each of %s", namespace, control.NameRule)
	}
	c, err := a.registries.ForLog(namespace + "/any")
	if err == nil && !c.Builtin() {
		c.Close()
		return nil, exit.Misuse("--namespace: an external registry has no namespaces")
	}
	return c, err
}

func (a *app) completeSubjects(namespace *string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 || a.Process.ReadEnvironment(cmd) != nil {
			return nil, cobra.ShellCompDirectiveDefault
		}
		a.Global.Timeout = min(a.Global.Timeout, time.Second)
		c, err := a.registryOf(*namespace, *namespace != "")
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		defer c.Close()
		subjects, _ := c.Subjects(cmd.Context(), false) // a shell has no place for an error
		return subjects, cobra.ShellCompDirectiveNoFileComp
	}
}

func (a *app) schemaListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list [SUBJECT]", Aliases: []string{"ls"}, Short: "List the subjects, or the versions of one", Args: cobra.MaximumNArgs(1),
		Example: command.Examples("schema list", "", "orders-value --deleted"),
	}
	deleted := cmd.Flags().Bool("deleted", false, "also list what is soft-deleted")
	return a.onRegistry(cmd, func(ctx context.Context, c *rest.Client, args []string) error {
		if len(args) == 1 {
			return a.listVersions(ctx, c, args[0], *deleted)
		}
		return a.listSubjects(ctx, c, *deleted)
	})
}

type subjectView struct {
	Subject string `json:"subject"`
	Deleted bool   `json:"deleted,omitempty"`
}

func (a *app) listSubjects(ctx context.Context, c *rest.Client, deleted bool) error {
	all, err := c.Subjects(ctx, deleted)
	live := all
	if err == nil && deleted {
		live, err = c.Subjects(ctx, false)
	}
	if err != nil {
		return err
	}
	if len(all) == 0 {
		a.Note("no subjects yet: a serializer or `margay schema register` creates one")
	}
	views := make([]subjectView, len(all))
	for i, subject := range all {
		_, isLive := slices.BinarySearch(live, subject)
		views[i] = subjectView{subject, !isLive}
	}
	if deleted {
		return terminal.PrintItems(a.Terminal, views, "SUBJECT STATE", func(v subjectView) []any { return []any{v.Subject, stateOf(v.Deleted)} })
	}
	return terminal.PrintItems(a.Terminal, views, "SUBJECT", func(v subjectView) []any { return []any{v.Subject} })
}

func stateOf(deleted bool) string {
	if deleted {
		return "deleted"
	}
	return "active"
}

// versionView is a version in JSON.
type versionView struct {
	Subject    string              `json:"subject,omitempty"`
	Version    int                 `json:"version,omitempty"`
	ID         int32               `json:"id,omitempty"`
	GUID       string              `json:"guid,omitempty"`
	Format     schemas.Format      `json:"format"`
	Deleted    bool                `json:"deleted,omitempty"`
	References []schemas.Reference `json:"references,omitempty"`
	Metadata   json.RawMessage     `json:"metadata,omitempty"`
	Schema     string              `json:"schema"`
}

func viewVersion(v *rest.Version) versionView {
	return versionView{
		Subject: v.Subject, Version: v.Version, ID: v.ID, GUID: v.GUID, Format: v.Format,
		References: v.References, Metadata: v.Metadata, Schema: v.Schema,
	}
}

func (a *app) listVersions(ctx context.Context, c *rest.Client, subject string, deleted bool) error {
	all, err := c.Versions(ctx, subject, deleted)
	if err != nil {
		return err
	}
	live, err := c.Versions(ctx, subject, false)
	if err != nil && !errors.Is(err, code.NotFound) {
		return err
	}
	var views []versionView
	for _, number := range all {
		v, err := c.Version(ctx, subject, number, true)
		if err != nil {
			return err
		}
		view := viewVersion(v)
		view.Deleted = !slices.Contains(live, number)
		views = append(views, view)
	}
	return terminal.PrintItems(a.Terminal, views, "VERSION ID FORMAT STATE", func(v versionView) []any {
		return []any{v.Version, v.ID, v.Format, stateOf(v.Deleted)}
	})
}

func (a *app) schemaShowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "show SUBJECT|--id ID", Short: "Print a schema", Args: cobra.MaximumNArgs(1),
		Long:    "Print a subject's newest schema, another version of it, or the schema that records name by an id.\nRaw output is the schema as it was registered.",
		Example: command.Examples("schema show", "orders-value", "orders-value --version 1 --output raw", "--id 17"),
	}
	version := cmd.Flags().Int("version", 0, "the version, which may be soft-deleted (default: the newest)")
	id := cmd.Flags().String("id", "", "the schema's id or GUID, instead of a subject")
	return a.onRegistry(cmd, func(ctx context.Context, c *rest.Client, args []string) (err error) {
		var v *rest.Version
		numbered := cmd.Flags().Changed("version")
		switch {
		case (len(args) == 1) == cmd.Flags().Changed("id") || (numbered && len(args) == 0):
			return exit.Misuse("give either SUBJECT, with or without --version, or --id")
		case len(args) == 0:
			parsed, invalid := rest.ParseID(*id)
			if invalid != nil {
				return exit.Misuse("--id: %s", command.Message(invalid))
			}
			v, err = c.ByID(ctx, parsed)
		case !numbered:
			v, err = c.Version(ctx, args[0], rest.Latest, false)
		case *version < 1:
			return exit.Misuse("--version %d: want at least 1", *version)
		default:
			v, err = c.Version(ctx, args[0], *version, true)
		}
		if err != nil {
			return err
		}
		return a.printSchema(v)
	})
}

func (a *app) printSchema(v *rest.Version) error {
	text := strings.TrimRight(v.Schema, "\r\n")
	if a.Format() != output.Text {
		return a.PrintOutcome(viewVersion(v), text, "")
	}
	about := fmt.Sprintf("id %d, %s", v.ID, v.Format)
	if v.Subject != "" {
		about = fmt.Sprintf("%s version %d, %s", a.Bold(v.Subject), v.Version, about)
	}
	for _, r := range v.References {
		about += a.Lines("\n") + "references " + r.Name + "=" + r.Subject + ":" + strconv.Itoa(r.Version)
	}
	var indented bytes.Buffer
	if !strings.Contains(text, "\n") && json.Indent(&indented, []byte(text), "", "  ") == nil {
		text = indented.String() // serializers register one long line
	}
	return a.Line("%s\n%s", about, a.Lines(strings.ReplaceAll(text, "\r\n", "\n")))
}

type app struct {
	*family.Base
	registries *registries.Opener
}

// Commands returns the package's top-level commands.
func Commands(base *family.Base, registries *registries.Opener) []*cobra.Command {
	a := &app{Base: base, registries: registries}
	return []*cobra.Command{a.schemaCommand()}
}
