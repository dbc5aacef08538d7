// SPDX-License-Identifier: Apache-2.0

package userinput

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// maxText bounds a text file. A larger one was named by mistake, and a device may never end.
const maxText = 4 << 20

var (
	errNUL     = errors.New("found a NUL byte, as in binary data or in UTF-16 without a byte order mark")
	errDamaged = errors.New("the UTF-16 text has a damaged character (U+FFFD)")
	errNotUTF8 = errors.New("the text is not UTF-8")
)

// DecodeText returns data as UTF-8 without a byte order mark. It accepts UTF-8, and UTF-16 that starts
// with a mark. It guesses no other encoding: its error names the first line that fails [CheckLine].
func DecodeText(data []byte) ([]byte, error) { return decode(data, nil) }

// ReadText reads a file of up to 4 MiB with [DecodeText].
func ReadText(path string) ([]byte, error) { return read(path, nil) }

// ReadText8Bit is like [ReadText], but returns bytes that are not UTF-8 unchanged. It is for formats
// that allow an encoding such as Latin-1, as PEM's comments and Java's properties do.
func ReadText8Bit(path string) ([]byte, error) { return read(path, errNotUTF8) }

// IsUTF16 reports whether data starts with a byte order mark of UTF-16.
func IsUTF16(data []byte) bool {
	return bytes.HasPrefix(data, []byte("\xff\xfe")) || bytes.HasPrefix(data, []byte("\xfe\xff"))
}

// CheckLine returns an error unless a decoded line is UTF-8 without NUL bytes. The error quotes no
// text, which may be secret.
func CheckLine(line []byte, wasUTF16 bool) error {
	switch {
	case bytes.IndexByte(line, 0) >= 0:
		return errNUL
	case wasUTF16 && bytes.Contains(line, []byte("\ufffd")): // the decoder writes it, and returns no error
		return errDamaged
	case !utf8.Valid(line):
		return errNotUTF8
	}
	return nil
}

func read(path string, tolerated error) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // only read
	data, err := io.ReadAll(io.LimitReader(f, maxText+1))
	if err != nil {
		return nil, err
	}
	if len(data) > maxText {
		return nil, fmt.Errorf("read %s: the file is larger than %d bytes", path, maxText)
	}
	text, err := decode(data, tolerated)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return text, nil
}

func decode(data []byte, tolerated error) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	if err != nil {
		return nil, err
	}
	number := 0
	for line := range bytes.Lines(text) {
		number++
		if err := CheckLine(line, IsUTF16(data)); err != nil && !errors.Is(err, tolerated) {
			return nil, fmt.Errorf("line %d: %w; save the file as UTF-8 text", number, err)
		}
	}
	return text, nil
}
