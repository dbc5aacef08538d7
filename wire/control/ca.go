// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
	"time"
)

// CAPath is the route of the CA of joined nodes.
const CAPath = "/v1/ca"

// Values of [CAStatus.Phase], in the order of a rotation.
const (
	CADistributing = "distributing" // the nodes are learning the new CA
	CAWaiting      = "waiting"      // both CAs are trusted, until an operator finishes the rotation
	CASwitching    = "switching"    // the nodes are taking certificates from the new CA
	CAStable       = "stable"       // there is one CA
)

// CAStatus describes the CA of joined nodes, and the progress of its rotation.
type CAStatus struct {
	Phase       string        `json:"phase" enum:"distributing,waiting,switching,stable"`
	Authorities []CAAuthority `json:"authorities" doc:"The trusted CAs, newest first"`
	PEM         string        `json:"pem" doc:"Their certificates, which clients must trust"`
	Pending     []string      `json:"pending,omitempty" doc:"Running nodes that have yet to apply this phase"`
	Away        []string      `json:"away,omitempty" doc:"Nodes that are down, and apply it when they return"`
}

// CAAuthority is one trusted CA.
type CAAuthority struct {
	Fingerprint string    `json:"fingerprint" doc:"SHA-256 of the certificate, in hexadecimal"`
	ExpiresAt   time.Time `json:"expires_at"`
	Issuing     bool      `json:"issuing" doc:"The nodes' certificates come from this CA"`
}

// CA returns the state of the CA of joined nodes.
func (c *Client) CA(ctx context.Context) (s CAStatus, err error) {
	err = c.do(ctx, http.MethodGet, CAPath, "", nil, &s)
	return s, err
}

// RotateCA makes joined nodes trust a new CA in addition to the current one, and replaces their signing
// keys. The nodes complete that by themselves, and the phase is then [CAWaiting].
func (c *Client) RotateCA(ctx context.Context) (s CAStatus, err error) {
	err = c.do(ctx, http.MethodPost, CAPath+"/rotate", "", nil, &s)
	return s, err
}

// FinishCARotation makes the nodes take certificates from the new CA, and then drop the old one. They
// complete that by themselves, and the phase is then [CAStable].
func (c *Client) FinishCARotation(ctx context.Context) (s CAStatus, err error) {
	err = c.do(ctx, http.MethodPost, CAPath+"/finish", "", nil, &s)
	return s, err
}
