// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/go-faster/jx"

	"margay.dev/client"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// line describes an NDJSON line in the OpenAPI document. [lineDecoder] reads it without reflection.
type line struct {
	Value       any       `json:"value" doc:"A string is stored as its contents, null as a tombstone, and other JSON as written"`
	Encoding    string    `json:"encoding,omitempty" doc:"text or base64"`
	Key         string    `json:"key,omitempty"`
	KeyEncoding string    `json:"key_encoding,omitempty" doc:"text or base64"`
	ShardKey    string    `json:"shard_key,omitempty" doc:"Selects the shard instead of the key"`
	IfVersion   uint64    `json:"if_version,omitempty" doc:"The version that the key must have; if it differs, none of the shard's lines are stored"`
	Headers     []header  `json:"headers,omitempty"`
	Timestamp   time.Time `json:"timestamp,omitzero"`
	TTL         string    `json:"ttl,omitempty" doc:"A duration such as 1h, or none"`
	Delay       string    `json:"delay,omitempty" doc:"A duration such as 30s"`
	At          time.Time `json:"at,omitzero" doc:"When the record is due, instead of a delay"`
	Priority    uint8     `json:"priority,omitempty" maximum:"9"`
	KeepReply   string    `json:"keep_reply,omitempty" doc:"With each: like the parameter"`
	ReplyFrom   string    `json:"reply_from,omitempty" doc:"With each: like the parameter"`
	ReplyWithin string    `json:"reply_within,omitempty" doc:"With each: like the parameter"`
}

func isNDJSON(contentType string) bool {
	mediaType, _, _ := strings.Cut(contentType, ";")
	switch strings.ToLower(strings.TrimSpace(mediaType)) {
	case ndjsonType, "application/ndjson", "application/jsonl", "application/jsonlines", "application/x-jsonlines":
		return true
	}
	return false
}

// lineBatch holds the records of an NDJSON body. They point into the body.
type lineBatch struct {
	records     []client.Record
	lines       []int // the line number of each record
	conditional bool  // a record has a condition
}

var lineBatches = sync.Pool{New: func() any { return new(lineBatch) }}

func (b *lineBatch) recycle() {
	clear(b.records)
	b.records, b.lines, b.conditional = b.records[:0], b.lines[:0], false
	lineBatches.Put(b)
}

// parse accepts CRLF, blank lines, byte order marks and a missing final newline.
func (b *lineBatch) parse(body []byte, defaults *client.Record) error {
	var d lineDecoder
	number := 0
	for text := range bytes.Lines(body) {
		number++
		if text = bytes.TrimSpace(bytes.TrimPrefix(text, []byte("\ufeff"))); len(text) == 0 {
			continue
		}
		if len(b.records) == batch.MaxRecords {
			return code.New(code.TooLarge, "the body exceeds the limit of %d records", batch.MaxRecords)
		}
		b.records, b.lines = append(b.records, *defaults), append(b.lines, number)
		if err := d.decode(text, &b.records[len(b.records)-1]); err != nil {
			return badRequest("line %d: %.300s; nothing was stored", number, err)
		}
		if d.calling != (Calling{}) { // a shard's records share these, so lines that differ would fail after others are stored
			return badRequest("line %d: keep_reply and reply_from are parameters of the whole batch, and reply_within needs each=true; nothing was stored", number)
		}
		b.conditional = b.conditional || d.ifVersion != nil
	}
	return nil
}

// lineDecoder reads one line at a time.
type lineDecoder struct {
	waited time.Duration // time since the request arrived, which counts towards a deadline

	json                  jx.Decoder
	hasKey, hasValue      bool
	hasDelay, hasAt       bool
	encoding, keyEncoding string
	ifVersion             jx.Raw
	calling               Calling
}

func (d *lineDecoder) decode(text []byte, rec *client.Record) error {
	if !utf8.Valid(text) {
		return errors.New("not UTF-8: convert the file, and use base64 for binary values")
	}
	*d = lineDecoder{waited: d.waited}
	d.json.ResetBytes(text)
	fields, err := d.json.ObjIter()
	if err != nil {
		return errors.New(`want an object such as {"key": "k", "value": "v"}`)
	}
	for fields.Next() {
		if err := d.field(fields.Key(), rec); err != nil {
			return fmt.Errorf("field %.40q: %w", fields.Key(), err)
		}
	}
	switch {
	case fields.Err() != nil:
		return fmt.Errorf("invalid JSON: %w", fields.Err())
	case !d.atEnd():
		return errors.New("text follows the object: put each record on its own line")
	case d.hasDelay && d.hasAt:
		return errors.New(`want either "delay" or "at"`)
	case !d.hasValue:
		return errors.New(`field "value" is missing`)
	}
	if rec.Value, err = decodeBytes(rec.Value, d.encoding); err == nil && d.hasKey {
		rec.Key, err = decodeBytes(rec.Key, d.keyEncoding)
	}
	if err == nil && d.ifVersion != nil {
		err = expectVersion(rec, strings.TrimSpace(string(d.ifVersion)))
	}
	if err == nil {
		err = d.calling.apply(rec, d.waited)
	}
	if err != nil {
		return err
	}
	return checkRecord(rec)
}

// atEnd reports whether only white space remains. Each test alone is too weak: Next also returns
// Invalid for a stray character, and Skip also returns [io.EOF] for a truncated value.
func (d *lineDecoder) atEnd() bool {
	return d.json.Next() == jx.Invalid && errors.Is(d.json.Skip(), io.EOF)
}

func (d *lineDecoder) field(name []byte, rec *client.Record) (err error) {
	kind := d.json.Next()
	d.hasValue = d.hasValue || string(name) == "value"
	if kind == jx.Null && string(name) != "if_version" { // a null must not make a write unconditional
		return d.json.Null()
	}
	switch string(name) {
	case "value":
		if kind == jx.String {
			rec.Value, err = d.json.StrBytes()
		} else {
			rec.Value, err = d.json.Raw()
		}
	case "key":
		if d.hasKey = true; kind != jx.String {
			return errors.New("want a string")
		}
		rec.Key, err = d.json.StrBytes()
	case "shard_key":
		if kind != jx.String {
			return errors.New("want a string")
		}
		rec.ShardKey, err = d.json.StrBytes()
	case "if_version":
		d.ifVersion, err = d.json.Raw()
	case "encoding":
		d.encoding, err = d.json.Str()
	case "key_encoding":
		d.keyEncoding, err = d.json.Str()
	case "headers":
		rec.Headers, err = d.headers()
	case "timestamp":
		err = d.unmarshal(&rec.Timestamp, "an RFC 3339 time")
	case "ttl":
		var ttl recordTTL
		err = d.unmarshal(&ttl, `a duration such as "1h", or "none"`)
		ttl.apply(rec)
	case "at":
		d.hasAt = true
		rec.Delay, err = d.delayUntil()
	case "delay":
		d.hasDelay = true
		err = d.unmarshal((*control.Duration)(&rec.Delay), `a duration such as "30s"`)
	case "priority":
		err = d.unmarshal(&rec.Priority, "a number from 0 to 9")
	case "keep_reply":
		d.calling.KeepReply, err = d.json.Str()
	case "reply_from":
		d.calling.ReplyFrom, err = d.json.Str()
	case "reply_within":
		d.calling.ReplyWithin, err = d.json.Str()
	case "shard", "offset", "generation", "append_time", "gap": // a record that was read can be published
		err = d.json.Skip()
	default:
		err = errors.New(`unknown: put your data in "value"`)
	}
	return err
}

// unmarshal reads one of the rarer fields with the standard library.
func (d *lineDecoder) unmarshal(v any, want string) error {
	raw, err := d.json.Raw()
	if err != nil {
		return err
	}
	if len(raw) > 8*batch.MaxHeaderBytes { // allows for escapes
		return errors.New("too large")
	}
	if decodeJSON(raw, v) != nil {
		return errors.New("want " + want)
	}
	return nil
}

func (d *lineDecoder) delayUntil() (time.Duration, error) {
	var at string
	if err := d.unmarshal(&at, "an RFC 3339 time"); err != nil {
		return 0, err
	}
	return delayUntil(at)
}

func (d *lineDecoder) headers() ([]client.Header, error) {
	var views []header
	if err := d.unmarshal(&views, `a list such as [{"key": "k", "value": "v"}]`); err != nil {
		return nil, err
	}
	headers := make([]client.Header, len(views))
	for i, h := range views {
		value, err := decodeBytes([]byte(h.Value), h.Encoding)
		if err != nil {
			return nil, err
		}
		if h.Key == "" || h.Key == batch.DedupHeader {
			return nil, fmt.Errorf("the header name %q is not allowed", h.Key)
		}
		headers[i] = client.Header{Key: h.Key, Value: value}
	}
	return headers, nil
}

func decodeBytes(text []byte, encoding string) ([]byte, error) {
	switch {
	case text == nil || encoding == "" || encoding == encodingText:
		return text, nil
	case encoding == encodingBase64:
		return base64.StdEncoding.AppendDecode([]byte{}, text)
	}
	return nil, fmt.Errorf("encoding %.40q: want text or base64", encoding)
}

// checkRecord finds the mistakes that the client would report without a line number, and possibly
// after it has sent earlier lines.
func checkRecord(rec *client.Record) error {
	switch {
	case len(rec.Key) > batch.MaxKey:
		return fmt.Errorf("the key exceeds the limit of %d bytes", batch.MaxKey)
	case len(rec.Headers) > batch.MaxHeaders || sizeOf("", nil, rec.Headers) > batch.MaxHeaderBytes:
		return fmt.Errorf("want at most %d headers of %d bytes in total", batch.MaxHeaders, batch.MaxHeaderBytes)
	case rec.Priority > batch.MaxPriority:
		return fmt.Errorf("the priority exceeds %d", batch.MaxPriority)
	case min(rec.TTL, rec.Delay) < 0 || max(rec.TTL, rec.Delay) > batch.MaxSchedule:
		return fmt.Errorf("ttl and delay must be from 0s to %v", batch.MaxSchedule)
	case rec.TTL > 0 && rec.TTL <= rec.Delay:
		return errors.New("the ttl ends before the delay")
	}
	return nil
}
