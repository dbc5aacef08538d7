// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"

	"margay.dev/internal/durable"
)

// PublicKey returns a certificate's public key as the catalog stores it: PKIX in standard base64.
func PublicKey(cert *x509.Certificate) string {
	return base64.StdEncoding.EncodeToString(cert.RawSubjectPublicKeyInfo)
}

// MemberKey is the key pair of a joined node. The catalog stores its public half, so it never changes.
type MemberKey struct{ private *ecdsa.PrivateKey }

// NewMemberKey generates a key.
func NewMemberKey() (MemberKey, error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	return MemberKey{private}, err
}

// ReadMemberKey reads NAME.key from dir.
func ReadMemberKey(dir, name string) (MemberKey, error) {
	path := keyPath(dir, name)
	text, err := ReadPEM(path)
	if err != nil {
		return MemberKey{}, err
	}
	if block, _ := pem.Decode(text); block != nil {
		parsed, _ := x509.ParsePKCS8PrivateKey(block.Bytes) // reported below
		if private, ok := parsed.(*ecdsa.PrivateKey); ok {
			return MemberKey{private}, nil
		}
	}
	return MemberKey{}, fmt.Errorf("%s holds no ECDSA key", path)
}

// Save writes NAME.key to dir. [RenewMember] then issues certificates for it.
func (k MemberKey) Save(dir, name string) error {
	der, err := x509.MarshalPKCS8PrivateKey(k.private)
	if err != nil {
		return err
	}
	return durable.WriteFile(keyPath(dir, name), pair{der: der}.keyPEM())
}

// Public returns the public half, in the form of [PublicKey].
func (k MemberKey) Public() string {
	der, _ := x509.MarshalPKIXPublicKey(&k.private.PublicKey) // never fails for a key that was parsed or generated
	return base64.StdEncoding.EncodeToString(der)
}

// Signer returns the private half.
func (k MemberKey) Signer() crypto.Signer { return k.private }

// ensureMemberKey returns the key in dir, and replaces one that is missing or damaged.
func ensureMemberKey(dir, name string) (k MemberKey, err error) {
	if k, err = ReadMemberKey(dir, name); err == nil {
		return k, nil
	}
	// A file that cannot be read just now may still hold the key that the catalog lists.
	if _, unreadable := errors.AsType[*fs.PathError](err); unreadable && !errors.Is(err, fs.ErrNotExist) {
		return k, err
	}
	if k, err = NewMemberKey(); err != nil {
		return k, err
	}
	return k, k.Save(dir, name)
}
