// SPDX-License-Identifier: Apache-2.0

// Package node is the former path of [margay.dev/node].
//
// Deprecated: Import margay.dev/node.
package node

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/node"
)

type (
	// Backend is [node.Backend].
	Backend = node.Backend
	// Cluster is [node.Cluster].
	Cluster = node.Cluster
	// Config is [node.Config].
	Config = node.Config
	// Dialer is [node.Dialer].
	Dialer = node.Dialer
	// Frontend is [node.Frontend].
	Frontend = node.Frontend
	// Info is [node.Info].
	Info = node.Info
	// Sockets is [node.Sockets].
	Sockets = node.Sockets
	// TLS is [node.TLS].
	TLS = node.TLS
)

// The errors of [margay.dev/node].
var (
	ErrCertificate = node.ErrCertificate
	ErrRejected    = node.ErrRejected
)

// Run calls [node.Run].
func Run(ctx context.Context, cfg Config) error { return node.Run(ctx, cfg) }

// NewRegistry calls [node.NewRegistry].
func NewRegistry(version string) *prometheus.Registry { return node.NewRegistry(version) }
