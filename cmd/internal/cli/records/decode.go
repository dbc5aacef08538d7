// SPDX-License-Identifier: Apache-2.0

package records

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/output"
	"margay.dev/schemas"
	"margay.dev/schemas/rest"
)

// This file holds --decode, which prints keys and values through their schemas.

const (
	// schemaMemory bounds the schemas that one command keeps.
	schemaMemory = 64 << 20
	// encodingJSON marks a key or a value that is printed as JSON, rather than in a string.
	encodingJSON = "json"
)

// decoder decodes the records of one command.
type decoder struct {
	decode                   func(subject string, dst, data, header []byte) ([]byte, schemas.ID, error)
	keySubject, valueSubject string // as serializers name them by default
	key, value               []byte // reused for each record
	warned                   string // the last failure that raw output has reported
}

// Decodable gives --decode to a command whose first argument is a log. It returns cmd.
func (p *Printer) Decodable(cmd *cobra.Command) *cobra.Command {
	decode := cmd.Flags().Bool("decode", false, "print keys and values that have an Avro, Protobuf or JSON schema as JSON")
	p.registries.AddFlags(cmd)
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !*decode {
			return run(cmd, args)
		}
		registry, err := p.registries.ForLog(args[0])
		if err != nil {
			return err
		}
		defer registry.Close()
		// An interrupt must not turn a record into bytes, because it may still be acknowledged.
		ctx := context.WithoutCancel(cmd.Context())
		cache := rest.NewCache(schemaMemory)
		p.decoder = &decoder{decode: func(subject string, dst, data, header []byte) ([]byte, schemas.ID, error) {
			return cache.DecodeFor(ctx, registry, subject, dst, data, header)
		}}
		topic := path.Base(args[0])
		p.decoder.keySubject, p.decoder.valueSubject = topic+"-key", topic+"-value"
		return run(cmd, args)
	}
	return cmd
}

// decodedPart is a key or a value. The zero value is plain data.
type decodedPart struct {
	json []byte // nil unless it was decoded; valid until the next record
	id   schemas.ID
	err  error
}

type decodedRecord struct{ key, value decodedPart }

// decodeRecord returns the zero value without --decode.
func (p *Printer) decodeRecord(key, value []byte, headers []client.Header) (r decodedRecord) {
	if d := p.decoder; d != nil {
		if p.term.Format() != output.Raw {
			r.key = d.part(&d.key, d.keySubject, key, lastHeader(headers, schemas.KeyHeader))
		}
		r.value = d.part(&d.value, d.valueSubject, value, lastHeader(headers, schemas.ValueHeader))
	}
	return r
}

func (p *Printer) decodeEntry(e *client.Entry) decodedRecord {
	if p.decoder == nil {
		return decodedRecord{}
	}
	return p.decodeRecord([]byte(e.Key), e.Value, e.Headers)
}

func lastHeader(headers []client.Header, name string) []byte {
	for _, h := range slices.Backward(headers) {
		if h.Key == name {
			return h.Value
		}
	}
	return nil
}

func (d *decoder) part(buffer *[]byte, subject string, data, header []byte) decodedPart {
	if data == nil { // a tombstone, or no key
		return decodedPart{}
	}
	text, id, err := d.decode(subject, (*buffer)[:0], data, header)
	switch {
	case errors.Is(err, schemas.ErrNoID):
		return decodedPart{}
	case err != nil:
		return decodedPart{id: id, err: err}
	}
	*buffer = text
	return decodedPart{json: text, id: id}
}

// show formats the part for a person. The printer escapes what is unprintable.
func (p decodedPart) show(data []byte) string {
	if p.json != nil {
		return string(p.json)
	}
	return output.Show(data)
}

// showKey is like show for a key. Other columns follow it, so a tab is quoted too.
func (p decodedPart) showKey(key []byte) string { return output.Column(p.show(key)) }

// failures returns the end of a line of text, with the reason for each part that is shown as bytes.
func (p *Printer) failures(r decodedRecord) (text string) {
	if r.key.err != nil {
		text += "\t" + p.term.Dim(fmt.Sprintf("(key not decoded: %v)", r.key.err))
	}
	if r.value.err != nil {
		text += "\t" + p.term.Dim(fmt.Sprintf("(not decoded: %v)", r.value.err))
	}
	return text
}

// rawValue returns a value for raw output. That has no place for a reason, which goes to standard error.
func (p *Printer) rawValue(r decodedRecord, value []byte) []byte {
	if r.value.json != nil {
		return r.value.json
	}
	if err := r.value.err; err != nil && err.Error() != p.decoder.warned {
		p.decoder.warned = err.Error()
		p.term.Warn("warning: printing values as bytes: %v", err)
	}
	return value
}

// schemaView holds the JSON fields that --decode adds. An id is a number, or a GUID in a string.
type schemaView struct {
	SchemaID       any    `json:"schema_id,omitempty"`
	DecodeError    string `json:"decode_error,omitempty"`
	KeySchemaID    any    `json:"key_schema_id,omitempty"`
	KeyDecodeError string `json:"key_decode_error,omitempty"`
}

func (r decodedRecord) view() (v schemaView) {
	v.SchemaID, v.DecodeError = r.value.describe()
	v.KeySchemaID, v.KeyDecodeError = r.key.describe()
	return v
}

func (p decodedPart) describe() (id any, failure string) {
	if p.err != nil {
		failure = p.err.Error()
	}
	switch {
	case p.id.IsGUID():
		id = p.id.String()
	case p.id != schemas.ID{} || p.json != nil:
		id = p.id.Number
	}
	return id, failure
}

// replace puts the JSON in the place of the bytes, if the part was decoded.
func (p decodedPart) replace(content *any, encoding *string) {
	if p.json != nil {
		*content, *encoding = json.RawMessage(p.json), encodingJSON
	}
}

// ViewDecoded is like [ViewRecord], with the effect of --decode.
func (p *Printer) ViewDecoded(rec *client.Record) RecordView {
	v, r := ViewRecord(rec), p.decodeRecord(rec.Key, rec.Value, rec.Headers)
	r.key.replace(&v.Key, &v.KeyEncoding)
	r.value.replace(&v.Value, &v.Encoding)
	v.schemaView = r.view()
	return v
}

// ViewDecodedKey is like [viewKey], with the effect of --decode.
func (p *Printer) ViewDecodedKey(e *client.Entry, withValue bool) KeyView {
	v, r := viewKey(e, withValue), p.decodeEntry(e)
	if !withValue {
		r.value = decodedPart{}
	}
	r.key.replace(&v.Key, &v.KeyEncoding)
	r.value.replace(&v.Value, &v.Encoding)
	v.schemaView = r.view()
	return v
}

// PrintRawValue prints a record's value as raw output, with the effect of --decode.
func (p *Printer) PrintRawValue(rec *client.Record) error {
	return p.term.Raw(p.rawValue(p.decodeRecord(rec.Key, rec.Value, rec.Headers), rec.Value))
}

// RawEntry returns an entry's value for raw output, with the effect of --decode.
func (p *Printer) RawEntry(e *client.Entry) []byte { return p.rawValue(p.decodeEntry(e), e.Value) }
