// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
)

// IdentityPath is the route of the [ClusterIdentity]. It needs no token.
const IdentityPath = "/v1/identity"

// ClusterIdentity names one history of a cluster. A restored or promoted copy has its original's id, CA and
// API keys, and may have its addresses. Only RestoredVersion tells the two apart.
type ClusterIdentity struct {
	Cluster         string `json:"cluster"`
	RestoredVersion uint64 `json:"restored_version" doc:"Differs after each restore or promotion, and is zero before the first"`
}

// Identity asks the server which cluster it belongs to. It sends no credential.
func (c *Client) Identity(ctx context.Context) (ClusterIdentity, error) {
	var id ClusterIdentity
	err := c.once(ctx, http.MethodGet, IdentityPath, "", "", nil, &id)
	return id, err
}
