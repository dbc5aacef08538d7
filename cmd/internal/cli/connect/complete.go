// SPDX-License-Identifier: Apache-2.0

package connect

import (
	"time"

	"github.com/spf13/cobra"

	"margay.dev/wire/control"
)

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
