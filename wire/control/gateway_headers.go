// SPDX-License-Identifier: Apache-2.0

package control

// Headers of every response of a gateway.
const (
	// FeaturesHeader lists what the gateway supports.
	// Release 0.13 reads this; delete it in the next release.
	FeaturesHeader = "Margay-Features"
	// TimeHeader is the gateway's time in Unix milliseconds, by which clients date their requests. They also
	// know a gateway by it, and so tell a missing resource from a missing route.
	TimeHeader = "Margay-Time"
)

// FeaturesPath is the route that lists a gateway's features.
const FeaturesPath = "/v1/features"
