// SPDX-License-Identifier: Apache-2.0

// Package frontend describes the routes that a program adds to a node's HTTP port, such as the gateway.
// [Following] replaces them when the cluster's CAs change.
package frontend

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/client"
)

// Frontend has the fields of [margay.dev/node.Frontend], which documents them.
type Frontend struct {
	Handler     http.Handler
	Connections int
	Close       func()
}

// Backend has the fields of [margay.dev/node.Backend], which documents them.
type Backend struct {
	API          http.Handler
	BareAPI      http.Handler // API without the node's middleware, as a separate control plane has it; for tests
	Broker, HTTP string
	CA           []byte
	ServerName   string
	Transport    client.Option
	Sockets      int
	Registerer   prometheus.Registerer

	SchemaRegistry string
}
