// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"crypto/tls"
	"net/http"
	"time"

	"margay.dev/broker"
	"margay.dev/internal/brokerapi"
	"margay.dev/node/internal/agent"
	"margay.dev/node/internal/frontend"
	"margay.dev/node/internal/peernet"
	"margay.dev/storage"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// Role is the part of a node that differs between a single node, a cluster's broker and a joined node.
//
// The node calls Identify, WildcardHost, CheckCluster, NewResetKey, Open and Run in that order. It always
// calls Close.
type Role interface {
	// Identify returns the identity to open the directory with, given the stored one (zero if the
	// directory is new). The directory is not yet locked.
	Identify(stored storage.Identity) (storage.Identity, error)
	// WildcardHost returns the host to advertise for a wildcard listener.
	WildcardHost() string
	// CheckCluster returns an error that wraps [control.ErrEarlierFormat] if other processes of the cluster
	// still run an earlier format version. It writes nothing, and the directory is not yet locked.
	CheckCluster(ctx context.Context) error
	// NewResetKey returns the stateless reset key for a directory that has none.
	NewResetKey() [32]byte
	// Open connects to the control plane and completes the broker's configuration.
	Open(ctx context.Context, cfg *broker.Config, resetKey *[32]byte) error
	// Run does background work until ctx ends, which is after the broker has stopped.
	Run(ctx context.Context) error
	// Close releases what Open acquired. The directory is still locked.
	Close() error

	// ServerTLS presents the role's certificate. Clients see it unless the operator has supplied one.
	ServerTLS() *tls.Config
	// ReloadCertificate reads that certificate again, and reports whether it changed.
	ReloadCertificate() (bool, error)
	// CertificateExpiry returns when that certificate expires.
	CertificateExpiry() time.Time

	// API serves the HTTP routes other than probes, metrics and profiles.
	API() http.Handler
	// Checks returns the role's additions to the status and to the readiness probe.
	Checks() []control.StatusCheck
	// Describe adds to the description of a node that is ready.
	Describe(*Info)

	// Cluster returns the broker's connections to its cluster, or nil for a single node.
	Cluster() *Cluster
	// ControlPlane returns a listener's access to the control plane. It is valid after Open.
	ControlPlane() ControlPlane
	// AdminKey returns an API key with all rights, for Kafka's developer mode. It is valid after Open.
	AdminKey() (string, error)
}

// Cluster holds a broker's connections to its cluster. [Role.Open] sets Agent and opens Peers.
type Cluster struct {
	Agent      *agent.Agent
	Peers      peernet.Network
	TokenGrace time.Duration // how long expired tokens are accepted while the control plane is unreachable
}

// ControlPlane is a listener's access to the control plane.
type ControlPlane struct {
	// Client reaches the REST API. It has no credential.
	Client control.ClientConfig
	// Kafka makes the changes that the broker requests in its own name.
	Kafka interface {
		CreateKafkaGroups(context.Context) error
		EnableKafkaTransactions(context.Context) error
	}
	// CreateSchemas creates the cache of the schema registry, unless it exists.
	CreateSchemas func(context.Context) error
	// Local is the control plane of a single node. It is nil in a cluster.
	Local LocalLogins
	// RecordAudit commits the entries of the node's audit spool.
	RecordAudit func(context.Context, []control.AuditEntry) error
}

// LocalLogins is the part of a single node's control plane that checks logins. A field of the concrete
// type would make the compiler generate the catalog's generic methods in every package that uses a node.
type LocalLogins interface {
	FindLogin(name brokerapi.LoginName) brokerapi.Login
	LoginToken(ctx context.Context, ref brokerapi.LoginRef) (brokerapi.LoginToken, error)
	Identify(ctx context.Context, tenant, provider, idToken string) (token.Claims, []string, error)
}

// FrontendRole is a [Role] that serves [Config.Frontend]. Other roles ignore that setting.
type FrontendRole interface {
	Role
	// Backend returns the addresses and CAs with which a frontend reaches the node.
	Backend() frontend.Backend
	// OpenFrontend creates the frontend, once the node has completed the backend.
	OpenFrontend(frontend.Backend) (frontend.Frontend, error)
}
