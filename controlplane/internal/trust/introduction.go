// SPDX-License-Identifier: Apache-2.0

package trust

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
)

// maxLinks bounds an introduction.
const maxLinks = 32

// Introduction is the chain of admissions that led to a member. The first link admits the member itself,
// and each further one the sponsor of the link before it.
//
// A sponsor was a member when it signed. Any roll from before an admission thus either lists the sponsor as
// a present member, or is from before the sponsor's own admission. A chain therefore reaches a present
// member of every earlier roll, even if all members have been replaced since.
type Introduction []Link

// Link is a sponsor's statement that it has admitted a member.
type Link struct {
	Sponsor   Peer   `json:"sponsor"`
	Signature []byte `json:"signature"` // ECDSA in ASN.1, of [digest]
}

// digest cannot be that of a TLS handshake, which the same key signs, because those begin with spaces.
func digest(p Peer) []byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "margay admits %q %q", p.ID, p.Key))
	return sum[:]
}

// Introduce returns the introduction of p, given the identity, private key and introduction of its sponsor.
func Introduce(p, sponsor Peer, key crypto.Signer, own Introduction) (Introduction, error) {
	signature, err := key.Sign(rand.Reader, digest(p), crypto.SHA256)
	if err != nil {
		return nil, fmt.Errorf("sign the admission: %w", err)
	}
	return append(Introduction{{sponsor, signature}}, own[:min(len(own), maxLinks-1)]...), nil
}

// ParseKey reads a [Peer.Key].
func ParseKey(text string) (*ecdsa.PublicKey, error) {
	der, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, err
	}
	parsed, err := x509.ParsePKIXPublicKey(der)
	if key, ok := parsed.(*ecdsa.PublicKey); ok {
		return key, nil
	}
	return nil, errors.Join(errors.New("not an ECDSA key"), err)
}

// accepts reports whether an introduction leads from p to a present member with a key.
func (r Roll) accepts(p Peer, in Introduction) bool {
	for _, link := range in[:min(len(in), maxLinks)] {
		key, err := ParseKey(link.Sponsor.Key)
		if err != nil || !ecdsa.VerifyASN1(key, digest(p), link.Signature) {
			return false
		}
		// If a removed sponsor had admitted p while it was a member, this roll would list p.
		if p = link.Sponsor; r.Lists(p.ID) {
			return !r.Removed[p.ID] && r.Members[p.ID].Key == p.Key
		}
	}
	return false
}
