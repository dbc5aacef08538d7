// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"slices"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/control"
)

// debugTarget returns the target of a debug command. If node is not empty, the target leads only to that node.
func (a *app) debugTarget(ctx context.Context, node string) (*command.Target, error) {
	t, err := a.Target()
	if err != nil || node == "" {
		return t, err
	}
	c, err := a.REST(t)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return nil, command.Reached(err, t.HTTP)
	}
	i := slices.IndexFunc(nodes, func(n control.NodeDocument) bool { return n.Name == node })
	switch {
	case i < 0:
		return nil, &exit.Error{Err: fmt.Errorf("node %.100q does not exist", node), Code: exit.NotThere, Do: "list the nodes with `margay node list`"}
	case nodes[i].ControlAddress != "":
		t.HTTP = "https://" + nodes[i].ControlAddress
	case nodes[i].PeerAddress != "": // otherwise it is a single node, and so the target already
		return nil, &exit.Error{
			Err: fmt.Errorf("--node: the cluster does not report an HTTP address of %s", node), Code: exit.Usage,
			Do: "name its HTTP port with --address, and give a --token",
		}
	}
	// With a key, the client would learn the other nodes from its token, and fail over to them. The node
	// may also be unable to issue a token, which is a reason to profile it.
	login, err := c.Token(ctx)
	if err != nil {
		return nil, command.Reached(err, t.HTTP)
	}
	t.Token, t.APIKey = login.Token, ""
	return t, nil
}
