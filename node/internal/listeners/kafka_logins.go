// SPDX-License-Identifier: Apache-2.0

package listeners

import (
	"context"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/kafka"
	"margay.dev/node/internal/agent"
	"margay.dev/node/internal/server"
	"margay.dev/wire/token"
)

// VerifyKey implements [kafka.KeyVerifier]. A single node has no outages, so it verifies no key.
func (b kafkaBroker) VerifyKey(apiKey string) (kafka.VerifiedKey, bool) {
	cluster := b.node.Role.Cluster()
	if cluster == nil {
		return kafka.VerifiedKey{}, false
	}
	claims, ok := cluster.Agent.KeyClaims(apiKey)
	if !ok {
		return kafka.VerifiedKey{}, false
	}
	return b.verified(claims), true
}

// verified describes a credential that a cluster's broker has verified by itself.
func (b kafkaBroker) verified(claims token.Claims) kafka.VerifiedKey {
	cluster := b.node.Role.Cluster()
	now := b.node.Config.Wall()
	outage := cluster.Agent.Outage()
	v := kafka.VerifiedKey{Outage: outage > 0, Life: cluster.TokenGrace - outage}
	if !claims.ExpiresAt.IsZero() {
		v.Expired = !now.Before(claims.ExpiresAt)
		v.Life = min(v.Life, claims.ExpiresAt.Sub(now))
	}
	v.Token = func() (string, error) { return b.node.Broker.SignLocally(claims, v.Life+time.Second) } // expiries are rounded down
	return v
}

func (b kafkaBroker) directory() kafka.Directory {
	if b.plane.Local != nil {
		return localDirectory{b.plane.Local}
	}
	return clusterDirectory{b.node.Role.Cluster().Agent, b}
}

// clusterDirectory is the [kafka.Directory] of a cluster's broker.
type clusterDirectory struct {
	*agent.Agent
	broker kafkaBroker
}

func (d clusterDirectory) KnownLogin(name brokerapi.LoginName) (brokerapi.Login, kafka.VerifiedKey) {
	l, claims := d.LoginClaims(name)
	if !l.Exists() {
		return l, kafka.VerifiedKey{}
	}
	return l, d.broker.verified(claims)
}

func (d clusterDirectory) VerifyIDToken(ctx context.Context, tenant, provider, idToken string) (kafka.VerifiedKey, error) {
	claims, err := d.UserClaims(ctx, tenant, provider, idToken)
	if err != nil {
		return kafka.VerifiedKey{}, err
	}
	return d.broker.verified(claims), nil
}

// localDirectory is the [kafka.Directory] of a single node, which needs no stand-in tokens.
type localDirectory struct{ server.LocalLogins }

func (d localDirectory) KnownLogin(name brokerapi.LoginName) (brokerapi.Login, kafka.VerifiedKey) {
	return d.FindLogin(name), kafka.VerifiedKey{}
}

func (d localDirectory) FetchLogin(_ context.Context, name brokerapi.LoginName) (brokerapi.Login, error) {
	return d.FindLogin(name), nil
}

func (d localDirectory) VerifyIDToken(ctx context.Context, tenant, provider, idToken string) (kafka.VerifiedKey, error) {
	_, _, err := d.Identify(ctx, tenant, provider, idToken)
	return kafka.VerifiedKey{}, err
}

// NewAuthenticator checks logins for another listener of a node, which need not serve Kafka clients. Call it from
// [server.Listener.Open]. To outlast an outage of the control plane, a cluster's broker must follow the keys.
func NewAuthenticator(n *server.Node, userAgent string) *kafka.Authenticator {
	plane := n.Role.ControlPlane()
	rest := plane.Client
	rest.UserAgent = userAgent
	return kafka.NewAuthenticator(kafkaBroker{node: n, plane: plane}, rest)
}
