// SPDX-License-Identifier: Apache-2.0

package state

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strings"

	"margay.dev/schemas"
)

// The range of derived ids. The counted ids of other registries lie below it, so they can be imported.
const (
	MinID = 1 << 24
	MaxID = 1 << 30 // exclusive
)

// NoID is the [Proposal.ID] that leaves the choice to the registry.
const NoID = -1

// Hash identifies the meaning of a schema. It is a SHA-256 in hexadecimal. Stored ids depend on the functions
// in this file, so their results must never change.
type Hash string

// HashOf returns the hash of a schema with a fingerprint. Each of its references must exist.
func (s *State) HashOf(fingerprint [sha256.Size]byte, references []schemas.Reference) (Hash, error) {
	// The fingerprint covers which name has which version, so the hashes need only a fixed order.
	var hashes []string
	for _, r := range references {
		target, err := s.Referenced(r)
		if err != nil {
			return "", err
		}
		hashes = append(hashes, versionPart(r.Subject, r.Version)+string(target.Hash))
	}
	slices.Sort(hashes)
	sum := sha256.Sum256(append(fingerprint[:], strings.Join(slices.Compact(hashes), "")...))
	return Hash(hex.EncodeToString(sum[:])), nil
}

func (h Hash) guid() string {
	var g schemas.GUID
	_, _ = hex.Decode(g[:], []byte(h[:2*len(g)])) // it came from HashOf
	return g.String()
}

// candidate returns the id that a hash asks for in an attempt, counted from 0.
func (h Hash) candidate(attempt uint32) int32 {
	sum := sha256.Sum256(binary.BigEndian.AppendUint32([]byte(h), attempt))
	return int32(MinID + binary.BigEndian.Uint64(sum[:])%(MaxID-MinID))
}

// idFor returns the lowest id that a schema's hash has or once had, or else its first free candidate. An id that was
// imported with the schema's text comes first.
func (s *State) idFor(schema *Schema) int32 {
	h := schema.Hash
	for e := range s.index.ascend(byHash + string(h)) {
		if !e.Schema.hasText(schema.Text) {
			continue
		}
		if e.Schema.Imported {
			return e.Schema.ID
		}
		break // the text had an id before any such import, and keeps it
	}
	for e := range s.index.ascend(byHash + string(h)) {
		return e.Schema.ID
	}
	// MaxBytes keeps more than 999 of 1,000 ids free, so this ends soon.
	for attempt := uint32(0); ; attempt++ {
		if id := h.candidate(attempt); s.index.get(byID+idPart(id)) == nil {
			return id
		}
	}
}
