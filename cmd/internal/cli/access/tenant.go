// SPDX-License-Identifier: Apache-2.0

package access

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/control"
)

// onTenant is like OnCluster, but the name is [TENANT/]NAME.
func (a *app) onTenant(cmd *cobra.Command, run func(context.Context, connect.Call) error) *cobra.Command {
	flag := cmd.Flags().String("tenant", "", "tenant (default: the context's)")
	return a.Conn.OnCluster(cmd, func(ctx context.Context, c connect.Call) error {
		// An empty --tenant, as from an unset variable, must not select the operators' tenant.
		explicit := cmd.Flags().Changed("tenant")
		if c.Tenant = c.Target.Tenant; explicit {
			c.Tenant = *flag
		}
		if tenant, name, ok := strings.Cut(c.Name, "/"); ok {
			if explicit && tenant != c.Tenant {
				return exit.Misuse("%s is not in tenant %s", c.Name, c.Tenant)
			}
			c.Tenant, c.Name = tenant, name
		}
		for _, name := range []string{c.Tenant, c.Name}[:1+cmd.Flags().NArg()] {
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
	bind         func(*cobra.Command, func(context.Context, connect.Call) error) *cobra.Command
	open         func(connect.Call) control.Resources[Spec, Doc]
	header       string
	row          func(Doc) []any
}

// command returns a subcommand that takes a name.
func (k resourceKind[Spec, Doc]) command(verb, short string, aliases ...string) *cobra.Command {
	return &cobra.Command{
		Use: verb + " NAME", Short: short, Aliases: aliases, Args: cobra.ExactArgs(1), Annotations: command.Writes(),
		Example: command.Examples(k.noun+" "+verb+" "+k.sample, "", "--output json"),
	}
}

func (k resourceKind[Spec, Doc]) list() *cobra.Command {
	return k.bind(&cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List the " + k.noun + "s", Args: cobra.NoArgs,
		Example: command.Examples(k.noun+" list", "", "--output json"),
	}, func(ctx context.Context, c connect.Call) error {
		return terminal.PrintSequence(k.app.Terminal, k.open(c).All(ctx), k.header, k.row)
	})
}

func (k resourceKind[Spec, Doc]) info() *cobra.Command {
	cmd := k.command("info", "Show a "+k.noun)
	cmd.Annotations = nil
	return k.bind(cmd, func(ctx context.Context, c connect.Call) error {
		doc, err := k.open(c).Get(ctx, c.Name)
		if err != nil {
			return err
		}
		return terminal.PrintItems(k.app.Terminal, []Doc{doc}, k.header, k.row)
	})
}

func (k resourceKind[Spec, Doc]) remove(verb, short string, aliases ...string) *cobra.Command {
	cmd := k.command(verb, short, append(aliases, "rm")...)
	version := ifVersionFlag(cmd)
	return k.bind(cmd, func(ctx context.Context, c connect.Call) error {
		if err := k.open(c).Delete(ctx, c.Name, *version); err != nil {
			return err
		}
		return k.app.PrintOutcome(map[string]string{verb + "d": c.FullName()}, c.Name, fmt.Sprintf("%s %s was %sd", k.noun, c.FullName(), verb))
	})
}

// ready reports the result of creating or updating a resource.
func (k resourceKind[Spec, Doc]) ready(c connect.Call, doc Doc, err error) error {
	if err != nil {
		return err
	}
	return k.app.PrintOutcome(doc, c.Name, k.noun+" "+k.app.Bold(c.FullName())+" is ready")
}

func ifVersionFlag(cmd *cobra.Command) *uint64 {
	return cmd.Flags().Uint64("if-version", 0, "proceed only if the resource has this version")
}

type scopeKind = resourceKind[control.ScopeSpec, control.Scope]

func scopeCommand(k scopeKind) *cobra.Command {
	k.header, k.row = "NAME CREATED", func(s control.Scope) []any { return []any{s.Name, human.TimeOr(s.CreatedAt, "")} }
	create := k.bind(k.command("create", "Create a "+k.noun, "add"), func(ctx context.Context, c connect.Call) error {
		doc, err := k.open(c).Create(ctx, control.ScopeSpec{Name: c.Name})
		return k.ready(c, doc, err)
	})
	return command.Parent(k.noun, "Create, list and delete "+k.noun+"s", create, k.list(), k.info(), k.remove("delete", "Delete an empty "+k.noun))
}

func (a *app) tenantCommand() *cobra.Command {
	return scopeCommand(scopeKind{app: a, noun: "tenant", sample: "acme", bind: a.Conn.OnCluster, open: connect.Call.Tenants})
}

func (a *app) namespaceCommand() *cobra.Command {
	return scopeCommand(scopeKind{
		app: a, noun: "namespace", sample: "acme/prod", bind: a.onTenant,
		open: func(c connect.Call) control.Resources[control.ScopeSpec, control.Scope] {
			return c.Namespaces(c.Tenant)
		},
	})
}
