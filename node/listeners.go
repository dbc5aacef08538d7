// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/client"
	"margay.dev/kafka"
)

// Kafka enables the listener for Kafka clients.
type Kafka struct {
	// Listen is the TCP address. The default is 127.0.0.1:9092, or with Plaintext that port on the host
	// of [Config.Listen].
	Listen string
	// Advertise is the HOST or HOST:PORT that Kafka clients dial. The default is the host that the
	// node advertises to native clients, with the port of Listen.
	Advertise string
	// Dev selects developer mode: plaintext, no login, and topics that are created on use. Listen must
	// then be a loopback address, unless Plaintext is set. A cluster's broker needs the control plane's
	// secret in [Cluster.Certs], because it acts with the administrator's key.
	Dev bool
	// Plaintext serves clients without TLS on any address. They still log in with an API key, unless Dev
	// is set. The node logs a warning.
	Plaintext bool
	// CreateTopics creates a missing topic on its first use by an API key that may manage it.
	CreateTopics bool
	// DefaultPartitions and DefaultRetention apply to a new topic unless its request sets them. Their
	// defaults are one partition and no limit.
	DefaultPartitions int
	DefaultRetention  time.Duration
	// SessionTimeout is how long a group member with group.protocol=consumer keeps its partitions
	// without a heartbeat. The default is 45 s.
	SessionTimeout time.Duration
	// InitialRebalanceDelay is how long an empty classic group waits for more members after each new one,
	// from 0 to 5 minutes. If it is nil, the delay is 3 s, or 0 in developer mode.
	InitialRebalanceDelay *time.Duration
	// MaxTransactionTimeout is the longest timeout that a transactional producer may ask for. The default
	// is 24 h.
	MaxTransactionTimeout time.Duration
	// Mechanisms lists the SASL mechanisms, with commas between them: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and
	// OAUTHBEARER. The default is PLAIN, and "none" admits only client certificates.
	Mechanisms string
	// ClientCA is a PEM file with the CAs of client certificates. A client that presents one and uses no SASL
	// acts as the API key that has its subject. The file is read at the start.
	ClientCA string
}

// CheckMechanisms returns an error if Mechanisms is not a valid list, or leaves no way to log in.
func (k *Kafka) CheckMechanisms() error { return kafka.CheckMechanisms(k.Mechanisms, k.ClientCA != "") }

// SchemaRegistry enables a schema registry with Confluent's REST API.
type SchemaRegistry struct {
	// Listen is the TCP address. The default is port 8081 on the host of [Config.Listen], or on 127.0.0.1 with
	// Dev and without Plaintext. A loopback address serves plain HTTP, and any other TLS.
	Listen string
	// Advertise is the HOST or HOST:PORT in the registry's URL. The default is the host that the node advertises
	// to native clients, with the port of Listen.
	Advertise string
	// Dev gives requests without a login full access to default/default, if the registry serves plain HTTP.
	Dev bool
	// Plaintext serves plain HTTP on any address. The node logs a warning.
	Plaintext bool
}

// Frontend adds routes to a single node's HTTP port. See [Config.Frontend].
type Frontend struct {
	// Handler serves everything but probes, metrics and profiles.
	Handler http.Handler
	// Connections is the number of HTTP connections to admit, up to [Backend.Sockets].
	Connections int
	// Close is called when the node begins to stop, while the broker still serves.
	Close func()
}

// Backend describes a single node to its [Frontend].
type Backend struct {
	API          http.Handler // the control plane's routes
	BareAPI      http.Handler // API without the node's middleware, as a separate control plane has it; for tests
	Broker, HTTP string       // the broker's address and the base URL, as reachable from this process
	CA           []byte       // the node's CAs as PEM; empty if the system's roots apply
	ServerName   string       // a name in the node's certificate; empty if each host that is dialed must match
	// Transport makes a client reach the node's broker in memory.
	Transport client.Option
	// Sockets is the most HTTP connections that the descriptor limit allows. The frontend may open
	// half as many sockets of its own.
	Sockets    int
	Registerer prometheus.Registerer
	// SchemaRegistry is the base URL of the node's schema registry, as reachable from this process. It is
	// empty without [Config.SchemaRegistry].
	SchemaRegistry string
}
