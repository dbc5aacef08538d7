// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"bytes"

	"margay.dev/internal/userinput"
)

// ReadPEM reads a certificate or key file with [userinput.ReadText8Bit]. It also accepts any line
// ending and indentation.
func ReadPEM(path string) ([]byte, error) {
	b, err := userinput.ReadText8Bit(path)
	if err != nil {
		return nil, err
	}
	var text []byte
	for line := range bytes.FieldsFuncSeq(b, func(r rune) bool { return r == '\r' || r == '\n' }) {
		line = bytes.TrimPrefix(bytes.TrimSpace(line), []byte("\ufeff")) // each of several joined files may have one
		text = append(append(text, bytes.TrimSpace(line)...), '\n')
	}
	return text, nil
}
