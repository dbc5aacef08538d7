// SPDX-License-Identifier: Apache-2.0

package connect

import (
	"cmp"
	"context"
	"path"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/control"
)

// WithREST runs a command that needs only the REST API.
func (conn *Connector) WithREST(do func(*control.Client) error) error {
	t, err := conn.Target()
	if err != nil {
		return err
	}
	return conn.WithRESTOf(t, do)
}

// WithRESTOf runs do with a client of t's control plane. If that is unreachable, it adds a remedy.
func (conn *Connector) WithRESTOf(t *Target, do func(*control.Client) error) error {
	c, err := conn.REST(t)
	if err != nil {
		return err
	}
	defer c.Close()
	return Reached(do(c), t.HTTP)
}

// WithLog runs a command that needs the REST API and one log's name.
func (conn *Connector) WithLog(name string, do func(c *control.Client, tenant, namespace, log string) error) error {
	t, err := conn.Target()
	if err != nil {
		return err
	}
	conn.names.add(name)
	tenant, namespace, log, err := t.FullName(name)
	if err != nil {
		return err
	}
	return conn.WithRESTOf(t, func(c *control.Client) error { return do(c, tenant, namespace, log) })
}

// WithNamespace runs do on the [TENANT/]NAMESPACE in scope, or on the context's if scope is empty.
func (conn *Connector) WithNamespace(scope []string, do func(c *control.Client, tenant, namespace string) error) error {
	t, err := conn.Target()
	if err != nil {
		return err
	}
	tenant, namespace := t.Tenant, t.Namespace
	if len(scope) == 1 {
		namespace = scope[0]
		if before, after, ok := strings.Cut(scope[0], "/"); ok {
			tenant, namespace = before, after
		}
		if !control.ValidName(tenant) || !control.ValidName(namespace) {
			return exit.Misuse("namespace %q: want NAMESPACE or TENANT/NAMESPACE, each %s", scope[0], control.NameRule)
		}
	}
	return conn.WithRESTOf(t, func(c *control.Client) error { return do(c, tenant, namespace) })
}

// Call is one run of a command on a tenant's resources.
type Call struct {
	control.Tenancy
	Client       *control.Client
	Target       *Target
	Tenant, Name string // from the argument, --tenant and the context
}

// FullName returns TENANT/NAME, or the name alone if there is no tenant.
func (c Call) FullName() string { return path.Join(c.Tenant, c.Name) }

// OnCluster makes cmd call run with its argument, if any, as the name.
func (conn *Connector) OnCluster(cmd *cobra.Command, run func(context.Context, Call) error) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		t, err := conn.Target()
		if err != nil {
			return err
		}
		return conn.WithRESTOf(t, func(c *control.Client) error {
			return run(cmd.Context(), Call{Tenancy: c.Tenancy(), Client: c, Target: t, Name: cmp.Or(args...)})
		})
	}
	return cmd
}

// ScopeFlag defines --tenant for a command that covers the whole cluster when operators run it. The
// result returns the tenant, or "" for all.
func ScopeFlag(cmd *cobra.Command) func(Call) string {
	tenant := cmd.Flags().String("tenant", "", "only this tenant (default: the context's, or all if that is the default tenant)")
	return func(c Call) string {
		if c.Target.Tenant == control.DefaultTenant {
			return *tenant
		}
		return cmp.Or(*tenant, c.Target.Tenant)
	}
}

// CompleteLogs offers the names in the context's namespace. If the cluster does not respond
// promptly, it offers nothing rather than hang the shell.
func (conn *Connector) CompleteLogs(preset string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		const none = cobra.ShellCompDirectiveNoFileComp
		if len(args) > 0 || conn.process.ReadEnvironment(cmd) != nil {
			return nil, none
		}
		t, err := conn.Target()
		if err != nil {
			return nil, none
		}
		conn.global.Timeout = min(conn.global.Timeout, time.Second)
		c, err := conn.REST(t)
		if err != nil {
			return nil, none
		}
		defer c.Close()
		page, err := c.Logs(preset).List(cmd.Context(), t.Tenant, t.Namespace, "", 0)
		if err != nil {
			return nil, none
		}
		names := make([]string, len(page.Items))
		for i := range page.Items {
			names[i] = control.RealName(page.Items[i].Name, page.Items[i].KafkaName)
		}
		return names, none
	}
}

// CompleteStreams offers the streams of the context's namespace.
func (conn *Connector) CompleteStreams(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
	return conn.CompleteLogs(control.PresetStream)(cmd, args, word)
}
