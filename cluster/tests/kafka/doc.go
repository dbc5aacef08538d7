// SPDX-License-Identifier: Apache-2.0

// Package kafka tests the Kafka listener with real clients. It is a module of its own, so that those
// clients are not dependencies of the product.
package kafka
