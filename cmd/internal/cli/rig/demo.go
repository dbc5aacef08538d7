// SPDX-License-Identifier: Apache-2.0

package rig

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/demo"
)

func (a *app) demoCommand() *cobra.Command {
	var stay, tls, cluster bool
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Publish 10,000 records, kill a server half way, and verify every record",
		Long: `Start a node, publish 10,000 records while tailing them, kill the node half way with SIGKILL, restart
it, and compare the stored records with the acknowledged ones, byte for byte.

With --cluster, start three brokers and read the records as a stream, a cache and a queue. The demo
stops the control plane, kills a leader and prints the failover time. It then restarts both and
verifies all three replicas.

The demo uses free ports and a temporary directory, which it removes. It exits 0 only if every
acknowledged record is stored once and unchanged.`,
		Example: `  margay demo
  margay demo --cluster
  margay demo --stay
  margay demo --tls`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return demo.Run(cmd.Context(), demo.Config{
				Executable: a.Process.Executable, Margay: a.Process.Self(), Cluster: cluster, Stay: stay, TLS: tls, Printer: a.Printer,
			})
		},
	}
	cmd.Flags().BoolVar(&cluster, "cluster", false, "run three brokers and kill a leader")
	cmd.Flags().BoolVar(&stay, "stay", false, "keep the servers running afterwards, for you to try")
	cmd.Flags().BoolVar(&tls, "tls", false, "use TLS over TCP instead of QUIC")
	return cmd
}
