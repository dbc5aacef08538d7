// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// InvitationPrefix starts every invitation token, so that secret scanners can recognize one.
const InvitationPrefix = "mgi_"

// InvitationsPath is the collection of invitations.
const InvitationsPath = "/v1/invitations"

// Values of [Invitation.State].
const (
	InvitationOpen    = "open"
	InvitationUsed    = "used"
	InvitationExpired = "expired"
	InvitationRevoked = "revoked"
)

// InvitationRequest asks for an invitation. The zero value admits one node within an hour.
type InvitationRequest struct {
	Count         int      `json:"count,omitempty" doc:"Nodes that may join: 1 to 100. Default 1"`
	TTL           Duration `json:"ttl,omitempty" doc:"Time until the invitation expires, at most 7d. Default 1h"`
	DiscardMemory bool     `json:"discard_memory,omitempty" doc:"Accept that a single node's first invitation empties its memory logs"`
}

// Invitation lets nodes join a cluster as fully trusted members.
type Invitation struct {
	ID        string    `json:"id"`
	State     string    `json:"state" enum:"open,used,expired,revoked"`
	Count     int       `json:"count" doc:"Nodes that it admits in total"`
	Joined    []string  `json:"joined,omitempty" doc:"Nodes that it has admitted"`
	CreatedAt time.Time `json:"created_at"`
	ExpiresAt time.Time `json:"expires_at"`
	Token     string    `json:"token,omitempty" doc:"The secret for margay serve --join. It is shown only once"`
	Addresses []string  `json:"addresses,omitempty" doc:"Where the token's holder finds the cluster. Shown with the token"`
}

// Invite creates an invitation. A single node then becomes a cluster of one, and is briefly unavailable.
func (c *Client) Invite(ctx context.Context, r InvitationRequest) (Invitation, error) {
	var i Invitation
	err := c.do(ctx, http.MethodPost, InvitationsPath, "", r, &i)
	return i, err
}

// Invitations returns the invitations, oldest first and without their tokens.
func (c *Client) Invitations(ctx context.Context) ([]Invitation, error) {
	return list[Invitation](ctx, c, InvitationsPath)
}

// RevokeInvitation ends an invitation. Nodes that have joined stay.
func (c *Client) RevokeInvitation(ctx context.Context, id string) error {
	return c.do(ctx, http.MethodDelete, InvitationsPath+"/"+url.PathEscape(id), "", nil, nil)
}
