// SPDX-License-Identifier: Apache-2.0

package api

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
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
	// The parser accepts invalid UTF-8, so that must not end the scan.
	d := jsontext.NewDecoder(bytes.NewBuffer(b), jsontext.AllowInvalidUTF8(true))
	for {
		token, err := d.ReadToken()
		if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok && errors.Is(err, jsontext.ErrDuplicateName) {
			return fmt.Errorf("field %.100q appears twice", syntax.JSONPointer.LastToken())
		}
		parent, tokens := d.StackIndex(d.StackDepth())
		isName := parent == jsontext.KindBeginObject && tokens%2 == 1
		switch {
		case err != nil:
			return nil //nolint:nilerr // the body has ended, or json.Unmarshal reports the error
		case token.Kind() == jsontext.KindNull && !allowNull:
			return errors.New("null is not allowed: omit the field, or PATCH with Content-Type " + mergePatchType + " to restore its default")
		case isName && token.String() != strings.ToLower(token.String()):
			return fmt.Errorf("field %.100q: names must be in lower case", token.String())
		}
	}
}
