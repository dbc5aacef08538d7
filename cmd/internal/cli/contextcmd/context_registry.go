// SPDX-License-Identifier: Apache-2.0

package contextcmd

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/registries"
	"margay.dev/cmd/internal/exit"
)

func (a *app) contextRegistryCommand() *cobra.Command {
	var flags registries.Flags
	var builtin, remove bool
	cmd := &cobra.Command{
		Use:   "registry URL|--remove",
		Short: "Name the schema registry of the context in use",
		Long: `Name the registry that --decode, --schema and 'margay schema' use. The contexts of 'margay serve' and
'margay cluster up' already have that of --schema-registry. Several URLs, separated by commas, are
tried in turn.

With --builtin, the URLs are those of the cluster's own brokers, which get the context's API key. Any
other registry never gets it.

` + registries.LoginHelp,
		Example: command.Examples("context registry", "https://b1:8081,https://b2:8081 --builtin",
			"https://reader@registry.example.com --password-file ./password", "--remove"),
		Args: cobra.MaximumNArgs(1), Annotations: command.Writes(),
	}
	cmd.Flags().BoolVar(&builtin, "builtin", false, "the registry is the cluster's own")
	cmd.Flags().BoolVar(&remove, "remove", false, "remove the context's registry")
	cmd.Flags().StringVar(&flags.CAFile, "registry-ca", "", "file of an external registry's CA certificates (default: the system's)")
	passwordFile := registries.AddPasswordFileFlag(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		external := flags.CAFile != "" || *passwordFile != ""
		switch {
		case remove == (len(args) == 1):
			return exit.Misuse("give either URL or --remove")
		case external && (remove || builtin), remove && builtin:
			return exit.Misuse("--builtin and --remove exclude each other, --registry-ca and --password-file")
		case remove:
			return a.Conn.SetRegistry(nil)
		}
		flags.URL = args[0]
		r, err := a.registries.External(flags, *passwordFile)
		if err != nil {
			return err
		}
		r.Builtin, r.Chosen = builtin, true
		c, err := a.registries.Open(r, "") // it checks the URLs and the CA
		if err != nil {
			return err
		}
		c.Close()
		return a.Conn.SetRegistry(r)
	}
	return cmd
}
