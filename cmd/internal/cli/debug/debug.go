// SPDX-License-Identifier: Apache-2.0

// Package debug implements `margay debug`, which changes a running process's log level and takes
// its profiles.
package debug

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/family"
	"margay.dev/cmd/internal/contexts"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/supervisor"
	"margay.dev/wire/control"
)

type app struct{ *family.Base }

// Commands returns the package's top-level commands.
func Commands(base *family.Base) []*cobra.Command {
	a := &app{Base: base}
	return []*cobra.Command{a.debugCommand()}
}

func (a *app) debugCommand() *cobra.Command {
	var node string
	cmd := &cobra.Command{
		Use:   "debug",
		Short: "Profile a running node or change its log level",
		Long: `Inspect a running node. These commands need permission to manage the node. In a cluster of joined
nodes, choose one with --node. Otherwise they use the first that responds. For a profile, --node may
also name a broker of "margay cluster up".`,
		Example: `  margay debug log-level
  margay debug profile cpu --seconds 10
  margay debug profile heap --node b`,
		Args: cobra.ArbitraryArgs,
		RunE: command.Group,
	}
	cmd.PersistentFlags().StringVar(&node, "node", "", "name of the node to inspect")
	cmd.AddCommand(a.debugLogLevelCommand(&node), a.debugProfileCommand(&node))
	return cmd
}

func (a *app) debugLogLevelCommand(node *string) *cobra.Command {
	return &cobra.Command{
		Use:   "log-level [LEVEL]",
		Short: "Print or change a node's log level",
		Long: `Print a node's log level, or set it to debug, info, warn or error. A change applies immediately. A
reload (SIGHUP) or a restart restores the level from the node's configuration.`,
		Example: `  margay debug log-level
  margay debug log-level debug`,
		Args:        cobra.MaximumNArgs(1),
		ValidArgs:   control.LogLevels(),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, args []string) error {
			level := ""
			if len(args) == 1 {
				level = args[0]
				if err := new(control.LogLevel).UnmarshalText([]byte(level)); err != nil {
					return &exit.Error{Err: fmt.Errorf("LEVEL %w", err), Code: exit.Usage, Do: "give one of these levels, or no argument to print the current level"}
				}
			}
			return a.debugLogLevel(cmd.Context(), *node, level)
		},
	}
}

func (a *app) debugLogLevel(ctx context.Context, node, level string) error {
	t, err := a.debugTarget(ctx, node, false)
	if err != nil {
		return err
	}
	return a.Conn.WithRESTOf(t, func(c *control.Client) (err error) {
		var got control.LogLevelDocument
		if level == "" {
			got, err = c.LogLevel(ctx)
		} else {
			got, err = c.SetLogLevel(ctx, level)
		}
		if err != nil {
			return err
		}
		return a.PrintOutcome(got, got.Level, "the node logs "+got.Level+" and above")
	})
}

const profileOfBroker = "name a broker's HTTP port, as in MARGAY_TOKEN=$(margay token) margay --address http://127.0.0.1:7421 ..."

// debugTarget returns the target of a debug command. If node is not empty, the target leads only to that node.
// A separate broker serves only profiles.
func (a *app) debugTarget(ctx context.Context, node string, profile bool) (*connect.Target, error) {
	t, err := a.Conn.Target()
	if err != nil || node == "" {
		return t, err
	}
	c, err := a.Conn.REST(t)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return nil, connect.Reached(err, t.HTTP)
	}
	i := slices.IndexFunc(nodes, func(n control.NodeDocument) bool { return n.Name == node })
	switch {
	case i < 0:
		return nil, &exit.Error{Err: fmt.Errorf("node %.100q does not exist", node), Code: exit.NotThere, Do: "list the nodes with `margay node list`"}
	case nodes[i].ControlAddress != "":
		t.HTTP = "https://" + nodes[i].ControlAddress
	case nodes[i].PeerAddress == "": // a single node, and so the target already
	case profile:
		if t.HTTP = a.localBrokerURL(ctx, &nodes[i]); t.HTTP == "" {
			return nil, &exit.Error{Err: fmt.Errorf("--node: the cluster does not report an HTTP address of %s", node), Code: exit.Usage, Do: profileOfBroker}
		}
	default:
		return nil, &exit.Error{
			Err: fmt.Errorf("--node: %s is a separate broker, which has no route for its log level", node), Code: exit.Usage,
			Do: "change log.level in its configuration, and send it SIGHUP",
		}
	}
	// With a key, the client would learn the other nodes from its token, and fail over to them. The node
	// may also be unable to issue a token, which is a reason to profile it.
	login, err := c.Token(ctx)
	if err != nil {
		return nil, connect.Reached(err, t.HTTP)
	}
	t.Token, t.APIKey = login.Token, ""
	return t, nil
}

// localBrokerURL returns the HTTP port of a broker that `margay cluster up` runs in its default directory, or "".
func (a *app) localBrokerURL(ctx context.Context, n *control.NodeDocument) string {
	dir, err := contexts.ClusterDir(a.Process.Getenv)
	if err != nil {
		return ""
	}
	processes, _ := supervisor.Do(ctx, dir, "status") // none if no cluster runs
	for _, p := range processes {
		if p.Name == n.Name && p.Address == n.Address { // the name alone could be another cluster's
			return p.HTTP
		}
	}
	return ""
}

// firstLocalBroker returns the name of the target's first running broker of a local cluster, or "".
func (a *app) firstLocalBroker(ctx context.Context, c *control.Client) string {
	nodes, _ := c.Nodes(ctx) // the caller reports its own error
	for i := range nodes {
		if nodes[i].State != control.NodeDown && a.localBrokerURL(ctx, &nodes[i]) != "" {
			return nodes[i].Name
		}
	}
	return ""
}
