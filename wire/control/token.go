// SPDX-License-Identifier: Apache-2.0

package control

import "time"

// TokenRequest is the request body of a token exchange.
type TokenRequest struct {
	APIKey string `json:"api_key" doc:"The API key" example:"mgk_..."`
}

// TokenResponse holds a token that both the brokers and the control plane accept.
type TokenResponse struct {
	Token     string    `json:"token"`
	ExpiresAt time.Time `json:"expires_at"`
	Instances string    `json:"instances,omitempty" doc:"In a cluster of joined nodes: URLs of the control plane, separated by commas"`
	Brokers   string    `json:"brokers,omitempty" doc:"In a cluster of joined nodes: addresses of the brokers, separated by commas"`
	CA        string    `json:"ca,omitempty" doc:"Once the cluster has begun to replace its CA: the trusted CAs in PEM, newest first"`
}

// Caller describes the holder of a token.
type Caller struct {
	Name     string   `json:"name" doc:"Name of the API key, or the user's id at a provider"`
	Tenant   string   `json:"tenant"`
	Operator bool     `json:"operator" doc:"Whether the caller may manage the cluster"`
	Admin    bool     `json:"admin" doc:"Whether the caller may manage its tenant's credentials"`
	Grants   []string `json:"grants" doc:"As ACTIONS:RESOURCE[:PATTERNS]"`
}
