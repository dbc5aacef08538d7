// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"margay.dev/wire/await"
)

func TestFenceRisesInACacheThatARestoreHasLost(t *testing.T) {
	old, h := newHome(t), newHome(t)
	old.serve()
	old.ok("backup", h.path("saved"))
	fence := func(h *home) string {
		h.ok("cache", "create", "locks", "--partitioner", "murmur2")
		return h.ok("lock", "locks", "L", "--", "sh", "-c", "echo $MARGAY_FENCE")
	}
	lost := fence(old)
	h.ok("restore", "saved", "--data", h.path(".local/share/margay"))
	h.serve()
	if next := fence(h); next <= lost {
		t.Errorf("the fence %s follows %s", next, lost)
	}
}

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

// restoreOlderArchive returns a node that owns the store of the tiered stream "t", and lacks its last record.
func restoreOlderArchive(t *testing.T) (h *home, awaitUploaded func(text string)) {
	old, h := newHome(t), newHome(t)
	store := h.path("store")
	if err := os.Mkdir(store, 0o700); err != nil {
		t.Fatal(err)
	}
	config := filepath.Join(t.TempDir(), "margay.yaml")
	if err := os.WriteFile(config, fmt.Appendf(nil, "tier:\n  url: file://%s\n", store), 0o600); err != nil {
		t.Fatal(err)
	}
	objects := func() []string {
		files, _ := filepath.Glob(filepath.Join(store, "*", "0", "0*"))
		return files
	}
	awaitUploaded = func(text string) {
		await.True(t, "the upload of "+text, func() bool {
			for _, file := range objects() {
				if data, _ := os.ReadFile(file); strings.Contains(string(data), text) {
					return true
				}
			}
			return false
		})
	}
	old.serve("--config", config)
	old.ok("tier", "claim")
	old.ok("stream", "create", "t", "--shards", "1", "--tiered", "--segment-age", "1s")
	old.ok("pub", "t", "saved")
	old.ok("backup", h.path("saved"))
	old.ok("pub", "t", "only-in-the-store")
	awaitUploaded("only-in-the-store")
	h.ok("restore", "saved", "--data", h.path(".local/share/margay"), "--config", config, "--claim-store", "--force-claim")
	before := len(objects())
	h.serve("--config", config)
	await.True(t, "the upload of the skip", func() bool { return len(objects()) > before })
	return h, awaitUploaded
}

func TestRecoverySkipsTheOffsetsOfReplacedRecords(t *testing.T) {
	t.Parallel()
	h, awaitUploaded := restoreOlderArchive(t)
	offset := func(value string) uint64 {
		n, _ := strconv.ParseUint(regexp.MustCompile(`offset (\d+)`).FindStringSubmatch(h.ok("pub", "t", value))[1], 10, 64)
		return n
	}
	first := offset("replaced")
	awaitUploaded("replaced")
	undecided := h.run("", "tier", "recover", "t")
	stored := regexp.MustCompile(`\b0-[0-9a-f]{8}\b`).FindString(undecided.out + undecided.err)
	h.ok("tier", "recover", "t", "--history", stored)
	if second := offset("new"); second <= first {
		t.Errorf("offset %d follows the replaced offset %d", second, first)
	}
	if got := h.ok("tier", "prune"); !strings.Contains(got, "stray") || strings.Contains(got, "duplicate") {
		t.Errorf("the objects of the replaced record:\n%s", got)
	}
}

func TestUploadedSkipIsNoLoss(t *testing.T) {
	t.Parallel()
	h, _ := restoreOlderArchive(t)
	h.ok("tier", "recover", "t")
	if got := h.ok("tier", "prune"); strings.Contains(got, "stray") || !strings.Contains(got, "duplicate") {
		t.Fatalf("the objects of the skip:\n%s", got)
	}
	await.True(t, "the sweep", func() bool { return strings.Contains(h.run("", "status").out, "hold no record that the log lacks") })
	h.ok("tier", "prune", "--yes")
	if got := h.ok("tier", "prune"); strings.Contains(got, "duplicate") {
		t.Errorf("after the prune:\n%s", got)
	}
	if got := h.ok("sub", "t", "--from", "earliest", "--end", "-o", "raw"); got != "saved\nonly-in-the-store\n" {
		t.Errorf("the stream has %q", got)
	}
}

func TestUploadedSkipStaysIfItMayBeTheOnlyCopy(t *testing.T) {
	t.Parallel()
	h, _ := restoreOlderArchive(t)
	h.ok("tier", "recover", "t")
	// objects returns those that contain the first text, and lack the second.
	objects := func(with, without string) (found []string) {
		files, _ := filepath.Glob(filepath.Join(h.path("store"), "*", "0", "0*"))
		for _, file := range files {
			if data, _ := os.ReadFile(file); strings.Contains(string(data), with) && !strings.Contains(string(data), without) {
				found = append(found, file)
			}
		}
		return found
	}
	copies := objects("saved", "only-in-the-store")
	originals := objects("only-in-the-store", "no such text")
	if len(copies) == 0 || len(originals) == 0 {
		t.Fatalf("the store has the copies %q and the originals %q", copies, originals)
	}
	for _, file := range originals {
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
	}
	h.run("", "tier", "prune", "--yes")
	if len(objects("saved", "only-in-the-store")) == 0 {
		t.Error("the prune has removed the only copy of a record")
	}
}
