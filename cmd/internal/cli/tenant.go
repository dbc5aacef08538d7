// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"path"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/control"
)

// tenancyCommands returns the commands that manage tenants and their credentials.
func (a *app) tenancyCommands() []*cobra.Command {
	return []*cobra.Command{
		a.tenantCommand(), a.namespaceCommand(), a.roleCommand(), a.keyCommand(), a.providerCommand(), a.tokenCommand(),
		a.signingKeyCommand(), a.quotaCommand(), a.auditCommand(), a.exportCommand(), a.applyCommand(),
	}
}

// exampleLines returns one example of a command for each list of arguments.
func exampleLines(command string, arguments ...string) string {
	var lines []string
	for _, args := range arguments {
		lines = append(lines, strings.TrimRight("  margay "+command+" "+args, " "))
	}
	return strings.Join(lines, "\n")
}

// tenantCall is one run of a command on a tenant's resources.
type tenantCall struct {
	control.Tenancy
	client       *control.Client
	target       *command.Target
	tenant, name string // from the argument, --tenant and the context
}

func (c tenantCall) fullName() string { return path.Join(c.tenant, c.name) }

// onCluster makes cmd call run with its argument, if any, as the name.
func (a *app) onCluster(cmd *cobra.Command, run func(context.Context, tenantCall) error) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		t, err := a.Target()
		if err != nil {
			return err
		}
		c, err := a.REST(t)
		if err != nil {
			return err
		}
		defer c.Close()
		return command.Reached(run(cmd.Context(), tenantCall{Tenancy: c.Tenancy(), client: c, target: t, name: cmp.Or(args...)}), t.HTTP)
	}
	return cmd
}

// onTenant is like onCluster, but the name is [TENANT/]NAME.
func (a *app) onTenant(cmd *cobra.Command, run func(context.Context, tenantCall) error) *cobra.Command {
	flag := cmd.Flags().String("tenant", "", "tenant (default: the context's)")
	return a.onCluster(cmd, func(ctx context.Context, c tenantCall) error {
		// An empty --tenant, as from an unset variable, must not select the operators' tenant.
		explicit := cmd.Flags().Changed("tenant")
		if c.tenant = c.target.Tenant; explicit {
			c.tenant = *flag
		}
		if tenant, name, ok := strings.Cut(c.name, "/"); ok {
			if explicit && tenant != c.tenant {
				return exit.Misuse("%s is not in tenant %s", c.name, c.tenant)
			}
			c.tenant, c.name = tenant, name
		}
		for _, name := range []string{c.tenant, c.name}[:1+cmd.Flags().NArg()] {
			if !control.ValidName(name) {
				return exit.Misuse("%.100q is not a valid name: %s", name, control.NameRule)
			}
		}
		return run(ctx, c)
	})
}

// resourceKind builds the commands that all kinds of resources have.
type resourceKind[Spec, Doc any] struct {
	app          *app
	noun, sample string
	bind         func(*cobra.Command, func(context.Context, tenantCall) error) *cobra.Command
	open         func(tenantCall) control.Resources[Spec, Doc]
	header       string
	row          func(Doc) []any
}

// command returns a subcommand that takes a name.
func (k resourceKind[Spec, Doc]) command(verb, short string, aliases ...string) *cobra.Command {
	return &cobra.Command{
		Use: verb + " NAME", Short: short, Aliases: aliases, Args: cobra.ExactArgs(1), Annotations: command.Writes(),
		Example: exampleLines(k.noun+" "+verb+" "+k.sample, "", "--output json"),
	}
}

func (k resourceKind[Spec, Doc]) list() *cobra.Command {
	return k.bind(&cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List the " + k.noun + "s", Args: cobra.NoArgs,
		Example: exampleLines(k.noun+" list", "", "--output json"),
	}, func(ctx context.Context, c tenantCall) error {
		return printSequence(k.app, k.open(c).All(ctx), k.header, k.row)
	})
}

func (k resourceKind[Spec, Doc]) info() *cobra.Command {
	cmd := k.command("info", "Show a "+k.noun)
	cmd.Annotations = nil
	return k.bind(cmd, func(ctx context.Context, c tenantCall) error {
		doc, err := k.open(c).Get(ctx, c.name)
		if err != nil {
			return err
		}
		return printItems(k.app, []Doc{doc}, k.header, k.row)
	})
}

func (k resourceKind[Spec, Doc]) remove(verb, short string, aliases ...string) *cobra.Command {
	cmd := k.command(verb, short, append(aliases, "rm")...)
	version := ifVersionFlag(cmd)
	return k.bind(cmd, func(ctx context.Context, c tenantCall) error {
		if err := k.open(c).Delete(ctx, c.name, *version); err != nil {
			return err
		}
		return k.app.PrintOutcome(map[string]string{verb + "d": c.fullName()}, c.name, fmt.Sprintf("%s %s was %sd", k.noun, c.fullName(), verb))
	})
}

// ready reports the result of creating or updating a resource.
func (k resourceKind[Spec, Doc]) ready(c tenantCall, doc Doc, err error) error {
	if err != nil {
		return err
	}
	return k.app.PrintOutcome(doc, c.name, k.noun+" "+k.app.Bold(c.fullName())+" is ready")
}

func ifVersionFlag(cmd *cobra.Command) *uint64 {
	return cmd.Flags().Uint64("if-version", 0, "proceed only if the resource has this version")
}

func printSequence[T any](a *app, seq iter.Seq2[T, error], header string, row func(T) []any) error {
	var all []T
	for item, err := range seq {
		if err != nil {
			return err
		}
		all = append(all, item)
	}
	return printItems(a, all, header, row)
}

// timeOr formats t, or returns absent if it is zero.
func timeOr(t time.Time, absent string) string {
	if t.IsZero() {
		return absent
	}
	return t.Format(time.RFC3339)
}

type scopeKind = resourceKind[control.ScopeSpec, control.Scope]

func scopeCommand(k scopeKind) *cobra.Command {
	k.header, k.row = "NAME CREATED", func(s control.Scope) []any { return []any{s.Name, timeOr(s.CreatedAt, "")} }
	create := k.bind(k.command("create", "Create a "+k.noun, "add"), func(ctx context.Context, c tenantCall) error {
		doc, err := k.open(c).Create(ctx, control.ScopeSpec{Name: c.name})
		return k.ready(c, doc, err)
	})
	return parentCommand(k.noun, "Create, list and delete "+k.noun+"s", create, k.list(), k.info(), k.remove("delete", "Delete an empty "+k.noun))
}

func (a *app) tenantCommand() *cobra.Command {
	return scopeCommand(scopeKind{app: a, noun: "tenant", sample: "acme", bind: a.onCluster, open: tenantCall.Tenants})
}

func (a *app) namespaceCommand() *cobra.Command {
	return scopeCommand(scopeKind{
		app: a, noun: "namespace", sample: "acme/prod", bind: a.onTenant,
		open: func(c tenantCall) control.Resources[control.ScopeSpec, control.Scope] { return c.Namespaces(c.tenant) },
	})
}
