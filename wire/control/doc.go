// SPDX-License-Identifier: Apache-2.0

// Package control defines the documents that the control plane, brokers and clients exchange, with
// their defaults and limits. It also has a low-level [Client] for the REST API; most applications
// use package margay.dev/client/admin instead.
package control
