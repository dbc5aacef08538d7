// SPDX-License-Identifier: Apache-2.0

package client

import (
	"strconv"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/kafkaextras"
)

// Entry is one version of a key's value. Value and header values may be shared and must not be
// modified.
type Entry struct {
	Key   string
	Value []byte
	// Headers were stored with the value.
	Headers []Header
	// Version can be passed to [IfVersion].
	Version uint64
	// Generation is the leader epoch in which the value was stored.
	Generation uint64
	AppendTime time.Time
	// Expires is when the TTL ends, or zero if there is none.
	Expires time.Time

	stray *uint32 // shard in which a list found the key, if that is not the key's home
}

// Int64 parses the value as a decimal integer, as stored by [Cache.Add].
func (e *Entry) Int64() (int64, error) {
	n, err := strconv.ParseInt(string(e.Value), 10, 64)
	if err != nil {
		return 0, code.New(code.NotANumber, "the value of key %.200q is not a signed 64-bit decimal integer", e.Key)
	}
	return n, nil
}

// fill sets e from a wire entry, without copying the value.
func (e *Entry) fill(key string, w *wire.Entry) *Error {
	*e = Entry{
		Key: key, Value: w.Value, Version: w.Version(), Generation: w.Generation,
	}
	if w.AppendTime != 0 { // absent with KeysOnly
		e.AppendTime = time.UnixMicro(w.AppendTime)
	}
	if w.Kind == wire.EntryValue && e.Value == nil {
		e.Value = []byte{}
	}
	if w.Expires != 0 {
		e.Expires = time.UnixMicro(w.Expires)
	}
	if len(w.Headers) == 0 {
		return nil
	}
	headers, err := batch.ParseHeaders(w.Headers, nil)
	if err != nil {
		return code.New(code.Protocol, "headers of key %.200q: %w", key, err)
	}
	if len(headers) > 0 && headers[0].Key == batch.DedupHeader {
		headers = headers[1:] // it identifies one write, and a put of these headers would be refused
	}
	kafkaextras.Apply(headers)
	if len(headers) > 0 {
		e.Headers = headers
	}
	return nil
}
