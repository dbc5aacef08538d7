// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"bytes"
	"fmt"
	"io"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// maxPEM bounds a PEM file. A larger one was named by mistake, and a device may never end.
const maxPEM = 4 << 20

// ReadPEM reads a certificate or key file as an editor or shell may have saved it. It accepts a
// byte order mark, UTF-16, any line ending and indentation, and returns plain UTF-8. It refuses a
// file above 4 MiB.
func ReadPEM(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // only read
	b, err := io.ReadAll(io.LimitReader(f, maxPEM+1))
	if err != nil {
		return nil, err
	}
	if len(b) > maxPEM {
		return nil, fmt.Errorf("read %s: the file is larger than %d bytes", path, maxPEM)
	}
	b, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), b)
	var text []byte
	for line := range bytes.FieldsFuncSeq(b, func(r rune) bool { return r == '\r' || r == '\n' }) {
		line = bytes.TrimPrefix(bytes.TrimSpace(line), []byte("\ufeff")) // each of several joined files may have one
		text = append(append(text, bytes.TrimSpace(line)...), '\n')
	}
	return text, err
}
