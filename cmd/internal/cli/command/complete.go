// SPDX-License-Identifier: Apache-2.0

package command

import (
	"time"

	"github.com/spf13/cobra"

	"margay.dev/wire/control"
)

// CompleteLogs offers the names in the context's namespace. If the cluster does not respond
// promptly, it offers nothing rather than hang the shell.
func (a *App) CompleteLogs(preset string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		const none = cobra.ShellCompDirectiveNoFileComp
		if len(args) > 0 || a.ReadEnvironment(cmd) != nil {
			return nil, none
		}
		t, err := a.Target()
		if err != nil {
			return nil, none
		}
		a.Global.Timeout = min(a.Global.Timeout, time.Second)
		c, err := a.REST(t)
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
