// SPDX-License-Identifier: Apache-2.0

package arg

import (
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Path replaces a leading "~" with home. Shells do not expand it in --flag=~/x, in quotes or in a
// file. A path that exists as written is returned unchanged, so data kept there is still found.
func Path(path, home string) string {
	if home == "" || path != "~" && !strings.HasPrefix(path, "~/") {
		return path
	}
	if _, err := os.Lstat(path); err == nil {
		return path
	}
	return filepath.Join(home, path[1:])
}

// ReadText reads a text file as UTF-8. It removes a byte order mark and decodes UTF-16.
func ReadText(path string) ([]byte, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	b, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), b)
	return b, err
}
