// SPDX-License-Identifier: Apache-2.0

package control

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"time"

	"margay.dev/wire/token"
)

// Access is what brokers need to enforce revocations and quotas offline. Tokens carry their grants,
// so its size does not depend on the number of API keys. It is immutable. A nil Access is empty.
type Access struct {
	// Revoked lists, in sorted order, the token subjects and sources that were recently revoked.
	Revoked []string `json:",omitempty"`
	// Quotas are keyed by a tenant's name or a log's full name.
	Quotas map[string]Quota `json:",omitempty"`
	// Scrapers maps the hexadecimal SHA-256 of each metrics-only API key to its expiry, or to zero.
	Scrapers map[string]time.Time `json:",omitempty"`
}

// Revokes reports whether the token with these claims has been revoked. It does not allocate.
func (a *Access) Revokes(c *token.Claims) bool {
	listed := func(id string) bool {
		_, found := slices.BinarySearch(a.Revoked, id)
		return found
	}
	return a != nil && (listed(c.Subject) || slices.ContainsFunc(c.Sources, listed))
}

// IsScraper reports whether apiKey is a metrics-only key that has not expired.
func (a *Access) IsScraper(apiKey string, now time.Time) bool {
	if a == nil {
		return false
	}
	hash := sha256.Sum256([]byte(apiKey))
	expires, ok := a.Scrapers[hex.EncodeToString(hash[:])]
	return ok && (expires.IsZero() || now.Before(expires))
}

// Quota limits a tenant or a log across the whole cluster. A zero field means no limit.
type Quota struct {
	BytesIn     int64 `json:"bytes_in,omitempty" minimum:"0" doc:"Bytes written per second"`
	RecordsIn   int64 `json:"records_in,omitempty" minimum:"0" doc:"Records written per second"`
	BytesOut    int64 `json:"bytes_out,omitempty" minimum:"0" doc:"Bytes read per second"`
	RecordsOut  int64 `json:"records_out,omitempty" minimum:"0" doc:"Records read per second"`
	StoredBytes int64 `json:"stored_bytes,omitempty" minimum:"0" doc:"Bytes stored"`
	Logs        int64 `json:"logs,omitempty" minimum:"0" doc:"Streams, caches and queues; only for a tenant"`
	Connections int64 `json:"connections,omitempty" minimum:"0" doc:"Client connections; only for a tenant"`
}
