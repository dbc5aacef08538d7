// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/client"
)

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
