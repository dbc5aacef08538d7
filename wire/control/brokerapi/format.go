// SPDX-License-Identifier: Apache-2.0

package brokerapi

// RoutingPath permanently enables calls and the filters of consumer groups, if every process can store them.
// Both bodies are empty. Earlier releases respond with 404.
const RoutingPath = Prefix + "routing"
