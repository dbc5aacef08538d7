// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"context"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/token"
)

// CreateKafkaGroups creates the cache that holds Kafka consumer groups, unless it exists.
func (s *Server) CreateKafkaGroups(ctx context.Context) error { return s.logs.CreateKafkaGroups(ctx) }

// EnableKafkaTransactions permanently allows Kafka transactions.
func (s *Server) EnableKafkaTransactions(ctx context.Context) error {
	return s.brokers.EnableTransactions(ctx)
}

// FindLogin returns the SCRAM or certificate login with a name, or the zero value. It does no I/O.
func (s *Server) FindLogin(name brokerapi.LoginName) brokerapi.Login {
	return s.tenancy.FindLogin(name)
}

// LoginToken issues a token for a login whose proof the caller has checked.
func (s *Server) LoginToken(ctx context.Context, ref brokerapi.LoginRef) (brokerapi.LoginToken, error) {
	return s.tenancy.LoginToken(ctx, ref)
}

// Identify verifies an ID token, and returns its user's identity and roles. The error is only for the log.
// If provider is empty, the token's issuer selects it and the tenant.
func (s *Server) Identify(ctx context.Context, tenant, provider, idToken string) (token.Claims, []string, error) {
	return s.tenancy.Identify(ctx, tenant, provider, idToken)
}
