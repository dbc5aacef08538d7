// SPDX-License-Identifier: Apache-2.0

// Package restapi tests the whole REST API on real processes: a single node, and a cluster on Postgres.
package restapi
