// SPDX-License-Identifier: Apache-2.0

package storage

// storedFeatures are the fields with which releases 0.7 to 0.13 mark the identity file at format versions 2 and 3,
// and keep marking it at later ones. A file with an unknown field is refused, so they must still decode. They
// are written back unchanged.
type storedFeatures struct {
	Elections    bool `json:"elections,omitempty"`
	Transactions bool `json:"transactions,omitempty"`
}
