// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"margay.dev/wire/await"
)

func TestWorkAndConsumeReplyWithErrors(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "queue create jobs", "group create jobs g")
	fixed, named := h.pushCall("3"), h.pushCall("4")
	const script = `printf 'NoUser: a\033b\n' >&2; exit $(cat)`
	type outcome struct {
		Outcome   string
		ErrorType string `json:"error_type"`
	}
	worked := objects[outcome](t, h.ok("work", "jobs", "--group", "g", "--count", "2", "-o", "json",
		"--reply", "--reply-error", "3=not_found", "--reply-error", "4", "--", "sh", "-c", script))
	if len(worked) != 2 || worked[0] != (outcome{"error_reply", "not_found"}) || worked[1] != (outcome{"error_reply", "NoUser"}) {
		t.Errorf("work printed %+v", worked)
	}
	if got := h.wantOutput("reply jobs "+fixed, 6, "not_found: NoUser: a"); got.out != "" || strings.Contains(got.err, "\x1b") {
		t.Errorf("got %+v, want only an escaped error", got)
	}
	h.wantOutput("reply jobs -o json "+named, 6, `"state":"error","reason":"a\u001bb","error_type":"NoUser"`)

	caller := h.start("call", "jobs", "x", "--wait", "0s")
	h.ok("consume", "jobs", "--group", "g", "--count", "1", "--reply-error", "busy: try tomorrow")
	if code := caller.exit(patience); code != 6 || !strings.Contains(caller.err.String(), "busy: try tomorrow") {
		t.Errorf("call: exit %d: %s", code, caller.err)
	}
	ticket := h.pushCall("x")
	h.ok("consume", "jobs", "--group", "g", "--count", "1", "--reply", "by hand")
	h.wantOutput("reply jobs "+ticket, 0, "by hand")
	if got := h.ok("deadletter", "list", "jobs", "g"); got != "" {
		t.Errorf("dead letters: %s", got)
	}
}

func TestRuleForUnmatchedMessages(t *testing.T) {
	t.Parallel()
	h := servedHome(t)
	h.wantOutput("queue create q --unmatched refuse", 0, "refuses messages that no group selects")
	h.ok("group", "create", "q", "eu", "--key", "eu")
	h.ok("push", "q", "x", "--key", "eu")
	h.wantOutput("push q x --key us", 5, "`margay group list q` shows the filters")
	if got := h.run("x\n", "push", "q", "--lines", "--key", "us"); got.code == 0 || strings.Contains(got.err, "queue create") {
		t.Errorf("lines: %+v", got)
	}
	manifest := strings.Replace(h.ok("export"), "unmatched: refuse", "unmatched: drop", 1)
	if got := h.run(manifest, "apply", "-f", "-", "--yes"); got.code != 0 || !strings.Contains(got.out, "unmatched: ") {
		t.Fatalf("apply: %+v", got)
	}
	h.wantOutput("queue info q", 0, "if unmatched drop")
	await.True(t, "the broker drops", func() bool { return h.run("", "push", "q", "x", "--key", "us").code == 0 })
	h.wantOutput("queue info q", 0, "dropped 1 unmatched")
	h.wantOutput("usage q", 0, "has dropped 1 message")
}

func TestTemporaryGroups(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "queue create q", "group create q g", "push q old --key eu")
	const tap = "consume q --group tap --delete-after 1h --from latest --key eu --ack "
	h.wantOutput(tap+"--wait 1ms", 0, "")
	h.ok("push", "q", "other", "--key", "us")
	h.ok("push", "q", "new", "--key", "eu")
	if got := h.wantOutput(tap+"--count 1 -o raw", 0, ""); got.out != "new\n" {
		t.Errorf("consumed %q", got.out)
	}
	h.wantOutput("work q --group g --delete-after 1h -- true", 4, "margay group update q g")
	h.wantOutput("group create q tap --delete-after 2h", 4, "delete-after is 1h, asked for 2h")
	h.wantOutput("group info q tap", 0, "delete after 1h")

	manifest := h.ok("export")
	apply := func(manifest, want string) {
		t.Helper()
		if got := h.run(manifest, "apply", "-f", "-", "--yes"); got.code != 0 || !strings.Contains(got.out, want) {
			t.Errorf("apply: %+v, want %q", got, want)
		}
	}
	apply(manifest, "no changes")
	apply(strings.Replace(manifest, "delete_after: 1h", "delete_after: 0s", 1), `delete_after: "1h" -> none`)
	apply(strings.Replace(manifest, "delete_after: 1h", "", 1), "no changes")

	h.wantOutput("group update q g --delete-after 1h", 2, "permanently deletes the group g")
	h.wantQuiet("group update q g --delete-after 1h --yes")
	h.wantQuiet("group update q g --delete-after 0s")
	h.ok("group", "delete", "q", "tap", "--yes")
	apply(manifest, `delete_after: none -> "1h"`)
	h.run("", "group", "update", "q", "tap", "--delete-after", "1s", "--yes") // the group may be gone before it is printed
	await.True(t, "the group is deleted", func() bool { return h.run("", "group", "info", "q", "tap").code == 5 })
	h.wantOutput("group list q", 0, "g 3")
}

func TestConcurrentGroupUpdatesLoseNothing(t *testing.T) {
	t.Parallel()
	h := servedHome(t)
	h.ok("queue", "create", "q", "--shards", "2")
	h.ok("group", "create", "q", "g")
	for round := 11; round < 16; round++ {
		flags := []string{
			fmt.Sprint("--max-attempts=", round), fmt.Sprint("--max-dead-letters=", round),
			fmt.Sprintf("--ack-wait=%ds", round), fmt.Sprintf("--priority-age=%ds", round),
		}
		var updates sync.WaitGroup
		for _, flag := range flags {
			updates.Go(func() {
				if got := h.run("", "group", "update", "q", "g", flag); got.code != 0 {
					t.Errorf("update %s: %+v", flag, got)
				}
			})
		}
		updates.Wait()
		h.ok(append([]string{"group", "create", "q", "g"}, flags...)...) // it fails if a setting differs
	}
}
