// SPDX-License-Identifier: Apache-2.0

package brokerapi

import (
	"crypto/sha256"
	"time"
)

// The requests of a broker whose Kafka clients log in as an API key without sending it.
const (
	// LoginPath returns the current [Login] for a [LoginName], or the zero value.
	LoginPath = Prefix + "login"
	// LoginTokenPath returns a [LoginToken] for a [LoginRef] whose proof the broker has checked.
	LoginTokenPath = Prefix + "login-token"
)

// Logins is what the catalog stores for the logins of one API key. What it points to is never modified.
type Logins struct {
	SCRAM       *SCRAM       `json:"scram,omitempty"`
	Certificate *Certificate `json:"certificate,omitempty"`
	// HashedTwice is set if the key's hash is the SHA-256 of its SHA-256, as it is once the key has had
	// verifiers. HMAC replaces a key above 64 bytes by its hash, and API keys are longer. The plain hash would
	// therefore work as the password of SCRAM-SHA-256.
	HashedTwice bool `json:"hashed_twice,omitempty"`
}

// Hash returns the hash that is stored for an API key with these logins.
func (l Logins) Hash(apiKey string) []byte {
	once := sha256.Sum256([]byte(apiKey))
	twice := sha256.Sum256(once[:])
	if l.HashedTwice {
		return twice[:]
	}
	return once[:]
}

// SCRAM holds the verifiers of RFC 5802.
type SCRAM struct {
	Source     string    `json:"source"` // the id that is revoked if the verifiers are removed
	Salt       []byte    `json:"salt"`
	Iterations int       `json:"iterations"`
	SHA256     SCRAMKeys `json:"sha256"`
	SHA512     SCRAMKeys `json:"sha512"`
}

// SCRAMKeys are the StoredKey and the ServerKey for one hash function.
type SCRAMKeys struct {
	Stored []byte `json:"stored"`
	Server []byte `json:"server"`
}

// NewSCRAM returns the salt and the iterations for a user, without verifiers. They follow from the name, so a
// challenge is the same whether or not the key exists. A random salt or more iterations than the least that
// clients accept would add nothing to a password of 256 random bits.
func NewSCRAM(user LoginName) *SCRAM {
	salt := sha256.Sum256([]byte("margay salt of " + user))
	return &SCRAM{Salt: salt[:16], Iterations: 4096}
}

// Certificate maps client certificates to an API key.
type Certificate struct {
	Source    string `json:"source"`  // the id that is revoked if the mapping is changed or removed
	Subject   string `json:"subject"` // in the form of [SubjectOf]
	Namespace string `json:"namespace"`
}

// LoginName is the identity that a client claims. It is unique in a cluster.
type LoginName string

// SCRAMUser returns the name of an API key's SCRAM login.
func SCRAMUser(tenant, key string) LoginName { return LoginName("SCRAM user " + tenant + "/" + key) }

// CertificateUser returns the name of a subject's login.
func CertificateUser(subject string) LoginName { return LoginName("subject " + subject) }

// LoginRef identifies a login. Its Source distinguishes it from earlier and later ones of the same name.
type LoginRef struct {
	Name   LoginName `json:"name"`
	Source string    `json:"source"`
}

// Login is one way to act as an API key.
type Login struct {
	LoginRef
	KeyID     string    `json:"key_id"`
	Tenant    string    `json:"tenant"`
	SCRAM     *SCRAM    `json:"scram,omitempty"`     // nil for a certificate
	Namespace string    `json:"namespace,omitempty"` // empty for SCRAM
	ExpiresAt time.Time `json:"expires_at,omitzero"` // expiry of the key; zero: never
}

// Exists reports whether a lookup has found a login.
func (l Login) Exists() bool { return l.KeyID != "" }

// LoginToken is a token, or the reason why a login gets none.
type LoginToken struct {
	Token     string    `json:"token,omitempty"`
	ExpiresAt time.Time `json:"expires_at,omitzero"`
	Denial    string    `json:"denial,omitempty"` // for the broker's log
}

// LoginIndex holds the logins of a set of API keys.
type LoginIndex map[LoginName]Login

// Replace applies a change of the key with an id. The zero Key stands for none. The changes of different
// keys may come in any order, even if a name has moved between them.
func (x LoginIndex) Replace(id string, old, next Key) {
	for _, l := range old.logins(id) {
		if x[l.Name].KeyID == id {
			delete(x, l.Name)
		}
	}
	for _, l := range next.logins(id) {
		x[l.Name] = l
	}
}

func (k Key) logins(id string) (all []Login) {
	if s := k.Logins.SCRAM; s != nil {
		all = append(all, Login{LoginRef: LoginRef{SCRAMUser(k.Tenant, k.Name), s.Source}, KeyID: id, Tenant: k.Tenant, SCRAM: s, ExpiresAt: k.ExpiresAt})
	}
	if c := k.Logins.Certificate; c != nil {
		all = append(all, Login{LoginRef: LoginRef{CertificateUser(c.Subject), c.Source}, KeyID: id, Tenant: k.Tenant, Namespace: c.Namespace, ExpiresAt: k.ExpiresAt})
	}
	return all
}
