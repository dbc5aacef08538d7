// SPDX-License-Identifier: Apache-2.0

package operate

import (
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/wire/control"
)

func (a *app) connectionCommand() *cobra.Command {
	var tenant string
	// run passes on the tenant to act on. An operator's context stands for all tenants.
	run := func(do func(c *control.Client, tenant string) error) error {
		t, err := a.Conn.Target()
		if err != nil {
			return err
		}
		if tenant == "" && t.Tenant != control.DefaultTenant {
			tenant = t.Tenant
		}
		return a.Conn.WithREST(func(c *control.Client) error { return do(c, tenant) })
	}
	list := &cobra.Command{
		Use:     "list",
		Short:   "List the clients' connections to all brokers",
		Example: "  margay connection list\n  margay connection list --tenant acme --output json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return run(func(c *control.Client, tenant string) error {
				all, unreachable, err := c.Connections(cmd.Context(), tenant)
				if err != nil {
					return err
				}
				if len(unreachable) > 0 {
					a.Note("the list is incomplete: no response from %s", strings.Join(unreachable, ", "))
				}
				return terminal.PrintItems(a.Terminal, all, "ID TENANT SUBJECT REMOTE CONNECTED SUBSCRIPTIONS PUBLISHED", func(c control.ConnectionDocument) []any {
					return []any{c.ID, c.Tenant, c.Subject, c.Remote, c.Connected.Format(time.RFC3339), c.Subscriptions, c.PublishedBytes}
				})
			})
		},
	}
	closeOne := &cobra.Command{
		Use:         "close ID",
		Short:       "Close a connection; the client can reconnect unless its key is revoked",
		Example:     "  margay connection close b1:3fa2-17\n  margay connection close b1:3fa2-17 --tenant acme",
		Args:        cobra.ExactArgs(1),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, args []string) error {
			return run(func(c *control.Client, tenant string) error {
				if err := c.CloseConnection(cmd.Context(), tenant, args[0]); err != nil {
					return err
				}
				return a.PrintOutcome(map[string]any{"closed": args[0]}, args[0], "closed connection "+a.Bold(args[0]))
			})
		},
	}
	for _, cmd := range []*cobra.Command{list, closeOne} {
		cmd.Flags().StringVar(&tenant, "tenant", "", "tenant of the connections (default: the context's, or all for an operator)")
	}
	return command.Parent("connection", "List and close client connections", list, closeOne)
}
