// SPDX-License-Identifier: Apache-2.0

package manifest

const (
	// maxFile bounds a manifest, in bytes.
	maxFile = 16 << 20
	// maxValues bounds its fields and list items. It is what one request may have, plus an allowance
	// for groups, which `margay apply` sends separately.
	maxValues = 600_000
	// maxList bounds one list, as the server bounds all of them together.
	maxList = 100_000
)

// countValues estimates the fields and list items of a YAML or JSON text from its punctuation. The
// parser builds a whole document before anything can be checked, at hundreds of bytes for each value.
// It builds at most a few nodes for each value counted here.
func countValues(text []byte) int {
	var items, keys, inBrackets int
	for i, c := range text {
		// This includes the zero bytes of UTF-16, and the spaces and line breaks beyond ASCII.
		beforeSpace := i+1 == len(text) || text[i+1] <= ' ' || text[i+1] >= 0x80
		switch {
		case c == ',' || c == '[' || c == '{':
			inBrackets++
		case c == '-' && beforeSpace:
			items++
		case (c == ':' || c == '?') && beforeSpace:
			keys++
		}
	}
	// A field in braces has both a colon and a comma.
	return items + max(keys, inBrackets)
}
