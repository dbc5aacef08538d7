// SPDX-License-Identifier: Apache-2.0

// Package user decides what a logged-in Kafka client may see and do. The broker checks each native request
// again; the checks here cover the rest, and choose Kafka's error codes.
package user

import (
	"sync/atomic"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/link"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// User is a Kafka client that has logged in on one connection. The login sets its fields before any
// request is served, and afterwards only the claims change.
type User struct {
	Tenant, Namespace string
	ClientID          string // Kafka's client.id in the login request, shortened
	Remote, Host      string // the client's address, with and without its port
	// Connection rises in the order in which the broker accepts connections. It is 0 if the broker cannot
	// store transactions.
	Connection uint64
	// Link is the native connection to this broker, which carries the user's token.
	Link *link.Conn
	// ControlPlane returns a client that acts for the user. The caller closes it.
	ControlPlane func() (*control.Client, error)

	catalog *catalog.Catalog
	current atomic.Pointer[token.Claims]
}

// New returns a user who has yet to log in.
func New(c *catalog.Catalog) *User { return &User{catalog: c} }

// SetClaims replaces the user's grants.
func (u *User) SetClaims(claims *token.Claims) { u.current.Store(claims) }

// Claims returns the grants of the token that the broker accepted last.
func (u *User) Claims() *token.Claims { return u.current.Load() }

// HasGrants reports whether the user may do anything in the namespace.
func (u *User) HasGrants() bool {
	for _, a := range TopicActions() {
		if u.Claims().AllowsSome(a, u.Tenant, u.Namespace) {
			return true
		}
	}
	return false
}
