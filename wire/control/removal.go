// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
)

// NodeRemoval is the outcome of removing a node.
type NodeRemoval struct {
	Keys []NodeKey `json:"keys,omitempty" doc:"The API keys that were created for a joined node's data directory"`
}

// NodeKey is an API key of the default tenant that a removed node's data directory holds.
type NodeKey struct {
	Name    string `json:"name"`
	Revoked bool   `json:"revoked"`
	Reason  string `json:"reason,omitempty" doc:"Why the key was kept"`
}

// RetireNode is [Client.RemoveNode], and also reports what became of a joined node's API key.
func (c *Client) RetireNode(ctx context.Context, node string) (r NodeRemoval, err error) {
	err = c.do(ctx, http.MethodPost, nodePath(node)+"/retire", "", nil, &r)
	return r, err
}
