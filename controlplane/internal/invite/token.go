// SPDX-License-Identifier: Apache-2.0

// Package invite admits nodes to a cluster. [Service] creates and redeems invitations, and [Join] is
// the side of the node that joins.
//
// A redeemed invitation yields the CA's private key, so a token is as sensitive as that key until it
// ends. No error, log line or stored row contains its secret.
package invite

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"hash/crc32"
	"net"
	"slices"
	"strings"

	"margay.dev/wire/control"
)

const (
	tokenFormat = 1
	secretBytes = 32
	idBytes     = 6
	// maxAddresses bounds the members that a token lists, and maxToken its length.
	maxAddresses = 5
	maxToken     = 4096
)

// ErrMalformed is returned for text that is not a token. It does not quote the text.
var ErrMalformed = errors.New("the invitation is incomplete or mistyped: copy the whole token, which starts with " + control.InvitationPrefix)

// Token is an invitation as its holder has it. Printing one shows only its id.
type Token struct {
	fingerprint [sha256.Size]byte // SHA-256 of the CA's certificate
	secret      [secretBytes]byte
	addresses   []string
}

// String returns the public id of the invitation.
func (t Token) String() string { return "invitation " + idOf(t.secret[:]) }

// GoString hides the secret from the %#v verb.
func (t Token) GoString() string { return t.String() }

// Trusts reports whether the invitation is from the cluster with this CA, given in PEM format.
func (t Token) Trusts(ca []byte) bool { return t.fingerprint == fingerprint(ca) }

// Loopback reports whether only the cluster's own machine can dial its members.
func (t Token) Loopback() bool { return slices.ContainsFunc(t.addresses, Loopback) }

func fingerprint(ca []byte) (sum [sha256.Size]byte) {
	if block, _ := pem.Decode(ca); block != nil {
		sum = sha256.Sum256(block.Bytes)
	}
	return sum
}

func hashOf(secret []byte) []byte {
	sum := sha256.Sum256(secret)
	return sum[:]
}

func idOf(secret []byte) string { return hex.EncodeToString(hashOf(secret)[:idBytes]) }

// text returns the prefix and, in base64url: the format, the fingerprint, the secret, the addresses
// with commas between them, and a CRC-32 of all that.
func (t Token) text() string {
	b := slices.Concat([]byte{tokenFormat}, t.fingerprint[:], t.secret[:], []byte(strings.Join(t.addresses, ",")))
	b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
	return control.InvitationPrefix + base64.RawURLEncoding.EncodeToString(b)
}

// Parse reads a token. It ignores white space, which terminals and mail add to long lines.
func Parse(text string) (t Token, err error) {
	const fixed = 1 + sha256.Size + secretBytes
	if len(text) > maxToken {
		return t, ErrMalformed
	}
	encoded, ok := strings.CutPrefix(strings.Join(strings.Fields(text), ""), control.InvitationPrefix)
	b, err := base64.RawURLEncoding.DecodeString(encoded)
	if !ok || err != nil || len(b) <= fixed+crc32.Size {
		return t, ErrMalformed
	}
	body, sum := b[:len(b)-crc32.Size], b[len(b)-crc32.Size:]
	if crc32.ChecksumIEEE(body) != binary.BigEndian.Uint32(sum) {
		return t, ErrMalformed
	}
	if body[0] != tokenFormat {
		return t, errors.New("the invitation is from a newer release: upgrade this node")
	}
	copy(t.fingerprint[:], body[1:])
	copy(t.secret[:], body[1+sha256.Size:])
	t.addresses = strings.Split(string(body[fixed:]), ",")
	if len(t.addresses) > maxAddresses || slices.ContainsFunc(t.addresses, func(a string) bool { return checkAddress(a) != nil }) {
		return Token{}, ErrMalformed
	}
	return t, nil
}

// Loopback reports whether only its own machine can dial a HOST:PORT.
func Loopback(address string) bool {
	host, _, _ := net.SplitHostPort(address) // a malformed address is not loopback
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}
