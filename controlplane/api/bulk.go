// SPDX-License-Identifier: Apache-2.0

package api

import (
	"bytes"
	"io"
	"net/http"

	"margay.dev/wire/code"
)

// Decoding and validating a JSON value takes hundreds of bytes, and the value may be only two or
// three long. These limits therefore apply in addition to a body's length. A body of up to maxBody
// bytes cannot exceed them.
const (
	maxElements = 100_000 // elements of all arrays
	maxMembers  = 400_000 // members of all objects
)

// limitValues refuses a body with too many values before the library decodes it, and keeps any other in
// req.bulkBody. The library refuses one that is longer than maxBytes.
func (req *request) limitValues(r *http.Request, maxBytes int64) error {
	body, err := io.ReadAll(io.LimitReader(r.Body, maxBytes+1))
	if err != nil {
		return code.New(code.BadRequest, "read the body: %w", err)
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	if elements, members := countValues(body); elements > maxElements || members > maxMembers {
		return code.New(code.TooLarge, "the body has more than %d array elements or %d object members: split it", maxElements, maxMembers)
	}
	req.bulkBody = bytes.TrimPrefix(body, []byte(byteOrderMark))
	return nil
}

// countValues counts the array elements and object members of a JSON text. An empty array counts as
// one element. The result is unspecified if the text is not JSON.
func countValues(text []byte) (elements, members int) {
	// Each comma starts an element or a member, and only a member has a colon.
	var commas, arrays, filledObjects int
	var inString bool
	var last byte // the latest bracket, comma or colon
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			inString = !inString
		case inString && c == '\\':
			i++
		case inString:
		case c == ':':
			if members++; last == '{' {
				filledObjects++
			}
			last = c
		case c == ',':
			commas, last = commas+1, c
		case c == '[':
			arrays, last = arrays+1, c
		case c == '{':
			last = c
		}
	}
	return commas + arrays + filledObjects - members, members
}
