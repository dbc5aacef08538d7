// SPDX-License-Identifier: Apache-2.0

package userinput

import (
	"fmt"
	"io"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// maxText bounds a text file. A larger one was named by mistake, and a device may never end.
const maxText = 4 << 20

// ReadText reads a text file of up to 4 MiB as UTF-8. It removes a byte order mark and decodes UTF-16.
func ReadText(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // only read
	b, err := io.ReadAll(io.LimitReader(f, maxText+1))
	if err != nil {
		return nil, err
	}
	if len(b) > maxText {
		return nil, fmt.Errorf("read %s: the file is larger than %d bytes", path, maxText)
	}
	b, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), b)
	return b, err
}
