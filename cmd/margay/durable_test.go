// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"strings"
	"testing"
)

// A durable subscription's next run resumes after the last printed record, even across restarts.
func TestSubDurable(t *testing.T) {
	h := newHome(t)
	h.serve()
	h.ok("stream", "create", "orders")
	for _, v := range []string{"a", "b", "c", "d"} {
		h.ok("pub", "orders", v)
	}
	read := func(args ...string) string {
		return h.ok(append([]string{"sub", "orders", "--durable", "reports", "--from", "earliest", "--end", "-o", "raw"}, args...)...)
	}
	if got := read("--count", "2"); got != "a\nb\n" {
		t.Errorf("first run: %q", got)
	}
	if got := read(); got != "c\nd\n" {
		t.Errorf("second run: %q", got)
	}
	if got := read(); got != "" {
		t.Errorf("read %q with no new records, want nothing", got)
	}
	type cursor struct {
		Name   string
		Offset uint64
		Behind uint64
	}
	h.ok("pub", "orders", "e")
	all := objects[cursor](t, h.ok("stream", "cursors", "orders", "-o", "json"))
	if len(all) != 1 || all[0] != (cursor{"reports", 4, 1}) {
		t.Errorf("cursors: %+v", all)
	}
	if got := h.ok("stream", "cursors", "orders"); !strings.HasPrefix(got, "reports") {
		t.Errorf("cursors as text: %q", got)
	}
	h.ok("stream", "cursor-delete", "orders", "reports", "--yes")
	for want, args := range map[int][]string{
		5: {"stream", "cursor-delete", "orders", "reports", "--yes"},
		2: {"sub", "orders", "--durable", "Not A Name"},
	} {
		if got := h.run("", args...); got.code != want {
			t.Errorf("%v: exit code %d, want %d: %s", args, got.code, want, got.err)
		}
	}
	if got := h.run("", "stream", "cursors", "nosuch"); got.code != 5 {
		t.Errorf("cursors of a missing stream: %+v, want exit 5", got)
	}
	if got := read("--count", "1"); got != "a\n" {
		t.Errorf("after deleting the cursor: read %q, want the first record", got)
	}
	if got := h.ok("sub", "orders", "--durable", "new", "--count", "1", "-o", "raw"); got != "a\n" {
		t.Errorf("a new name without --from: read %q, want the first record", got)
	}
}

func TestSubSkipsDeletedRecordsOnlyOnRequest(t *testing.T) {
	h := newHome(t)
	h.serve()
	h.ok("stream", "create", "orders")
	for _, v := range []string{"a", "b"} {
		h.ok("pub", "orders", v)
	}
	h.ok("trim", "orders", "--before", "1", "--yes")
	sub := []string{"sub", "orders", "--from", "0", "--end", "-o", "raw"}
	if got := h.run("", sub...); got.code == 0 || got.out != "" || !strings.Contains(got.err, "--skip-lost") {
		t.Errorf("by default: %+v, want a failure that names --skip-lost", got)
	}
	if got := h.run("", append(sub, "--skip-lost")...); got.code != 0 || got.out != "b\n" || !strings.Contains(got.err, "gap") {
		t.Errorf("with --skip-lost: %+v, want a gap and the second record", got)
	}
}

func TestInterruptedSubReportsTheGapsThatNoRecordHasFollowed(t *testing.T) {
	h := newHome(t)
	h.serve()
	h.ok("stream", "create", "orders", "--shards", "2")
	h.ok("sub", "orders", "--durable", "reader", "--end")
	for key := range strings.FieldsSeq("a b c d e f") {
		h.ok("pub", "orders", "lost", "--key", key)
	}
	h.ok("trim", "orders", "--before", "latest", "--yes")
	p := h.start("sub", "orders", "--durable", "reader", "--skip-lost")
	// One shard gets both records. The second is published after the broker has started to serve the other shard too.
	for _, value := range []string{"first", "second"} {
		h.ok("pub", "orders", value, "--key", "a")
		p.await(p.out, value)
	}
	p.signal(os.Interrupt)
	p.exit(patience)
	if got := p.err.String(); !strings.Contains(got, "gap: shard 0") || !strings.Contains(got, "gap: shard 1") {
		t.Errorf("got %q, want a gap in each shard", got)
	}
}

func TestOvertakenDurableSubNamesItsRemedy(t *testing.T) {
	h := newHome(t)
	h.serve()
	h.ok("stream", "create", "orders")
	sub := []string{"sub", "orders", "--durable", "d", "--end", "-o", "raw"}
	h.ok(sub...)
	for _, v := range []string{"a", "b"} {
		h.ok("pub", "orders", v)
	}
	h.ok("trim", "orders", "--before", "1", "--yes")
	got := h.run("", sub...)
	_, rest, named := strings.Cut(got.err, "`margay ")
	if got.code != 4 || got.out != "" || !named || strings.Contains(got.err, "lost the broker") {
		t.Fatalf("got %+v, want only a refusal that names a command", got)
	}
	remedy, _, _ := strings.Cut(rest, "`")
	h.ok(strings.Fields(remedy)...)
	if got := h.ok(sub...); got != "b\n" {
		t.Errorf("after %s: read %q, want the second record", remedy, got)
	}
}
