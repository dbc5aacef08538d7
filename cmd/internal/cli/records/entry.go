// SPDX-License-Identifier: Apache-2.0

package records

import (
	"fmt"
	"time"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/output"
)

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
	v := KeyView{Version: e.Version, Generation: e.Generation, AppendTime: human.UTC(e.AppendTime), Expires: human.UTC(e.Expires)}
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
