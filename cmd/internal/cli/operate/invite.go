// SPDX-License-Identifier: Apache-2.0

package operate

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// foundingWait bounds the wait for a single node to return as a cluster.
const foundingWait = 30 * time.Second

func (a *app) inviteCommand() *cobra.Command {
	r := control.InvitationRequest{TTL: control.Duration(time.Hour)}
	cmd := &cobra.Command{
		Use:   "invite",
		Short: "Print the command with which other hosts join this node",
		Long: `Create an invitation, and print the command that joins with it. The token is shown only once. A node
that uses it becomes a fully trusted member, with access to all records and keys.

The first invitation turns a single node into a cluster, permanently. The node keeps its data and
clients, restarts its broker, and opens two more ports. With the third node, the catalog and every log
that did not ask for one replica get three.`,
		Example:     "  margay node invite --count 2\n  margay node invite --ttl 10m --output raw",
		Args:        cobra.NoArgs,
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if r.Count < 1 || r.TTL <= 0 {
				return exit.Misuse("--count and --ttl must be above zero")
			}
			return a.Conn.WithREST(func(c *control.Client) error { return a.invite(cmd.Context(), c, r) })
		},
	}
	cmd.Flags().IntVar(&r.Count, "count", 1, "number of nodes that may join")
	cmd.Flags().Var((*command.Duration)(&r.TTL), "ttl", "time until the invitation expires, at most 7d")
	cmd.Flags().BoolVar(&r.DiscardMemory, "discard-memory", false, "accept that the first invitation empties the node's memory logs")
	cmd.AddCommand(a.inviteListCommand(), a.inviteRevokeCommand())
	return cmd
}

func (a *app) invite(ctx context.Context, c *control.Client, r control.InvitationRequest) error {
	nodes, _ := c.Nodes(ctx) // Invite reports a failure
	first := !slices.ContainsFunc(nodes, func(n control.NodeDocument) bool { return n.Voter })
	// The status comes first, because it is incomplete while a single node returns as a cluster.
	status, _ := c.Status(ctx)
	i, err := c.Invite(ctx, r)
	if errors.Is(err, code.NotFound) {
		return &exit.Error{
			Err: errors.New("this control plane has no invitations: it runs separately"), Code: exit.Refused,
			Do: "add a broker with `margay cert` and `margay broker`",
		}
	} else if err != nil {
		return err
	}
	if first {
		a.Warn("This node is now a cluster. Before other nodes join, " +
			"run `margay stream update LOG --replicas 1` for each log that must keep one copy.")
	}
	if !awaitVoter(ctx, c) {
		a.Warn("warning: the node has not yet returned as a cluster; see its log")
	}
	if host, _, _ := net.SplitHostPort(i.Addresses[0]); connect.IsLoopbackHost(host) {
		a.Warn("warning: only this machine can reach %s. For other hosts, restart the node with --listen 0.0.0.0:7420 "+
			"--advertise HOST, and invite again.", i.Addresses[0])
	}
	if status.Tier != nil {
		a.Warn("Streams are tiered. Start the new node with tier.url %q%s. Until it can use the store, other nodes lead those streams.",
			status.Tier.Store, storeNeeds(status.Tier.Store))
	}
	// Other users of a host can read a process's arguments, but not its environment.
	return a.PrintOutcome(i, i.Token, "MARGAY_JOIN="+i.Token+" margay serve")
}

// storeNeeds describes what a node needs in addition to the store's URL.
func storeNeeds(url string) string {
	if strings.HasPrefix(url, "file:") {
		return " (--set or --config), and mount that directory"
	}
	return ", this node's tier.endpoint, tier.region and other tier settings, and credentials (--set or --config)"
}

// awaitVoter reports whether the cluster serves, so that the user's next command finds it.
func awaitVoter(ctx context.Context, c *control.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, foundingWait)
	defer cancel()
	for {
		nodes, _ := c.Nodes(ctx) // fails while the node restarts
		if slices.ContainsFunc(nodes, func(n control.NodeDocument) bool { return n.Voter && n.State == control.NodeUp }) {
			return true
		}
		if !wait.Sleep(ctx, 100*time.Millisecond) {
			return false
		}
	}
}

func (a *app) inviteListCommand() *cobra.Command {
	return a.Conn.OnCluster(&cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List the invitations, without their tokens", Args: cobra.NoArgs,
		Example: command.Examples("node invite list", "", "--output json"),
	}, func(ctx context.Context, c connect.Call) error {
		all, err := c.Client.Invitations(ctx)
		if err != nil {
			return err
		}
		return terminal.PrintItems(a.Terminal, all, "ID STATE COUNT EXPIRES JOINED", func(i control.Invitation) []any {
			return []any{i.ID, i.State, i.Count, human.TimeOr(i.ExpiresAt, ""), strings.Join(i.Joined, ",")}
		})
	})
}

func (a *app) inviteRevokeCommand() *cobra.Command {
	return &cobra.Command{
		Use: "revoke ID", Short: "End an invitation; nodes that have joined stay", Args: cobra.ExactArgs(1), Annotations: command.Writes(),
		Example: command.Examples("node invite revoke 5f0c1e9a7b3d", "", "--output json"),
		RunE: func(cmd *cobra.Command, args []string) error {
			id := args[0]
			if strings.HasPrefix(id, control.InvitationPrefix) || !control.ValidName(id) { // the path is logged and audited
				return exit.Misuse("want an id from `margay node invite list`, not a token")
			}
			return a.Conn.WithREST(func(c *control.Client) error {
				if err := c.RevokeInvitation(cmd.Context(), id); err != nil {
					return err
				}
				return a.PrintOutcome(map[string]any{"id": id, "state": control.InvitationRevoked}, id, "revoked invitation "+id)
			})
		},
	}
}
