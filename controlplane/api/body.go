// SPDX-License-Identifier: Apache-2.0

package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/danielgtaylor/huma/v2"
)

// byteOrderMark is added by some editors. RFC 8259 allows parsers to ignore it.
const byteOrderMark = "\ufeff"

// strictJSON parses bodies strictly. The library and encoding/json would accept "Shards" for
// shards, and the last of two fields with one name. A proxy that inspects such a body might read it
// differently.
func strictJSON() huma.Format {
	return huma.Format{
		Marshal: huma.DefaultJSONFormat.Marshal,
		Unmarshal: func(b []byte, v any) error {
			b = bytes.TrimPrefix(b, []byte(byteOrderMark))
			if _, first := v.(*any); first { // the library reads a body twice, this way to check it
				if err := checkKeys(b); err != nil {
					return err
				}
			}
			return json.Unmarshal(b, v)
		},
	}
}

// checkKeys refuses a field that appears twice or is not lower case. It also refuses null, which
// the library treats as an omitted field, so that a change would seem to succeed. Invalid JSON is
// left to the parser.
func checkKeys(b []byte) error { return scanKeys(b, false) }

func scanKeys(b []byte, allowNull bool) error {
	d := json.NewDecoder(bytes.NewReader(b))
	var open []map[string]bool // the fields seen in each object around, nil for an array
	key := false               // whether the next token is a field's name
	for {
		t, err := d.Token()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return nil //nolint:nilerr // json.Unmarshal says it better
		}
		switch v := t.(type) {
		case nil:
			if !allowNull {
				return errors.New("null is not allowed: omit the field, or PATCH with Content-Type " + mergePatchType + " to restore its default")
			}
		case json.Delim:
			switch v {
			case '{':
				open = append(open, map[string]bool{})
			case '[':
				open = append(open, nil)
			default:
				open = open[:len(open)-1]
			}
			key = len(open) > 0 && open[len(open)-1] != nil
			continue
		case string:
			if key {
				seen := open[len(open)-1]
				if v != strings.ToLower(v) {
					return fmt.Errorf("field %.100q: names must be in lower case", v)
				}
				if seen[v] {
					return fmt.Errorf("field %.100q appears twice", v)
				}
				seen[v] = true
				key = false
				continue
			}
		}
		key = len(open) > 0 && open[len(open)-1] != nil
	}
}
