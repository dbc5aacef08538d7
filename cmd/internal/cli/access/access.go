// SPDX-License-Identifier: Apache-2.0

// Package access implements the commands that manage tenants, their credentials and quotas, the
// audit log, and the cluster's CA.
package access

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/family"
)

type app struct{ *family.Base }

// Commands returns the package's top-level commands.
func Commands(base *family.Base) []*cobra.Command {
	a := &app{Base: base}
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
