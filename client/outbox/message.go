// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Message is a row to insert into the outbox. Only Log is required.
type Message struct {
	// Log names a queue, stream or cache. A short name is resolved in the namespace of the relay's client.
	Log string
	// Key picks the shard; nil for none, which a cache refuses. The messages of a key keep their order, if each transaction
	// commits before the next one inserts.
	Key []byte
	// Value is the payload. Nil is a tombstone, which differs from an empty value.
	Value []byte
	// Headers must be UTF-8 without zero bytes that the database's encoding can store, or the insert fails.
	// The record has them and [IDHeader], sorted by name.
	Headers map[string]string
	// Priority is from 0 to 9. Consumer groups deliver higher priorities first.
	Priority uint8
	// NotBefore hides the record from consumer groups until this time, by the database's clock. Zero
	// means no delay.
	NotBefore time.Time
	// Expires ends the record's life, by the database's clock. If it passes while the row waits, the row
	// is deleted unpublished. Zero means no expiry, or in a cache its default TTL.
	Expires time.Time
	// NoTTL stores a value without expiry, overriding a cache's default TTL. It applies if Expires is zero.
	NoTTL bool
	// DedupID, of up to 128 bytes, becomes the record's dedup id and its [IDHeader]. The default is a random UUID.
	DedupID string
}

// insertSQL takes text as bytes, because the connection's encoding may not be UTF-8.
const insertSQL = `INSERT INTO margay_outbox (log, key, value, headers, priority, not_before, expires, dedup_id)
VALUES ($1, $2, $3, convert_from($4::bytea, 'UTF8')::jsonb, $5, $6, $7,
    coalesce(convert_from($8::bytea, 'UTF8'), gen_random_uuid()::text))`

// Insert returns the statement that inserts the message, and its arguments. They suit any Postgres
// driver. Execute the statement in the application's transaction:
//
//	query, args := outbox.Message{Log: "emails", Value: letter}.Insert()
//	_, err := tx.Exec(ctx, query, args...)
//
// The statement fails if Margay could never store the message.
func (m Message) Insert() (query string, args []any) {
	if m.NoTTL && m.Expires.IsZero() {
		// The relay takes this for infinity, which not every driver can send.
		m.Expires = time.Date(9999, time.January, 1, 0, 0, 0, 0, time.UTC)
	}
	return insertSQL, []any{
		m.Log,
		nullUnless(m.Key != nil, m.Key),
		nullUnless(m.Value != nil, m.Value),
		nullUnless(len(m.Headers) > 0, []byte(jsonObject(m.Headers))),
		int64(m.Priority),
		nullUnless(!m.NotBefore.IsZero(), m.NotBefore),
		nullUnless(!m.Expires.IsZero(), m.Expires),
		nullUnless(m.DedupID != "", []byte(m.DedupID)),
	}
}

// nullUnless returns an untyped nil for an absent value, because drivers differ over a nil slice.
func nullUnless(present bool, value any) any {
	if !present {
		return nil
	}
	return value
}

// jsonObject encodes strings as a JSON object. It keeps invalid UTF-8, so that Postgres refuses it.
// Package json would silently replace those bytes.
func jsonObject(members map[string]string) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(members)) {
		parts = append(parts, jsonString(name)+":"+jsonString(members[name]))
	}
	return "{" + strings.Join(parts, ",") + "}"
}

func jsonString(s string) string {
	quoted := []byte{'"'}
	for _, c := range []byte(s) {
		if c < ' ' || c == '"' || c == '\\' {
			quoted = fmt.Appendf(quoted, `\u%04x`, c)
		} else {
			quoted = append(quoted, c)
		}
	}
	return string(append(quoted, '"'))
}
