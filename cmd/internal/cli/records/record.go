// SPDX-License-Identifier: Apache-2.0

package records

import (
	"fmt"
	"strings"
	"time"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
)

// RecordView is a record in JSON.
type RecordView struct {
	Shard       uint32       `json:"shard"`
	Offset      uint64       `json:"offset"`
	Generation  uint64       `json:"generation"`
	Key         any          `json:"key"` // a string, decoded JSON, or null if the record has none
	KeyEncoding string       `json:"key_encoding,omitempty"`
	Headers     []HeaderView `json:"headers"`
	Value       any          `json:"value"` // like Key; null for a tombstone
	Encoding    string       `json:"encoding"`
	AppendTime  time.Time    `json:"append_time"`
	Timestamp   time.Time    `json:"timestamp,omitzero"`
	Delay       string       `json:"delay,omitempty"`
	TTL         string       `json:"ttl,omitempty"`
	Gap         *gapView     `json:"gap,omitempty"`
	schemaView
}

// HeaderView is a record's header in JSON.
type HeaderView struct {
	Key      string `json:"key"`
	Value    string `json:"value"`
	Encoding string `json:"encoding"`
}

// gapView names offsets before this record that will not be delivered; to is exclusive.
type gapView struct {
	From   uint64 `json:"from"`
	To     uint64 `json:"to"`
	Reason string `json:"reason"`
}

// ViewRecord returns the JSON form of a record, without decoding it.
func ViewRecord(rec *client.Record) RecordView {
	v := RecordView{
		Shard: rec.Shard, Offset: rec.Offset, Generation: rec.Generation,
		AppendTime: human.UTC(rec.AppendTime),
		Headers:    make([]HeaderView, 0, len(rec.Headers)), Encoding: output.EncodingText,
	}
	if t := human.UTC(rec.Timestamp); t.Year() >= 0 && t.Year() <= 9999 { // JSON cannot express a publisher's other years
		v.Timestamp = t
	}
	if rec.Key != nil {
		key, encoding := output.Encode(rec.Key)
		v.Key = &key
		if encoding != output.EncodingText {
			v.KeyEncoding = encoding
		}
	}
	if rec.Value != nil {
		var value string
		value, v.Encoding = output.Encode(rec.Value)
		v.Value = &value
	}
	for _, h := range rec.Headers {
		value, encoding := output.Encode(h.Value)
		v.Headers = append(v.Headers, HeaderView{h.Key, value, encoding})
	}
	if rec.Delay > 0 {
		v.Delay = control.Duration(rec.Delay).String()
	}
	if rec.TTL > 0 {
		v.TTL = control.Duration(rec.TTL).String()
	}
	if g := rec.Gap; g != nil {
		v.Gap = &gapView{g.From, g.To, g.Reason.String()}
	}
	return v
}

// PrintRecord prints a record in the format of --output. It first reports a gap that precedes the
// record.
func (p *Printer) PrintRecord(rec *client.Record) error {
	if g := rec.Gap; g != nil {
		if err := p.ReportGap(rec.Shard, *g); err != nil {
			return err
		}
	}
	switch p.term.Format() {
	case output.JSON:
		return p.term.JSON(p.ViewDecoded(rec))
	case output.Raw:
		return p.PrintRawValue(rec)
	case output.Text: // handled below
	}
	return p.term.Line("%s", p.TextRecord(rec))
}

// TextRecord formats a record on one line: SHARD/OFFSET, key and value.
func (p *Printer) TextRecord(rec *client.Record) string {
	decoded := p.decodeRecord(rec.Key, rec.Value, rec.Headers)
	var b strings.Builder
	b.WriteString(p.term.Dim(fmt.Sprintf("%d/%d", rec.Shard, rec.Offset)))
	b.WriteByte('\t')
	if rec.Key != nil {
		b.WriteString(p.term.Bold(decoded.key.showKey(rec.Key)))
	}
	b.WriteByte('\t')
	if rec.Value == nil {
		b.WriteString(p.term.Dim("(tombstone)"))
	} else {
		b.WriteString(decoded.value.show(rec.Value))
	}
	b.WriteString(p.failures(decoded))
	return b.String()
}
