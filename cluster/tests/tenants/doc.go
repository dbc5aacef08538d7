// SPDX-License-Identifier: Apache-2.0

// Package tenants tests what brokers enforce for tenants: quotas, revocation and rotation. It also
// tests the REST routes that reach the brokers.
package tenants
