// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"

	"margay.dev/internal/userinput"
	"margay.dev/wire/yamltext"
)

var (
	// spacedLine matches a line up to a no-break space in its indentation, or right after its key.
	spacedLine = regexp.MustCompile(`(?m)^[ -]*(?:\w+:)?\x{a0}`)
	// spacedItem matches a text that would begin a list, if it had ordinary spaces.
	spacedItem = regexp.MustCompile(`^[ \x{a0}]*-[ \x{a0}]`)
)

// toText converts a file to UTF-8 for the YAML parser. Unlike [yamltext.Normalize], it keeps no-break
// spaces: only the parser knows whether one is part of a value, such as a schedule's message.
func toText(file []byte) ([]byte, error) {
	text, err := userinput.DecodeText(file)
	if err != nil {
		return nil, err
	}
	if json.Valid(text) {
		return yamltext.Normalize(text), nil
	}
	return text, nil
}

// withSpaceHint adds the probable cause to an error of a text that was copied from a web page.
func withSpaceHint(text []byte, err error) error {
	at := spacedLine.FindIndex(text)
	if at == nil {
		return err
	}
	line := 1 + bytes.Count(text[:at[0]], []byte("\n"))
	return fmt.Errorf("%w; line %d has a no-break space (U+00A0), which YAML does not take for a space", err, line)
}
