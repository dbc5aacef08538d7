// SPDX-License-Identifier: Apache-2.0

// Package dataplane is the former path of [margay.dev/node/dataplane].
//
// Deprecated: Import margay.dev/node/dataplane.
package dataplane

import (
	"margay.dev/client"
	"margay.dev/node/dataplane"
	"margay.dev/wire/control"
)

// Dialer is [dataplane.Dialer].
type Dialer = dataplane.Dialer

// GroupDocument calls [dataplane.GroupDocument].
func GroupDocument(g *client.GroupInfo) control.GroupDocument { return dataplane.GroupDocument(g) }
