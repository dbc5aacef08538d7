// SPDX-License-Identifier: Apache-2.0

// Package records serves the commands that read records. It selects them by key, decodes them with
// their schemas, and prints them as text, JSON or raw values.
package records

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/registries"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
)

// Printer prints the records and cache entries of one run.
type Printer struct {
	term       *terminal.Terminal
	registries *registries.Opener
	decoder    *decoder // nil without --decode
}

// NewPrinter returns a Printer. It decodes only for a command that [Printer.Decodable] has prepared.
func NewPrinter(term *terminal.Terminal, registries *registries.Opener) *Printer {
	return &Printer{term: term, registries: registries}
}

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
		AppendTime: rec.AppendTime.UTC(),
		Headers:    make([]HeaderView, 0, len(rec.Headers)), Encoding: output.EncodingText,
	}
	if t := rec.Timestamp.UTC(); t.Year() >= 0 && t.Year() <= 9999 { // JSON cannot express a publisher's other years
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

// EncodeKey leaves out the encoding of text, which nearly every key is.
func EncodeKey(key string) (text, encoding string) {
	if text, encoding = output.Encode([]byte(key)); encoding == output.EncodingText {
		encoding = ""
	}
	return text, encoding
}

// KeyView is a key's entry in JSON.
type KeyView struct {
	Key         any          `json:"key"` // a string, or decoded JSON
	KeyEncoding string       `json:"key_encoding,omitempty"`
	Version     uint64       `json:"version"`
	Generation  uint64       `json:"generation,omitempty"`
	Headers     []HeaderView `json:"headers,omitempty"`
	Value       any          `json:"value,omitempty"` // like Key; not in a list of keys
	Encoding    string       `json:"encoding,omitempty"`
	AppendTime  time.Time    `json:"append_time,omitzero"`
	Expires     time.Time    `json:"expires,omitzero"`
	schemaView
}

func viewKey(e *client.Entry, withValue bool) KeyView {
	v := KeyView{Version: e.Version, Generation: e.Generation, AppendTime: e.AppendTime.UTC(), Expires: e.Expires.UTC()}
	v.Key, v.KeyEncoding = EncodeKey(e.Key)
	if e.Generation == 0 { // a key listing does not read the records
		v.AppendTime = time.Time{}
	}
	if !withValue {
		return v
	}
	value, encoding := output.Encode(e.Value)
	v.Value, v.Encoding = &value, encoding
	for _, h := range e.Headers {
		value, encoding := output.Encode(h.Value)
		v.Headers = append(v.Headers, HeaderView{h.Key, value, encoding})
	}
	return v
}

// TextEntry formats an entry on one line: version, key, value and remaining time to live.
func (p *Printer) TextEntry(e *client.Entry) string {
	decoded := p.decodeEntry(e)
	line := p.term.Dim(fmt.Sprint(e.Version)) + "\t" + p.term.Bold(decoded.key.showKey([]byte(e.Key))) + "\t" + decoded.value.show(e.Value) + p.failures(decoded)
	if e.Expires.IsZero() {
		return line
	}
	return line + "\t" + p.term.Dim("("+human.LifeLeft(time.Until(e.Expires))+" left)")
}

// TextKey formats an entry's key alone.
func (p *Printer) TextKey(e *client.Entry) string {
	decoded := p.decodeRecord([]byte(e.Key), nil, e.Headers)
	return decoded.key.showKey([]byte(e.Key)) + p.failures(decoded)
}

// interruptedEvery is the least time between two warnings that a broker cannot deliver.
const interruptedEvery = 30 * time.Second

// ReportStatus reports connection changes on standard error, once per loss rather than per retry.
func (p *Printer) ReportStatus(log, goingOn string) func(client.Status) {
	var lost atomic.Bool
	var warnedAt atomic.Pointer[time.Time]
	return func(s client.Status) {
		switch {
		case s.Connected && !lost.Swap(false): // for the first time
		case s.Connected:
			p.term.Warn("%s: reconnected, resuming%s", log, goingOn)
		case errors.Is(s.Err, client.ErrInterrupted): // every retry connects, and is interrupted again
			if last := warnedAt.Load(); last == nil || time.Since(*last) >= interruptedEvery {
				warnedAt.Store(new(time.Now()))
				p.term.Warn("%s: waiting and retrying (%s)", log, client.AsError(s.Err).Message)
			}
		case errors.Is(s.Err, client.ErrOutOfRange), errors.Is(s.Err, client.ErrDeleted): // the command ends, and reports it
		case s.Attempt == 0:
			lost.Store(true)
			why := ""
			if e := client.AsError(s.Err); e != nil {
				why = " (" + e.Message + ")"
			}
			p.term.Warn("%s: lost the broker, reconnecting%s", log, why)
		}
	}
}

// ReportGap reports a gap on standard error, after the records that precede it.
func (p *Printer) ReportGap(shard uint32, g client.Gap) error {
	if err := p.term.Flush(); err != nil {
		return err
	}
	p.term.Warn("gap: shard %d: offsets %d to %d were skipped (%s)", shard, g.From, g.To-1, g.Reason)
	return nil
}
