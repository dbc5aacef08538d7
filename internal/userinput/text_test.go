// SPDX-License-Identifier: Apache-2.0

package userinput_test

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"margay.dev/internal/userinput"
)

const sample = "a\r\nCafé 🐆\r\n"

func asUTF16(order binary.AppendByteOrder, s string) string {
	var data []byte
	for _, unit := range utf16.Encode([]rune(s)) {
		data = order.AppendUint16(data, unit)
	}
	return string(data)
}

func save(t *testing.T, data string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(data), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestSavedFormsReadAlike(t *testing.T) {
	for _, text := range []string{sample, "a", ""} {
		marked := "\ufeff" + text
		for _, data := range []string{text, marked, asUTF16(binary.LittleEndian, marked), asUTF16(binary.BigEndian, marked)} {
			if got, err := userinput.ReadText(save(t, data)); err != nil || string(got) != text {
				t.Errorf("%q: got %q, %v", data, got, err)
			}
		}
	}
}

func TestWhatIsNotTextIsRefused(t *testing.T) {
	marked := asUTF16(binary.LittleEndian, "\ufeff"+sample)
	for name, tc := range map[string]struct{ data, want string }{
		"UTF-16LE without a mark":  {asUTF16(binary.LittleEndian, sample), "line 1: found a NUL byte"},
		"UTF-16BE without a mark":  {asUTF16(binary.BigEndian, sample), "line 1: found a NUL byte"},
		"UTF-16 appended to UTF-8": {sample + marked, "line 3: found a NUL byte"},
		"UTF-32":                   {"\xff\xfe\x00\x00a\x00\x00\x00", "line 1: found a NUL byte"},
		"half a character":         {marked + "a", "line 3: the UTF-16 text has a damaged character"},
		"half a surrogate pair":    {marked + "\x3d\xd8a\x00", "line 3: the UTF-16 text has a damaged character"},
		"too large":                {strings.Repeat("a", 4<<20+1), "the file is larger than"},
	} {
		path := save(t, tc.data)
		for _, read := range []func(string) ([]byte, error){userinput.ReadText, userinput.ReadText8Bit} {
			if _, err := read(path); !strings.Contains(fmt.Sprint(err), path+": "+tc.want) {
				t.Errorf("%s: got %v, want %q", name, err, tc.want)
			}
		}
	}
}

func TestLatin1IsNeverConverted(t *testing.T) {
	const text = "a\nCaf\xe9\n"
	for _, data := range []string{text, "\ufeff" + text} {
		path := save(t, data)
		if _, err := userinput.ReadText(path); !strings.Contains(fmt.Sprint(err), "line 2: the text is not UTF-8") {
			t.Errorf("ReadText of %q: %v", data, err)
		}
		if got, err := userinput.ReadText8Bit(path); err != nil || string(got) != text {
			t.Errorf("ReadText8Bit of %q: got %q, %v", data, got, err)
		}
	}
}
