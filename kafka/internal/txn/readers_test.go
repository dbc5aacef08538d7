// SPDX-License-Identifier: Apache-2.0

package txn

import "testing"

func TestStreamsGroup(t *testing.T) {
	for id, want := range map[string]string{
		"word-count-5b0e4c6e-1f0a-4d7b-9c3e-2a8f6d1b7e90-12": "word-count", // exactly_once_v2
		"word-count-1_30": "word-count", // exactly_once
		"word-count-1":    "",
		"sink-0-17":       "",
		"-0_0":            "",
	} {
		if got := StreamsGroup(id); got != want {
			t.Errorf("StreamsGroup(%q) = %q, want %q", id, got, want)
		}
	}
}
