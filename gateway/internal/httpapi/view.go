// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"encoding/base64"
	"time"
	"unicode/utf8"

	"margay.dev/client"
)

// maxPageBytes is the size of keys, values and headers at which a response takes no more items.
const maxPageBytes = 1 << 20

// Record is the JSON form of a stored record. [appendRecord] writes each field by name.
type Record struct {
	Shard       uint32    `json:"shard"`
	Offset      uint64    `json:"offset"`
	Key         *string   `json:"key" doc:"Null if the record has none"`
	KeyEncoding string    `json:"key_encoding,omitempty" doc:"base64 if the key is not UTF-8"`
	Value       *string   `json:"value" doc:"Null for a tombstone"`
	Encoding    string    `json:"encoding" doc:"text, or base64 if the value is not UTF-8"`
	Headers     []header  `json:"headers,omitempty"`
	AppendTime  time.Time `json:"append_time"`
	Timestamp   time.Time `json:"timestamp,omitzero" doc:"Set by the publisher"`
	Gap         *gap      `json:"gap,omitempty" doc:"Offsets before this one that were lost"`
}

type header struct {
	Key      string `json:"key"`
	Value    string `json:"value"`
	Encoding string `json:"encoding,omitempty" doc:"text or base64"`
}

type gap struct {
	From   uint64 `json:"from"`
	To     uint64 `json:"to" doc:"Exclusive"`
	Reason string `json:"reason"`
}

// Entry is the JSON form of a cache's key.
type Entry struct {
	Key         *string   `json:"key,omitempty"`
	KeyEncoding string    `json:"key_encoding,omitempty" doc:"base64 if the key is not UTF-8"`
	Value       *string   `json:"value,omitempty"`
	Encoding    string    `json:"encoding,omitempty" doc:"text, or base64 if the value is not UTF-8"`
	Headers     []header  `json:"headers,omitempty"`
	Version     uint64    `json:"version,omitempty"`
	AppendTime  time.Time `json:"append_time,omitzero"`
	Expires     time.Time `json:"expires,omitzero"`
}

func viewRecord(r *client.Record) Record {
	v := Record{Shard: r.Shard, Offset: r.Offset, Headers: viewHeaders(r.Headers), AppendTime: r.AppendTime.UTC()}
	v.Key, v.KeyEncoding = viewKey(r.Key)
	v.Value, v.Encoding = viewBytes(r.Value)
	// RFC 3339 cannot express other years, and such a record must not stop its readers.
	if t := r.Timestamp.UTC(); t.Year() >= 0 && t.Year() <= 9999 {
		v.Timestamp = t
	}
	if r.Gap != nil {
		v.Gap = &gap{r.Gap.From, r.Gap.To, r.Gap.Reason.String()}
	}
	return v
}

func viewEntry(e *client.Entry, withValue bool) Entry {
	v := Entry{Version: e.Version, Headers: viewHeaders(e.Headers), AppendTime: e.AppendTime.UTC(), Expires: e.Expires.UTC()}
	v.Key, v.KeyEncoding = viewKey([]byte(e.Key))
	if withValue {
		v.Value = new(string)
		*v.Value, v.Encoding = encode(e.Value)
	}
	return v
}

// The encodings of bytes in JSON.
const (
	encodingText   = "text"
	encodingBase64 = "base64"
)

// encode returns b as text if it is valid UTF-8, and otherwise in base64.
func encode(b []byte) (value, encoding string) {
	if utf8.Valid(b) {
		return string(b), encodingText
	}
	return base64.StdEncoding.EncodeToString(b), encodingBase64
}

func viewBytes(b []byte) (*string, string) {
	text, encoding := encode(b)
	if b == nil {
		return nil, encoding
	}
	return &text, encoding
}

func viewKey(key []byte) (text *string, encoding string) {
	if text, encoding = viewBytes(key); encoding == encodingText {
		encoding = ""
	}
	return text, encoding
}

func viewHeaders(headers []client.Header) (views []header) {
	for _, h := range headers {
		value, encoding := encode(h.Value)
		views = append(views, header{h.Key, value, encoding})
	}
	return views
}

func sizeOf[K string | []byte](key K, value []byte, headers []client.Header) int {
	size := len(key) + len(value)
	for _, h := range headers {
		size += len(h.Key) + len(h.Value)
	}
	return size
}
