// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"encoding/json"
	"encoding/json/jsontext"
	"slices"
	"strconv"
	"strings"
	"time"
)

// appendJSON appends what [json.Marshal] returns for v. It writes records without reflection, which would take
// most of the time of a replay. FuzzAppendJSON compares the two, and needs any new field of [Record].
//
// It switches on exact types, because a type that embeds Record would inherit a method.
func appendJSON(b []byte, v any) ([]byte, error) {
	switch v := v.(type) {
	case Record:
		return appendRecord(b, &v), nil
	case recordPage:
		return appendPage(b, &v), nil
	}
	text, err := json.Marshal(v)
	if b == nil {
		return text, err
	}
	return append(b, text...), err
}

// estimate returns about the length of the record's JSON. A buffer of that size seldom has to grow.
func (r *Record) estimate() int {
	size := eventOverhead
	if r.Value != nil {
		size += len(*r.Value) + len(*r.Value)/8 // for escapes
	}
	return size
}

// estimate is like [Record.estimate].
func (e event) estimate() int {
	if r, ok := e.Data.(Record); ok {
		return len(e.ID) + r.estimate()
	}
	return len(e.ID) + eventOverhead
}

// appendEvent appends an event as the text of a WebSocket message.
func appendEvent(b []byte, e event) ([]byte, error) {
	b = appendString(append(b, `{"event":`...), e.Name)
	b = appendString(append(b, `,"id":`...), e.ID)
	b, err := appendJSON(append(b, `,"data":`...), e.Data)
	return append(b, '}'), err
}

func appendPage(b []byte, page *recordPage) []byte {
	size := len(page.Position) + eventOverhead
	for i := range page.Items {
		size += page.Items[i].estimate()
	}
	b = append(slices.Grow(b, size), `{"items":[`...)
	for i := range page.Items {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendRecord(b, &page.Items[i])
	}
	b = appendString(append(b, `],"position":`...), page.Position)
	b = strconv.AppendBool(append(b, `,"more":`...), page.More)
	return append(b, '}')
}

func appendRecord(b []byte, r *Record) []byte {
	b = strconv.AppendUint(append(b, `{"shard":`...), uint64(r.Shard), 10)
	b = strconv.AppendUint(append(b, `,"offset":`...), r.Offset, 10)
	b = appendNullable(append(b, `,"key":`...), r.Key)
	if r.KeyEncoding != "" {
		b = appendEncoding(append(b, `,"key_encoding":`...), r.KeyEncoding)
	}
	b = appendNullable(append(b, `,"value":`...), r.Value)
	b = appendEncoding(append(b, `,"encoding":`...), r.Encoding)
	if len(r.Headers) > 0 {
		b = appendHeaders(append(b, `,"headers":`...), r.Headers)
	}
	b = appendTime(append(b, `,"append_time":`...), r.AppendTime)
	if !r.Timestamp.IsZero() {
		b = appendTime(append(b, `,"timestamp":`...), r.Timestamp)
	}
	if r.Gap != nil {
		b, _ = appendJSON(append(b, `,"gap":`...), r.Gap) // a gap always encodes
	}
	return append(b, '}')
}

func appendHeaders(b []byte, headers []header) []byte {
	b = append(b, '[')
	for i, h := range headers {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendString(append(b, `{"key":`...), h.Key)
		b = appendString(append(b, `,"value":`...), h.Value)
		b = append(appendEncoding(append(b, `,"encoding":`...), h.Encoding), '}')
	}
	return append(b, ']')
}

// appendEncoding appends encodingText or encodingBase64, which need no escapes.
func appendEncoding(b []byte, name string) []byte {
	return append(append(append(b, '"'), name...), '"')
}

func appendTime(b []byte, t time.Time) []byte {
	return append(t.AppendFormat(append(b, '"'), time.RFC3339Nano), '"')
}

func appendNullable(b []byte, s *string) []byte {
	if s == nil {
		return append(b, "null"...)
	}
	return appendString(b, *s)
}

// appendString also escapes what would be markup or a line break if a response were pasted into a page.
func appendString(b []byte, s string) []byte {
	if hasMarkup(s) {
		b, _ = appendJSON(b, s) // a string always encodes
		return b
	}
	b, _ = jsontext.AppendQuote(b, s) // the error only reports that invalid UTF-8 was replaced
	return b
}

// hasMarkup reports whether s has a character that [json.Marshal] escapes and [jsontext.AppendQuote] does not.
// These searches use vector instructions, unlike [strings.ContainsAny].
func hasMarkup(s string) bool {
	return strings.Contains(s, "<") || strings.Contains(s, ">") || strings.Contains(s, "&") ||
		strings.Contains(s, "\u2028") || strings.Contains(s, "\u2029")
}
