// SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/config"
	"margay.dev/cmd/internal/exit"
	"margay.dev/node"
)

// brokerHTTP is a broker's default HTTP address. It leaves port 7421 to a control plane on the same host.
const brokerHTTP = "127.0.0.1:7423"

// brokerFlags are the settings that have a flag on `margay broker` only.
var brokerFlags = []struct{ name, path, usage string }{
	{"name", "cluster.name", "name of this broker, as in its certificate (required)"},
	{"controlplane", "cluster.controlplanes", "comma-separated URLs of all control plane instances (required)"},
	{"certs", "cluster.certs", "directory with ca.crt, NAME.crt and NAME.key (required)"},
	{"rack", "cluster.rack", "failure domain; the replicas of a shard are spread over racks"},
	{"peer-listen", "cluster.peer_listen", "address for other brokers (default: --listen with its port plus 2)"},
}

func (a *app) brokerCommand() *cobra.Command {
	var f configFlags
	var faults string
	cmd := &cobra.Command{
		Use:   "broker",
		Short: "Run one broker of a cluster",
		Long: `Run a broker that registers with a control plane, replicates shards and serves clients. Create its
certificate with "margay cert". The first start waits for the control plane. Later starts use the
saved catalog if the control plane is unreachable. Probes and metrics are at ` + brokerHTTP + ` by default.

` + serverHelp,
		Example: `  margay broker --name b1 --certs ./certs --controlplane https://10.0.0.1:7421 --listen 0.0.0.0:7420
  margay broker --config broker.yaml --advertise b1.example.com`,
		Args:        cobra.NoArgs,
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, load, err := a.configuration(cmd, &f)
			if err != nil {
				return err
			}
			if err := checkMembership(r.Config); err != nil {
				return err
			}
			if slices.ContainsFunc(r.Settings, func(s config.Setting) bool { return s.Path == "http" && s.From == config.Default }) {
				r.Config.HTTP = brokerHTTP
			}
			return a.runNode(cmd.Context(), newServing(a, r, load), nil, faults, func(info node.Info, data string) error {
				return errors.Join(a.printBroker(r.Config.Cluster.Name, info, data), a.Flush())
			})
		},
	}
	f.define(cmd)
	for _, own := range brokerFlags {
		cmd.Flags().String(own.name, "", own.usage)
	}
	cmd.Flags().StringVar(&faults, "faults", "", "fault table of a local cluster")
	cmd.Flag("faults").Hidden = true
	return cmd
}

func checkMembership(cfg *config.Config) error {
	c := cfg.Cluster
	switch {
	case c.Name == "" || c.Certs == "" || len(c.ControlPlanes) == 0:
		return exit.Misuse("a broker needs --name, --certs and --controlplane, or the same settings under cluster")
	case len(cfg.TLS.Names) > 0:
		return exit.Misuse("tls.names applies to serve: add names to a broker's certificate with `margay cert --host`")
	}
	return checkPeerTransport(cfg)
}

func checkPeerTransport(cfg *config.Config) error {
	if cfg.Cluster.PeerTransport == "tls" && !cfg.TCP {
		return exit.Misuse("cluster.peer_transport tls needs tcp: true, because publishes are forwarded to the client port")
	}
	return nil
}

func (a *app) printBroker(name string, info node.Info, data string) error {
	address := connect.Scheme + info.Address
	document := map[string]any{"name": name, "address": address, "http": info.HTTP, "data": data, "pid": os.Getpid()}
	text := fmt.Sprintf("broker %s serves at %s, probes and metrics at %s, data in %s", name, a.Bold(address), info.HTTP, data)
	return a.PrintOutcome(document, address, text)
}
