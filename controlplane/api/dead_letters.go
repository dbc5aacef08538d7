// SPDX-License-Identifier: Apache-2.0

package api

import "margay.dev/wire/control"

const encodingBase64 = "base64"

// deadLetter names the encodings of a dead letter's bytes, in the fields that the gateway's records
// have. One decoder then reads both. Go's JSON decoder needs no such fields.
type deadLetter struct {
	control.DeadLetter
	KeyEncoding string         `json:"key_encoding" enum:"base64"`
	Encoding    string         `json:"encoding" enum:"base64" doc:"Of the value"`
	Headers     []recordHeader `json:"headers,omitempty"`
}

type recordHeader struct {
	control.RecordHeader
	Encoding string `json:"encoding" enum:"base64" doc:"Of the value"`
}

func withEncodings(page control.Page[control.DeadLetter]) control.Page[deadLetter] {
	letters := make([]deadLetter, len(page.Items))
	for i, d := range page.Items {
		letters[i] = deadLetter{DeadLetter: d, KeyEncoding: encodingBase64, Encoding: encodingBase64}
		for _, h := range d.Headers {
			letters[i].Headers = append(letters[i].Headers, recordHeader{h, encodingBase64})
		}
	}
	return control.Page[deadLetter]{Items: letters, Next: page.Next}
}
