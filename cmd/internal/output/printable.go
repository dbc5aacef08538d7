// SPDX-License-Identifier: Apache-2.0

package output

import (
	"strconv"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// runeSet has a bit for each code point.
type runeSet [(unicode.MaxRune + 1) / 64]uint64

func (s *runeSet) has(r rune) bool { return s[uint32(r)/64]&(1<<(uint32(r)%64)) != 0 }

func (s *runeSet) addRange(lo, hi, stride uint32) {
	for r := lo; r <= hi; r += stride {
		s[r/64] |= 1 << (r % 64)
	}
}

// printables returns the characters beyond ASCII that [unicode.IsPrint] accepts. That function searches up to
// five tables for each, which would take most of the time to print text in other scripts than Latin.
var printables = sync.OnceValue(func() *runeSet {
	set := new(runeSet)
	for _, table := range unicode.PrintRanges {
		for _, r := range table.R16 {
			set.addRange(uint32(r.Lo), uint32(r.Hi), uint32(r.Stride))
		}
		for _, r := range table.R32 {
			set.addRange(r.Lo, r.Hi, r.Stride)
		}
	}
	return set
})

// printablePrefix returns the number of bytes at the start of s that are printable characters or tabs.
func printablePrefix(s string) int {
	var set *runeSet // a command that prints only ASCII never builds it
	for i, r := range s {
		if r < utf8.RuneSelf {
			if (r < ' ' && r != '\t') || r > '~' {
				return i
			}
			continue
		}
		if set == nil {
			set = printables()
		}
		// An invalid byte decodes as the replacement character, which is itself printable.
		if !set.has(r) || (r == utf8.RuneError && !strings.HasPrefix(s[i:], "\ufffd")) {
			return i
		}
	}
	return len(s)
}

// escapeFirst appends the first character or invalid byte of s as Go writes it in a string, and returns the rest.
func escapeFirst(b []byte, s string) (_ []byte, rest string) {
	_, size := utf8.DecodeRuneInString(s)
	var buffer [len(`"\U0010ffff"`)]byte
	quoted := strconv.AppendQuote(buffer[:0], s[:size])
	return append(b, quoted[1:len(quoted)-1]...), s[size:]
}

// quoteText returns the same as [strconv.Quote]. It is faster if few characters need an escape.
func quoteText(s string) string {
	b := append(make([]byte, 0, len(s)+len(s)/8+2), '"')
	for s != "" {
		n := printablePrefix(s)
		for _, c := range []byte(s[:n]) {
			switch c {
			case '\t':
				b = append(b, `\t`...)
			case '"', '\\':
				b = append(b, '\\', c)
			default:
				b = append(b, c)
			}
		}
		if s = s[n:]; s != "" {
			b, s = escapeFirst(b, s)
		}
	}
	return string(append(b, '"'))
}
