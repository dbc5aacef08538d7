// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"time"

	"margay.dev/client"
	"margay.dev/cmd/internal/output"
)

// maxPageBytes is the size of keys, values and headers at which a response takes no more items.
const maxPageBytes = 1 << 20

// Record is the JSON form of a stored record.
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
		*v.Value, v.Encoding = output.Encode(e.Value)
	}
	return v
}

func viewBytes(b []byte) (*string, string) {
	text, encoding := output.Encode(b)
	if b == nil {
		return nil, encoding
	}
	return &text, encoding
}

func viewKey(key []byte) (text *string, encoding string) {
	if text, encoding = viewBytes(key); encoding == output.EncodingText {
		encoding = ""
	}
	return text, encoding
}

func viewHeaders(headers []client.Header) (views []header) {
	for _, h := range headers {
		value, encoding := output.Encode(h.Value)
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
