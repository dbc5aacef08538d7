// SPDX-License-Identifier: Apache-2.0

// Package registryroute defines the route at which a node names its schema registry. A client asks the other nodes
// if the registry in its context is down.
package registryroute

// Path is served on the control plane's port of each node of a cluster. It needs no credential.
const Path = "/v1/schema-registry"

// Location is the body of the response.
type Location struct {
	URL string `json:"url"` // the registry's advertised base URL
}
