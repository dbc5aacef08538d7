// SPDX-License-Identifier: Apache-2.0

package agent

import "margay.dev/internal/brokerapi"

// Tier examines a broker's store for the control plane. Its methods must not block.
type Tier interface {
	// Report returns the store's URL and the latest results. The caller does not modify them.
	Report() *brokerapi.TierReport
	// Submit starts an order, unless it is known. It calls done once Report has the result.
	Submit(order brokerapi.TierOrder, done func())
}
