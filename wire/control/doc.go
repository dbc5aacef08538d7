// SPDX-License-Identifier: Apache-2.0

// Package control defines the documents of the REST API, with their defaults and limits. It also has
// a low-level [Client] for that API; most applications use package margay.dev/client/admin instead.
package control
