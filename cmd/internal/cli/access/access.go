// SPDX-License-Identifier: Apache-2.0

// Package access implements the commands that manage tenants, their credentials and quotas, the
// audit log, and the cluster's CA.
package access

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/terminal"
)

// app holds what the package's commands use.
type app struct {
	*terminal.Terminal
	conn *connect.Connector
}

// Commands returns the package's top-level commands.
func Commands(term *terminal.Terminal, conn *connect.Connector) []*cobra.Command {
	a := &app{Terminal: term, conn: conn}
	return []*cobra.Command{
		a.tenantCommand(),
		a.namespaceCommand(),
		a.roleCommand(),
		a.keyCommand(),
		a.providerCommand(),
		a.tokenCommand(),
		a.signingKeyCommand(),
		a.quotaCommand(),
		a.auditCommand(),
		a.caCommand(),
	}
}
