// SPDX-License-Identifier: Apache-2.0

// Package jsonvalue reads untrusted JSON within bounds, and writes JSON that is safe on a terminal.
package jsonvalue

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Exact arithmetic on a number takes time and memory in proportion to its exponent.
const (
	maxNumberLength = 2000
	maxExponent     = 2000
)

// Parse returns the value of one JSON document, with numbers as [json.Number].
func Parse(text []byte, maxDepth int) (any, error) {
	if err := Check(text, maxDepth); err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	var value any
	err := decoder.Decode(&value)
	return value, err
}

// ParseRecord is like [Parse], and also refuses what the value would lose: all but the last of the
// members with one name, and half of a surrogate pair.
func ParseRecord(text []byte, maxDepth int) (any, error) {
	value, err := Parse(text, maxDepth)
	if err != nil {
		return nil, err
	}
	// With its default options, the decoder differs from Check in only those two rules.
	_, err = jsontext.NewDecoder(bytes.NewBuffer(text)).ReadValue()
	syntax, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok {
		return value, err
	}
	reason := "the string has half of a surrogate pair"
	if errors.Is(err, jsontext.ErrDuplicateName) {
		reason = fmt.Sprintf("the object has two members named %.80q", syntax.JSONPointer.LastToken())
	}
	return nil, ErrorAt(text, int(syntax.ByteOffset), reason)
}

// Check returns an error, with the line and column, unless text is one JSON document within the
// bounds on nesting and numbers.
func Check(text []byte, maxDepth int) error {
	if err := CheckUTF8(text); err != nil {
		return err
	}
	// Stored schemas and records may repeat a name, or have half of a surrogate pair.
	d := jsontext.NewDecoder(bytes.NewBuffer(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	for {
		token, err := d.ReadToken()
		end := int(d.InputOffset())
		switch _, documents := d.StackIndex(0); {
		case errors.Is(err, io.EOF) && documents == 1:
			return nil
		case err != nil:
			return syntaxError(text)
		case d.StackDepth() > maxDepth:
			return ErrorAt(text, end-1, fmt.Sprintf("nested more than %d levels deep", maxDepth))
		case token.Kind() == jsontext.KindNumber:
			if number := strings.TrimPrefix(token.String(), "-"); !withinBounds(number) {
				return ErrorAt(text, end-len(number), "the number has too many digits, or too large an exponent")
			}
		}
	}
}

// syntaxError explains why text is not one JSON document. The decoder of tokens cannot, because it
// accepts a stream of any number of documents.
func syntaxError(text []byte) error {
	err := json.Unmarshal(text, new(json.RawMessage))
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return ErrorAt(text, max(int(syntax.Offset)-1, 0), "not JSON: "+syntax.Error())
	}
	return err
}

// CheckUTF8 returns an error, with the line and column, unless text is UTF-8.
func CheckUTF8(text []byte) error {
	if utf8.Valid(text) {
		return nil
	}
	for i := 0; ; {
		r, size := utf8.DecodeRune(text[i:])
		if r == utf8.RuneError && size == 1 {
			return ErrorAt(text, i, "the text is not UTF-8")
		}
		i += size
	}
}

// ErrorAt returns an error that names the line and column of an offset.
func ErrorAt(text []byte, offset int, reason string) error {
	before := text[:offset]
	line := 1 + bytes.Count(before, []byte("\n"))
	column := 1 + utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:])
	return fmt.Errorf("line %d, column %d: %s", line, column, reason)
}

// ClosingQuote returns the offset of the quote that matches text[open], or len(text).
func ClosingQuote(text []byte, open int) int {
	for i := open + 1; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case text[open]:
			return i
		}
	}
	return len(text)
}

func withinBounds(number string) bool {
	if len(number) > maxNumberLength {
		return false
	}
	e := strings.IndexAny(number, "eE")
	if e < 0 {
		return true
	}
	exponent, _ := strconv.Atoi(number[e+1:]) // on overflow, the nearest int
	return -maxExponent <= exponent && exponent <= maxExponent
}

// Decimal returns a number from [Parse] as digits × 10^exponent. The digits may begin with a minus
// sign. They have no leading or trailing zeros, and are "0" for zero.
func Decimal(number json.Number) (digits string, exponent int) {
	text, negative := strings.CutPrefix(string(number), "-")
	if e := strings.IndexAny(text, "eE"); e >= 0 {
		exponent, _ = strconv.Atoi(text[e+1:]) // Parse has checked it
		text = text[:e]
	}
	whole, fraction, _ := strings.Cut(text, ".")
	padded := strings.TrimLeft(whole+fraction, "0")
	digits = strings.TrimRight(padded, "0")
	if digits == "" {
		return "0", 0
	}
	exponent += len(padded) - len(digits) - len(fraction)
	if negative {
		digits = "-" + digits
	}
	return digits, exponent
}

// Int returns the value of a whole number from [Parse], however it is written.
func Int(value any) (int64, bool) {
	number, ok := value.(json.Number)
	if !ok {
		return 0, false
	}
	digits, exponent := Decimal(number)
	if exponent < 0 || exponent > 18 {
		return 0, false
	}
	n, err := strconv.ParseInt(digits+strings.Repeat("0", exponent), 10, 64)
	return n, err == nil
}

// Describe names a value from [Parse] in an error message.
func Describe(value any) string {
	switch v := value.(type) {
	case nil:
		return "null"
	case string:
		return fmt.Sprintf("%.40q", v)
	case []any:
		return "an array"
	case map[string]any:
		return "an object"
	}
	return fmt.Sprintf("%.40s", fmt.Sprint(value))
}
