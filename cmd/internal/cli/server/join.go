// SPDX-License-Identifier: Apache-2.0

package server

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/config"
	"margay.dev/cmd/internal/exit"
	"margay.dev/controlplane"
	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/identity"
	"margay.dev/internal/userinput"
	"margay.dev/node"
	"margay.dev/wire/control"
)

// joinFlags hold the invitation. It is not a setting, so that no configuration is printed with it.
type joinFlags struct {
	token, file string
	noCreate    bool
}

func (f *joinFlags) define(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.token, "join", "", "join a cluster with this token from \"margay node invite\"; MARGAY_JOIN keeps it out of the process list")
	flags.StringVar(&f.file, "join-file", "", "file with that token")
	flags.String("name", "", "name of a new node (default: a random one, or the host's name with --peers)")
	flags.String("peers", "", "[NAME=]HOST[:PORT] of all nodes that form a cluster, with commas between them")
	flags.String("secret-file", "", "file with the secret that the peers share; created if it does not exist")
	flags.String("seeds", "", "HOST[:PORT] of other nodes, with commas between them, if all their addresses have changed")
	flags.BoolVar(&f.noCreate, "no-create", false, "refuse an empty data directory, unless the node joins a cluster")
	command.FromEnvironment(flags, "join", "join-file")
}

// invitation returns nil if none is given. Its errors never quote the token.
func (f *joinFlags) invitation(data, home string) (*controlplane.Invitation, error) {
	text := f.token
	switch {
	case f.token+f.file == "":
		return nil, nil
	case f.token != "" && f.file != "":
		return nil, exit.Misuse("give either --join or --join-file")
	case strings.Contains(f.file, control.InvitationPrefix):
		return nil, exit.Misuse("--join-file takes a file: give a token with --join")
	case f.file != "":
		b, err := userinput.ReadText(userinput.ExpandHome(f.file, home))
		if _, absent := os.Stat(node.MemberDir(data)); errors.Is(err, os.ErrNotExist) && absent == nil {
			return nil, nil // a member does not need the file any more
		} else if err != nil {
			return nil, exit.Misuse("--join-file: %w", err)
		}
		text = string(bytes.TrimSpace(b))
	}
	invitation, err := controlplane.ParseInvitation(text)
	if err != nil {
		return nil, exit.Misuse("--join: %w", err)
	}
	return invitation, nil
}

// refuseArguments is cobra.NoArgs without the quotation, because a misplaced argument may be a token.
func refuseArguments(cmd *cobra.Command, args []string) error {
	if slices.ContainsFunc(args, func(a string) bool { return strings.Contains(a, control.InvitationPrefix) }) {
		return exit.Misuse("an invitation follows --join")
	}
	return cobra.NoArgs(cmd, args)
}

// membership returns the settings that apply once the node is in a cluster.
func (a *app) membership(r *config.Result, f *joinFlags) (m *node.Membership, err error) {
	if err := checkPeerTransport(r.Config); err != nil {
		return nil, err
	}
	m = r.Config.Membership()
	if m.Name != "" {
		if err := identity.CheckNode(m.Name); err != nil {
			return nil, exit.Misuse("%w", err)
		}
	}
	m.DefaultListen = slices.ContainsFunc(r.Settings, func(s config.Setting) bool { return s.Path == "listen" && s.From == config.Default })
	m.NoCreate = f.noCreate
	m.Invitation, err = f.invitation(r.Config.Data, a.Process.Getenv("HOME"))
	if err == nil && len(m.Peers) > 0 {
		err = checkPeers(r.Config, m)
	}
	return m, err
}

// recoverCommand returns `margay node recover`.
func (a *app) recoverCommand() *cobra.Command {
	var f configFlags
	var force bool
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Make a stopped node the only voter, after most voters are lost",
		Long: `Use this only if most of the catalog's voters are lost permanently. Stop one surviving node, run this
on its data directory, and start it again. Its copy of the catalog then counts. Changes that it had
not received are lost, except for the logs, placements and revocations that brokers know.

Other survivors need nothing: they receive its copy and get their votes back. Records are not
touched. A shard that has lost its own majority needs "margay shard promote".`,
		Example:     "  margay node recover --force\n  margay node recover --data ./data --force",
		Args:        cobra.NoArgs,
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := a.loadOnce(cmd, &f)
			if err != nil {
				return err
			}
			return a.recoverCatalog(r.Config.Data, force)
		},
	}
	cmd.Flags().StringVar(&f.file, "config", "", "configuration file (YAML)")
	cmd.Flags().String("data", "", "data directory (default $XDG_DATA_HOME/margay)")
	cmd.Flags().BoolVar(&force, "force", false, "accept the loss of changes that this node had not received")
	return cmd
}

func (a *app) recoverCatalog(data string, force bool) error {
	refuse := func(err error, do string) error {
		return &exit.Error{Err: err, Code: exit.Refused, Data: "nothing was changed", Do: do}
	}
	m, err := controlplane.OpenMember(node.MemberDir(data))
	switch {
	case err != nil:
		return refuse(err, "run it on another survivor")
	case m == nil:
		return refuse(fmt.Errorf("%s is not the data directory of a joined node", filepath.Clean(data)), "name the directory with --data")
	case !force:
		return refuse(fmt.Errorf("recovering %s loses any changes that it has not received", m.Name()), "if most voters are lost permanently, add --force")
	}
	changed, err := m.Recover()
	if errors.Is(err, catalog.ErrLocked) {
		return refuse(err, "stop the node first")
	} else if err != nil {
		return &exit.Error{Err: err, Data: "the records are unchanged", Do: "run it again, or on another survivor"}
	}
	when := changed.UTC().Format(time.RFC3339)
	return a.PrintOutcome(map[string]any{"node": m.Name(), "last_change": when}, m.Name(),
		m.Name()+" is now the only voter, with the catalog as of "+when+"; start it again")
}

// checkPeers names the node after its host if it has no name, and refuses settings with which it would
// wait in vain.
func checkPeers(c *config.Config, m *node.Membership) error {
	if m.Invitation != nil {
		return exit.Misuse("give either --peers or an invitation")
	}
	if m.Name == "" {
		host, _ := os.Hostname() // without one, the node is not among the peers
		m.Name, _, _ = strings.Cut(strings.ToLower(host), ".")
	}
	own := slices.IndexFunc(m.Peers, func(p controlplane.Peer) bool { return p.Name == m.Name })
	_, err := os.Stat(node.MemberDir(c.Data))
	isMember := err == nil // it has saved its name and address
	if own < 0 && !isMember && (c.Advertise == "" || c.Cluster.Name == "") {
		return exit.Misuse("this node's name, %q, is not among the peers: correct --name, add the node to --peers, or give --name and --advertise", m.Name)
	}
	if own < 0 {
		return nil
	}
	address := m.Peers[own].Address
	if m.ControlListen == "" && portOf(address) == portOf(string(c.Listen)) {
		return exit.Misuse("the peer %s has the port for clients: give the control port, which is that plus 3, or none", address)
	}
	listen, key := string(c.Listen), "listen"
	if m.ControlListen != "" {
		listen, key = m.ControlListen, "cluster.control_listen"
	} else if m.DefaultListen {
		return nil
	}
	if isLoopback(listen) && !isLoopback(address) {
		return exit.Misuse("%s is %s, so peers cannot reach this node at %s: listen on 0.0.0.0", key, listen, address)
	}
	return nil
}

func isLoopback(address string) bool {
	return connect.IsLoopbackHost(config.HostOf(address))
}

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address) // empty if it has none
	return port
}
