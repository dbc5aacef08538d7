// SPDX-License-Identifier: Apache-2.0

package main

import (
	"regexp"
	"strconv"
	"strings"
	"testing"

	"margay.dev/wire/await"
)

func TestInfoAfterARestore(t *testing.T) {
	old, h := newHome(t), newHome(t)
	old.serve()
	old.ok("stream", "create", "empty", "--shards", "8")
	old.ok("stream", "create", "volatile", "--storage", "memory")
	old.ok("cache", "create", "c", "--shards", "1", "--segment-bytes", "4KiB")
	old.ok("put", "c", "old", "v")
	old.ok("backup", h.path("saved"))
	h.ok("restore", "saved", "--data", h.path(".local/share/margay"))
	h.serve()

	await.True(t, "all shards to skip", func() bool {
		return !strings.Contains(h.ok("stream", "info", "empty"), "offsets 0 to 0 ")
	})
	var numbers []string
	await.True(t, "the usage to have the skips", func() bool {
		info := h.ok("stream", "info", "empty", "-o", "json")
		numbers = regexp.MustCompile(`\b\d{16,}\b`).FindAllString(info, -1)
		return strings.Contains(info, "skipped_offsets")
	})
	for _, number := range numbers {
		if n, _ := strconv.ParseUint(number, 10, 64); n > 1<<53 {
			t.Errorf("JSON has the number %s", number)
		}
	}
	if info := h.ok("stream", "info", "empty"); strings.Contains(info, "gaps") || strings.Contains(info, "last append 2") {
		t.Errorf("a stream that never had a record:\n%s", info)
	}
	if got := h.ok("pub", "volatile", "v"); strings.Contains(got, "offset 0 ") {
		t.Errorf("a stream in memory: %s", got)
	}

	await.True(t, "compaction to pass the skip", func() bool {
		h.ok("put", "c", "new", strings.Repeat("v", 3000))
		return !strings.Contains(h.ok("cache", "info", "c", "-o", "json"), "skipped_offsets")
	})
	if info := h.ok("cache", "info", "c"); regexp.MustCompile(`\d{16} records`).MatchString(info) {
		t.Errorf("the skip counts as records:\n%s", info)
	}
}
