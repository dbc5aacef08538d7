// SPDX-License-Identifier: Apache-2.0

package copies

import (
	"fmt"
	"strings"
	"testing"

	"margay.dev/wire"
)

func TestCompare(t *testing.T) {
	// Each word is a replica. A letter is the content of a batch, and a dot is a batch that it lacks.
	for replicas, want := range map[string]string{
		"abc abc abc": "{3 0 } <nil>",
		"abc ..c .bc": "{1 1 b1} <nil>",
		"abc abc ab":  "{2 2 b2} <nil>",
		"a.c abc abc": "{2 1 b0} <nil>",
		"a.c a.c":     "{2 0 } <nil>",
		"abc abc abx": "batch 2 differs between b0 and b2",
		".bc abc xbc": "batch 0 differs between b1 and b2",
	} {
		var all []*digests
		for i, word := range strings.Fields(replicas) {
			var data []byte
			for sequence, content := range []byte(word) {
				if content != '.' {
					data = append(data, []byte{byte(sequence), wire.CopyDigestSize - 1: content}...)
				}
			}
			all = append(all, &digests{broker: fmt.Sprint("b", i), fetch: func() ([]byte, error) {
				frame := data[:min(len(data), (i+1)*wire.CopyDigestSize)]
				data = data[len(frame):]
				return frame, nil
			}})
		}
		if got := fmt.Sprint(compare(all)); !strings.HasSuffix(got, want) {
			t.Errorf("%s: got %s, want %s", replicas, got, want)
		}
	}
}
