// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base32"
	"strings"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/internal/durable"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// An API key has the form mgk_<id>_<secret>. The id finds the row, and the secret has 256 random
// bits. A fast hash is enough, because the secret cannot be brute-forced.
const (
	keyIDBytes     = 10
	keySecretBytes = 32
)

var keyEncoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// NewAPIKey generates a key. Its plain text is shown once and never stored.
func NewAPIKey(name, tenant string, grants []token.Grant, now time.Time) (plain string, row catalog.APIKey) {
	b := make([]byte, keyIDBytes+keySecretBytes)
	_, _ = rand.Read(b) // never fails: the runtime ends the process when the system has no randomness
	plain = formatKey(b)
	return plain, StoredAPIKey(plain, name, tenant, grants, now)
}

func formatKey(b []byte) string {
	return control.APIKeyPrefix + keyEncoding.EncodeToString(b[:keyIDBytes]) + "_" + keyEncoding.EncodeToString(b[keyIDBytes:])
}

// StoredAPIKey returns the catalog entry for an existing key, such as the one from [AdminKey].
func StoredAPIKey(plain, name, tenant string, grants []token.Grant, now time.Time) catalog.APIKey {
	id, _ := KeyID(plain)
	hash := sha256.Sum256([]byte(plain))
	return catalog.APIKey{ID: id, Name: name, Hash: hash[:], Tenant: tenant, Grants: grants, CreatedAt: now}
}

// SaveKey atomically writes an API key to a file that only its owner can read.
func SaveKey(path, plain string) error { return durable.WriteFile(path, []byte(plain+"\n")) }

// KeyID returns the id in an API key, and whether the key is well formed.
func KeyID(plain string) (string, bool) {
	rest, ok := strings.CutPrefix(plain, control.APIKeyPrefix)
	if !ok {
		return "", false
	}
	id, secret, ok := strings.Cut(rest, "_")
	return id, ok && len(id) == keyEncoding.EncodedLen(keyIDBytes) && len(secret) == keyEncoding.EncodedLen(keySecretBytes)
}

func keyMatches(row *catalog.APIKey, plain string) bool {
	return subtle.ConstantTimeCompare(row.Logins.Hash(plain), row.Hash) == 1
}
