// SPDX-License-Identifier: Apache-2.0

package control

// Headers of every response of a gateway.
const (
	// FeaturesHeader lists what the gateway supports, so that a client can tell a missing route from a missing
	// resource without another request.
	FeaturesHeader = "Margay-Features"
	// TimeHeader is the gateway's time in Unix milliseconds, by which clients date their requests.
	TimeHeader = "Margay-Time"
)

const (
	// FeaturesPath is the route that lists a gateway's features. A control plane responds only to HEAD, with
	// a [FeaturesHeader], by which a gateway learns what it may promise for the routes that it forwards.
	FeaturesPath = "/v1/features"
	// FeatureCommands means that a command with an Idempotency-Key takes effect once.
	FeatureCommands = "commands"
)
