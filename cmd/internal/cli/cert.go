// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"path/filepath"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/exit"
	"margay.dev/controlplane/identity"
)

func (a *app) certCommand() *cobra.Command {
	var dir, cluster string
	var hosts []string
	cmd := &cobra.Command{
		Use:   "cert NAME...",
		Short: "Create a cluster's CA and node certificates",
		Long: `Write NAME.crt and NAME.key for each broker or control-plane instance. If the directory has no CA,
first create ca.crt, ca.key and controlplane.secret. An existing CA is never replaced.

A certificate is valid for two years, for NAME, every --host and the loopback addresses. To renew
it, run the same command again.

Copy ca.crt, NAME.crt and NAME.key to each node. Copy controlplane.secret to control-plane hosts
only. No node needs ca.key.`,
		Example: `  margay cert --dir certs cp1 b1 b2 b3
  margay cert --dir certs --host b1.example.com --host 192.0.2.1 b1`,
		Args:        cobra.MinimumNArgs(1),
		Annotations: writes(),
		RunE:        func(_ *cobra.Command, names []string) error { return a.cert(dir, cluster, names, hosts) },
	}
	cmd.Flags().StringVar(&dir, "dir", "certs", "directory of the CA and the certificates")
	cmd.Flags().StringVar(&cluster, "cluster", "", "name of the cluster, stored in a new CA (default random)")
	cmd.Flags().StringSliceVar(&hosts, "host", nil, "additional host name or IP address of the nodes; may be repeated")
	return cmd
}

func (a *app) cert(dir, cluster string, names, hosts []string) error {
	for _, name := range names {
		if err := identity.CheckNode(name, hosts...); err != nil {
			return exit.Misuse("%w", err)
		}
	}
	refused := func(err error) error {
		return &exit.Error{Err: err, Code: exit.Refused, Do: "check --dir and --cluster; issuing a certificate needs ca.crt and ca.key"}
	}
	created, err := identity.CreateCA(dir, cluster)
	if err != nil {
		return refused(err)
	}
	if created {
		if err := a.printCertificate(dir, "ca"); err != nil {
			return err
		}
	}
	for _, name := range names {
		if err := identity.IssueNode(dir, name, hosts...); err != nil {
			return refused(err)
		}
		if err := a.printCertificate(dir, name); err != nil {
			return err
		}
	}
	return nil
}

func (a *app) printCertificate(dir, name string) error {
	cert, key := filepath.Join(dir, name+".crt"), filepath.Join(dir, name+".key")
	return a.printOutcome(map[string]string{"name": name, "certificate": cert, "key": key}, cert, "wrote "+cert+" and "+key)
}
