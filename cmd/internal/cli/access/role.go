// SPDX-License-Identifier: Apache-2.0

package access

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/warn"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const grantHelp = `A grant is ACTIONS:RESOURCE[:PATTERNS], with commas between actions and between patterns.

  ACTIONS   publish, subscribe, consume, read, write, manage (logs), admin (the tenant), metrics,
            backup (read everything) or *
  RESOURCE  NAMESPACE/LOG, where either may be *; a lone * is the whole tenant. LOG may be a prefix
            such as shop-*, or a Kafka topic's name. Only the default tenant's grants may name another
            tenant: */*/* is the whole cluster
  PATTERNS  the record keys that publish, subscribe or consume is limited to. {id} is the caller's
            name. For publish, a leading ! excludes a pattern`

// grantList is a repeatable flag.
type grantList []token.Grant

func grantFlag(cmd *cobra.Command, grants *[]token.Grant) {
	cmd.Long = strings.TrimSpace(cmd.Short+". "+cmd.Long) + "\n\n" + grantHelp
	cmd.Flags().Var((*grantList)(grants), "grant", "a permission, such as publish:prod/orders; repeatable")
}

func (l *grantList) Type() string { return "grant" }

func (l *grantList) Set(s string) error {
	g, err := token.ParseGrant(s)
	*l = append(*l, g)
	return err
}

func (l *grantList) String() string {
	var texts []string
	for _, g := range *l {
		texts = append(texts, token.FormatGrant(g))
	}
	return strings.Join(texts, " ")
}

func (a *app) roleCommand() *cobra.Command {
	k := resourceKind[control.RoleSpec, control.Role]{
		app: a, noun: "role", sample: "acme/device", bind: a.onTenant, header: "NAME VERSION GRANTS",
		open: func(c connect.Call) control.Resources[control.RoleSpec, control.Role] {
			return c.Roles(c.Tenant)
		},
		row: func(r control.Role) []any { return []any{r.Name, r.Version, (*grantList)(&r.Grants)} },
	}
	create, update := k.command("create", "Create a role", "add"), k.command("update", "Replace the grants of a role")
	update.Long = "If a grant is removed, tokens that have the role are revoked."
	var grants []token.Grant
	for _, cmd := range []*cobra.Command{create, update} {
		grantFlag(cmd, &grants)
		cmd.Example = command.Examples("role "+cmd.Name(),
			"acme/device --grant 'publish:prod/telemetry:device/{id}/#'", "reader --tenant acme --grant 'subscribe,read:prod/*'")
	}
	version := ifVersionFlag(update)
	a.onTenant(create, func(ctx context.Context, c connect.Call) error {
		doc, err := c.Roles(c.Tenant).Create(ctx, control.RoleSpec{Name: c.Name, Grants: grants})
		warn.FromServer(a.Terminal, doc.Warnings)
		return k.ready(c, doc, err)
	})
	a.onTenant(update, func(ctx context.Context, c connect.Call) error {
		if len(grants) == 0 {
			return exit.Misuse("give every grant that the role should have with --grant")
		}
		doc, err := c.Roles(c.Tenant).Replace(ctx, c.Name, *version, control.RoleSpec{Name: c.Name, Grants: grants})
		warn.FromServer(a.Terminal, doc.Warnings)
		return k.ready(c, doc, err)
	})
	return command.Parent("role", "Manage named sets of grants", create, update, k.list(), k.info(), k.remove("delete", "Delete an unused role"))
}
