// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"strings"
	"syscall"
	"testing"
)

// message is a message as the commands print it.
type message struct {
	ID, State, Value, Reason, Error, Outcome string
	Attempt, Attempts, Status                int
}

// Use a queue from the command line, from the first message to the last dead letter.
func TestQueueByHand(t *testing.T) {
	h := newHome(t)
	h.serve()
	h.ok("queue", "create", "emails")
	if got := h.ok("push", "emails", "one", "--key", "a", "-o", "raw"); got != "0/0\n" {
		t.Errorf("pushed %q", got)
	}
	if got := h.ok("push", "emails", "two", "--priority", "3"); !strings.HasPrefix(got, "emails message 0/1 (") {
		t.Errorf("pushed %q", got)
	}
	if got := h.ok("push", "emails", "later", "--delay", "1h"); !strings.HasPrefix(got, "emails message 0/2, due in 1h (") {
		t.Errorf("pushed %q", got)
	}
	take := func(args ...string) string {
		return h.ok(append([]string{"consume", "emails", "--group", "mailers", "-o", "raw", "--count"}, args...)...)
	}
	if got := take("2"); got != "two\none\n" {
		t.Errorf("consume without --ack: %q", got)
	}
	if got := take("1", "--ack"); got != "two\n" {
		t.Errorf("consume --ack: %q", got)
	}
	if got := take("1", "--nack"); got != "one\n" {
		t.Errorf("consume --nack: %q", got)
	}
	all := objects[message](t, h.ok("consume", "emails", "--group", "mailers", "--ack", "--count", "1", "-o", "json"))
	if len(all) != 1 || all[0].ID != "0/0" || all[0].Attempt != 2 || all[0].Value != "one" {
		t.Errorf("again: %+v", all)
	}
	if got := take("10", "--wait", "100ms"); got != "" {
		t.Errorf("consumed %q with no message due, want nothing", got)
	}
	all = objects[message](t, h.ok("queue", "peek", "emails", "--group", "mailers", "-o", "json"))
	if len(all) != 1 || all[0].ID != "0/2" || all[0].State != "delayed" || all[0].Value != "later" {
		t.Errorf("peeked: %+v", all)
	}
	if got := h.ok("queue", "reschedule", "emails", "2", "--in", "0s"); got != "1 message of emails is due now\n" {
		t.Errorf("rescheduled: %q", got)
	}
	if got := take("1", "--reject", "no such address"); got != "later\n" {
		t.Errorf("rejected: %q", got)
	}
	all = objects[message](t, h.ok("deadletter", "list", "emails", "mailers", "-o", "json"))
	if len(all) != 1 || all[0].ID != "0/2" || all[0].Reason != "rejected" || all[0].Error != "no such address" {
		t.Errorf("dead letters: %+v", all)
	}
	if got := h.ok("deadletter", "redrive", "emails", "mailers", "--all"); got != "1 dead letter of mailers of emails is queued for redelivery\n" {
		t.Errorf("redriven: %q", got)
	}
	take("1", "--reject", "as before")
	if got := h.ok("deadletter", "discard", "emails", "mailers", "0/2", "-o", "raw"); got != "1\n" {
		t.Errorf("discarded: %q", got)
	}
	h.ok("push", "emails", "never mind", "--key", "b", "--header", "kind=draft")
	if got := h.ok("queue", "find", "emails", "--header", "kind=draft", "-o", "raw"); got != "never mind\n" {
		t.Errorf("found: %q", got)
	}
	if got := h.ok("queue", "cancel", "emails", "0/3"); got != "1 message of emails is cancelled\n" {
		t.Errorf("cancelled: %q", got)
	}
	for _, tc := range []struct {
		code int
		says string
		args []string
	}{
		{5, "margay queue peek emails", []string{"queue", "cancel", "emails", "0/3"}},
		{5, "margay queue create nosuch", []string{"push", "nosuch", "x"}},
		{5, "margay queue create nosuch", []string{"consume", "nosuch", "--group", "g", "--ack"}},
		{5, "margay queue create nosuch", []string{"group", "info", "nosuch", "g"}},
		{5, "margay group create emails none", []string{"group", "info", "emails", "none"}},
		{5, "margay group create emails none", []string{"deadletter", "list", "emails", "none"}},
		{5, "margay queue peek", []string{"deadletter", "redrive", "emails", "mailers", "0/3"}},
		{2, "no request was made", []string{"queue", "cancel", "emails", "x"}},
	} {
		if got := h.run("", tc.args...); got.code != tc.code || !strings.Contains(got.err, tc.says) {
			t.Errorf("%v: %+v, want exit %d and %q", tc.args, got, tc.code, tc.says)
		}
	}
}

// A reader such as head closes the pipe while the command holds messages.
func TestConsumeIntoAClosedPipeUsesNoAttempt(t *testing.T) {
	h := newHome(t)
	h.serve()
	h.ok("queue", "create", "jobs")
	h.ok("group", "create", "jobs", "g", "--max-attempts", "1")
	for range 3 {
		h.ok("push", "jobs", "job")
	}
	wantUntouched := func() {
		t.Helper()
		got := h.ok("consume", "jobs", "--group", "g", "--count", "3", "--wait", "20s", "-o", "raw")
		if got != "job\njob\njob\n" {
			t.Fatalf("the group then delivers %q, want all three jobs", got)
		}
	}
	for _, flags := range [][]string{{"--count", "20"}, {"--count", "3"}, {"--ack"}} {
		reader, writer, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		_ = reader.Close()
		cmd := h.command(append([]string{"consume", "jobs", "--group", "g"}, flags...)...)
		var errs strings.Builder
		cmd.Stdout, cmd.Stderr = writer, &errs
		if err := cmd.Run(); err != nil || errs.Len() > 0 {
			t.Errorf("consume %v: %v: %s", flags, err, &errs)
		}
		_ = writer.Close()
		wantUntouched()
	}
}

func TestKilledLookUsesNoAttempt(t *testing.T) {
	h := newHome(t)
	h.serve()
	h.ok("queue", "create", "jobs")
	h.ok("group", "create", "jobs", "g", "--max-attempts", "1", "--ack-wait", "1s")
	h.ok("push", "jobs", "job")
	look := h.start("consume", "jobs", "--group", "g", "--count", "20")
	look.await(look.out, "job")
	_ = look.cmd.Process.Kill() // on a slow machine, it may have ended in order
	if got := h.ok("consume", "jobs", "--group", "g", "--count", "1", "--wait", "20s", "-o", "raw"); got != "job\n" {
		t.Errorf("the group then delivers %q, want the job", got)
	}
}

func TestGroups(t *testing.T) {
	h := newHome(t)
	h.serve()
	h.ok("queue", "create", "emails", "--shards", "2")
	for _, key := range []string{"a", "b", "c", "d"} {
		h.ok("push", "emails", "v", "--key", key)
	}
	const there = "group mailers of emails is ready: ack wait 2m, 5 attempts, backoff 100ms,1s,5s,30s,1m\n"
	for range 2 {
		if got := h.ok("group", "create", "emails", "mailers", "--ack-wait", "2m", "--max-attempts", "5"); got != there {
			t.Errorf("created: %q", got)
		}
	}
	if got := h.run("", "group", "create", "emails", "mailers", "--order", "key"); got.code != 4 || !strings.Contains(got.err, "order is none, asked for key") {
		t.Errorf("group create with different settings: %+v, want exit 4 naming the difference", got)
	}
	type group struct {
		Name                 string
		Ready, Delayed, Dead int
		Paused               bool
		Settings             struct{ Backoff []string }
		Totals               struct{ Acked int }
		Shards               []struct{ Shard, Next, Latest int }
	}
	info := func() group {
		t.Helper()
		all := objects[group](t, h.ok("group", "info", "emails", "mailers", "--exact", "-o", "json"))
		if len(all) != 1 {
			t.Fatalf("info: %+v", all)
		}
		return all[0]
	}
	if g := info(); g.Ready != 4 || len(g.Shards) != 2 || g.Shards[0].Latest+g.Shards[1].Latest != 4 {
		t.Errorf("new: %+v", g)
	}
	h.ok("group", "update", "emails", "mailers", "--backoff", "10s,1m")
	h.ok("group", "pause", "emails", "mailers")
	if g := info(); !g.Paused || len(g.Settings.Backoff) != 2 || g.Settings.Backoff[1] != "1m" {
		t.Errorf("paused and updated: %+v", g)
	}
	if got := h.ok("consume", "emails", "--group", "mailers", "--ack", "--wait", "100ms"); got != "" {
		t.Errorf("delivered while paused: %q", got)
	}
	if got := h.ok("group", "list", "emails"); !strings.HasPrefix(got, "mailers") || !strings.Contains(got, "paused") {
		t.Errorf("listed: %q", got)
	}
	h.ok("group", "update", "emails", "mailers", "--max-attempts", "0")
	if g := info(); !g.Paused {
		t.Errorf("an update resumed the paused group: %+v", g)
	}
	h.ok("group", "resume", "emails", "mailers")
	if got := h.ok("consume", "emails", "--group", "mailers", "--ack", "--count", "4", "-o", "raw"); got != "v\nv\nv\nv\n" {
		t.Errorf("consumed: %q", got)
	}
	if g := info(); g.Totals.Acked != 4 || g.Ready != 0 {
		t.Errorf("after acking all messages: %+v, want 4 acked and 0 ready", g)
	}
	if got := h.run("", "group", "seek", "emails", "mailers", "0"); got.code != 2 || !strings.Contains(got.err, "--shard") {
		t.Errorf("seek to an offset without --shard: %+v, want exit 2", got)
	}
	h.ok("push", "emails", "w", "--key", "a")
	h.ok("group", "seek", "emails", "mailers", "latest", "--yes")
	if g := info(); g.Ready != 0 {
		t.Errorf("after seeking to latest: %+v, want 0 ready", g)
	}
	h.ok("group", "reset", "emails", "mailers", "--yes")
	if g := info(); g.Totals.Acked != 0 {
		t.Errorf("reset: %+v", g)
	}
	if got := h.ok("group", "rm", "emails", "mailers", "-o", "raw", "--yes"); got != "mailers\n" {
		t.Errorf("deleted: %q", got)
	}
	if got := h.run("", "group", "rm", "emails", "mailers", "--yes"); got.code != 5 {
		t.Errorf("second group rm: %+v, want exit 5", got)
	}
}

// A command's exit status decides how its message is settled.
func TestWork(t *testing.T) {
	h := newHome(t)
	h.serve()
	h.ok("queue", "create", "jobs")
	for _, v := range []string{"good", "bad", "flaky"} {
		h.ok("push", "jobs", v, "--key", "k/"+v, "--header", "kind="+v)
	}
	const script = `v=$(cat)
		test "$MARGAY_KEY" = "k/$v" && test "$MARGAY_HEADER_KIND" = "$v" && test "$MARGAY_QUEUE" = default/default/jobs || exit 9
		echo "$v is $MARGAY_ID"
		case $v in bad) echo no good >&2; exit 65;; flaky) test $MARGAY_ATTEMPT -ge 2;; esac`
	got := h.run("", "work", "jobs", "--group", "g", "--count", "4", "-o", "json", "--", "sh", "-c", script)
	all := objects[message](t, got.out)
	var outcomes []string
	for _, m := range all {
		outcomes = append(outcomes, m.ID+" "+m.Outcome)
	}
	if want := "0/0 done, 0/1 rejected, 0/2 failed, 0/2 done"; got.code != 0 || strings.Join(outcomes, ", ") != want {
		t.Errorf("%v, want %s: %+v", outcomes, want, got)
	}
	if !strings.Contains(got.err, "flaky is 0/2") {
		t.Errorf("stderr lacks the command's output: %+v", got)
	}
	dead := objects[message](t, h.ok("deadletter", "list", "jobs", "g", "-o", "json"))
	if len(dead) != 1 || dead[0].Value != "bad" || dead[0].Error != "exit status 65: no good" {
		t.Errorf("dead letters: %+v", dead)
	}
	h.ok("push", "jobs", "good", "--key", "k/good", "--header", "kind=good")
	got = h.run("", "work", "jobs", "--group", "g", "--count", "1", "--", "sh", "-c", script)
	if got.code != 0 || got.out != "good is 0/3\n" || got.err != "" {
		t.Errorf("work with text output: %+v", got)
	}
}

// pushCall returns the ticket of a new call to the queue "jobs".
func (h *home) pushCall(value string) string {
	return strings.TrimSpace(h.ok("push", "jobs", value, "--keep-reply", "1h", "-o", "raw"))
}

func TestTicketNamesItsCallAfterARestore(t *testing.T) {
	old, h := newHome(t), newHome(t)
	old.serve()
	old.ok("queue", "create", "jobs")
	old.ok("group", "create", "jobs", "g")
	kept := old.pushCall("kept")
	old.ok("backup", h.path("saved"))
	lost := old.pushCall("lost")
	h.ok("restore", "saved", "--data", h.path(".local/share/margay"))
	h.serve()
	successor := h.pushCall("successor")
	h.ok("work", "jobs", "--group", "g", "--count", "2", "--reply", "--", "cat")
	id, _, _ := strings.Cut(successor, "@")
	for ticket, want := range map[string]string{kept: "kept", successor: "successor", id + "@any": "successor"} {
		if got := h.ok("reply", "jobs", ticket, "-o", "raw"); got != want {
			t.Errorf("%s: got %q, want %q", ticket, got, want)
		}
	}
	for _, flag := range []string{"--no-wait", "--wait=1m"} {
		if got := h.run("", "reply", "jobs", lost, flag); got.code != 4 || !strings.Contains(got.err, "was lost") {
			t.Errorf("%s %s: %+v", lost, flag, got)
		}
	}
	if got := h.run("", "reply", "jobs", "0/1"); got.code != 2 {
		t.Errorf("an id alone: %+v", got)
	}
}

func TestWorkRepliesToCalls(t *testing.T) {
	h := newHome(t)
	h.serve()
	h.ok("queue", "create", "jobs")
	if got := h.run("", "call", "jobs", "x"); got.code != 5 || !strings.Contains(got.err, "no group") {
		t.Errorf("a call to no group: %+v", got)
	}
	h.ok("group", "create", "jobs", "g")
	good, bad, large := h.pushCall("good"), h.pushCall("bad"), h.pushCall("large")
	if got := h.run("", "reply", "jobs", good, "--no-wait"); got.code != 1 || !strings.Contains(got.err, "reply jobs "+good) {
		t.Errorf("a pending call: %+v", got)
	}
	const script = `case $(cat) in good) printf 'a\033b';; bad) echo no good >&2; exit 65;; large) head -c 1048577 /dev/zero;; esac`
	if got := h.run("", "work", "jobs", "--group", "g", "--count", "3", "--reply", "--", "sh", "-c", script); got.code != 0 || got.out != "" {
		t.Errorf("work: %+v", got)
	}
	if raw, text := h.ok("reply", "jobs", good, "-o", "raw"), h.ok("reply", "jobs", good); raw != "a\x1bb" || text != `"a\x1bb"`+"\n" {
		t.Errorf("got %q and %q", raw, text)
	}
	for id, reason := range map[string]string{bad: "no good", "0/1@any": "does not change this outcome", large: "exceeds the limit"} {
		if got := h.run("", "reply", "jobs", id); got.code != 4 || !strings.Contains(got.err, reason) {
			t.Errorf("%s: %+v", id, got)
		}
	}
	h.ok("push", "jobs", "x", "--keep-reply", "1h")
	h.ok("consume", "jobs", "--group", "g", "--count", "1", "--ack")
	if got := h.run("", "reply", "jobs", "0/3@any", "-o", "raw"); got.code != 5 || !strings.Contains(got.err, "without a reply") {
		t.Errorf("a plain ack: %+v", got)
	}
	if got := h.run("", "call", "jobs", "x", "--ttl", "1ms"); got.code != 4 || !strings.Contains(got.err, "expired") {
		t.Errorf("a call without a worker: %+v", got)
	}
}

func TestWorkPostponesOnlyOnRequest(t *testing.T) {
	h := newHome(t)
	h.serve()
	h.ok("queue", "create", "jobs")
	h.ok("group", "create", "jobs", "g", "--max-attempts", "1")
	h.ok("push", "jobs", "x")
	h.ok("consume", "jobs", "--group", "g", "--count", "1", "--postpone", "1ms")
	work := func(flags ...string) (outcomes string) {
		args := append(append([]string{"work", "jobs", "--group", "g", "-o", "json"}, flags...), "--", "sh", "-c", "exit 75")
		for _, m := range objects[message](t, h.run("", args...).out) {
			outcomes += m.Outcome + " "
		}
		return outcomes
	}
	if got := work("--count", "2", "--postpone", "1ms") + work("--count", "1"); got != "postponed postponed failed " {
		t.Errorf("outcomes: %s", got)
	}
}

// An interrupted worker lets its commands finish. If they do not, it releases their messages.
func TestWorkStops(t *testing.T) {
	h := newHome(t)
	h.serve()
	h.ok("queue", "create", "jobs")
	h.ok("push", "jobs", "x")
	const script = "echo begun; until test -e release; do sleep 0.01; done; echo ended"
	w := h.start("work", "jobs", "--group", "g", "--drain", "1ms", "--", "sh", "-c", script)
	w.await(w.out, "begun")
	w.signal(syscall.SIGTERM)
	if code := w.exit(patience); code != 0 || !strings.Contains(w.err.String(), "released") || strings.Contains(w.out.String(), "ended") {
		t.Errorf("exit %d: %s%s", code, w.out, w.err)
	}
	w = h.start("work", "jobs", "--group", "g", "--drain", "10m", "--", "sh", "-c", script+"; echo attempt $MARGAY_ATTEMPT")
	w.await(w.out, "begun")
	w.signal(syscall.SIGTERM)
	w.await(w.err, "waiting for 1 command for up to 10m")
	if err := os.WriteFile(h.path("release"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if code := w.exit(patience); code != 0 || !strings.HasSuffix(w.out.String(), "ended\nattempt 1\n") {
		t.Errorf("exit %d: %s%s", code, w.out, w.err)
	}
	if got := h.ok("queue", "peek", "jobs", "--group", "g"); got != "" {
		t.Errorf("left: %q", got)
	}
}

// A worker resumes when the broker returns, and reports that. Jobs in progress are not started
// again.
func TestWorkOverARestart(t *testing.T) {
	h := newHome(t)
	node := h.serve()
	h.ok("queue", "create", "jobs")
	h.ok("group", "create", "jobs", "g", "--ack-wait", "1h")
	h.ok("push", "jobs", "before")
	const script = "v=$(cat); echo begun $v; until test $v != long || test -e release; do sleep 0.01; done; echo $v is done"
	w := h.start("work", "jobs", "--group", "g", "--concurrency", "2", "--", "sh", "-c", script)
	w.await(w.out, "before is done\n")
	h.ok("push", "jobs", "long")
	w.await(w.out, "begun long\n")
	node.signal(syscall.SIGKILL)
	node.exit(patience)
	h.serve()
	h.ok("push", "jobs", "behind")
	w.await(w.err, "reconnected")
	w.await(w.out, "behind is done\n") // so the redelivery of the long job has arrived
	if err := os.WriteFile(h.path("release"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	w.await(w.out, "long is done\n")
	if said := w.err.String(); !strings.Contains(said, "lost the broker") || strings.Contains(said, "message") {
		t.Errorf("stderr = %q, want only the lost connection reported", said)
	}
	if want := "begun before\nbefore is done\nbegun long\nbegun behind\nbehind is done\nlong is done\n"; w.out.String() != want {
		t.Errorf("unexpected worker output %q", w.out)
	}
	w.signal(syscall.SIGINT)
	if code := w.exit(patience); code != 0 {
		t.Errorf("exit %d", code)
	}
	if got := h.ok("queue", "peek", "jobs", "--group", "g"); got != "" {
		t.Errorf("left: %q", got)
	}
}

// A worker whose group is deleted reports that and exits. A missing command uses no attempt.
func TestWorkEnds(t *testing.T) {
	h := newHome(t)
	h.serve()
	h.ok("queue", "create", "jobs")
	w := h.start("work", "jobs", "--group", "g", "--", "cat")
	h.ok("push", "jobs", "x\n")
	w.await(w.out, "x\n")
	h.ok("group", "delete", "jobs", "g", "--yes")
	if code := w.exit(patience); code != 5 || !strings.Contains(w.err.String(), "group g of jobs") {
		t.Errorf("exit %d: %s", code, w.err)
	}
	if err := os.WriteFile(h.path("tool"), []byte("#!/no/such/interpreter\n"), 0o700); err != nil { //nolint:gosec // to be run
		t.Fatal(err)
	}
	h.ok("push", "jobs", "y")
	if got := h.run("", "work", "jobs", "--group", "new", "--", "./tool"); got.code != 2 || !strings.Contains(got.err, "released") {
		t.Errorf("work with a command that cannot run: %+v, want exit 2 and the message released", got)
	}
	all := objects[message](t, h.ok("consume", "jobs", "--group", "new", "--count", "1", "-o", "json"))
	if len(all) != 1 || all[0].Attempt != 1 {
		t.Errorf("afterwards: %+v", all)
	}
}

func TestShortJobsDoNotWaitBehindLongOne(t *testing.T) {
	h := newHome(t)
	h.serve()
	h.ok("queue", "create", "jobs")
	h.ok("group", "create", "jobs", "g", "--ack-wait", "12h")
	for _, job := range []string{"long", "job1", "job2", "job3", "job4"} {
		h.ok("push", "jobs", job)
	}
	busy := h.start("work", "jobs", "--group", "g", "--", "sh", "-c", "cat; exec sleep 600")
	busy.await(busy.out, "long")
	idle := h.start("work", "jobs", "--group", "g", "--", "cat")
	idle.await(idle.out, "job4")
	if got := idle.out.String(); got != "job1job2job3job4" {
		t.Errorf("the idle worker ran %q", got)
	}
}

func TestFilterSurvivesARestore(t *testing.T) {
	old, h := newHome(t), newHome(t)
	old.serve()
	old.ok("queue", "create", "orders")
	old.ok("group", "create", "orders", "eu", "--key", "eu")
	old.ok("push", "orders", "us", "--key", "us")
	old.ok("push", "orders", "eu", "--key", "eu")
	old.ok("backup", h.path("saved"))
	h.ok("restore", "saved", "--data", h.path(".local/share/margay"))
	h.serve()
	h.ok("group", "create", "orders", "us", "--key", "us")
	for _, group := range []string{"eu", "us"} {
		if got := h.ok("consume", "orders", "--group", group, "--ack", "-o", "raw", "--count", "1"); got != group+"\n" {
			t.Errorf("%s consumed %q", group, got)
		}
	}
}

func TestGroupWithAFilter(t *testing.T) {
	h := newHome(t)
	h.serve()
	h.ok("queue", "create", "orders")
	if got := h.run("", "group", "create", "orders", "eu", "--pattern", "orders/#/eu"); got.code == 0 || !strings.Contains(got.err, "orders/#/eu") {
		t.Errorf("a bad pattern: %+v", got)
	}
	h.ok("group", "create", "orders", "eu", "--pattern", "orders/eu/#", "--key", "vip")
	h.ok("group", "update", "orders", "eu", "--max-attempts", "3")
	for _, key := range []string{"orders/us/1", "orders/eu/1", "vip"} {
		h.ok("push", "orders", key, "--key", key)
	}
	take := func() string {
		return h.ok("consume", "orders", "--group", "eu", "--ack", "-o", "raw", "--count", "2")
	}
	if got := take(); got != "orders/eu/1\nvip\n" {
		t.Errorf("consumed %q", got)
	}
	if got := h.ok("group", "info", "orders", "eu"); !strings.Contains(got, `key "vip" or pattern "orders/eu/#"`) {
		t.Errorf("info: %s", got)
	}
	manifest := h.ok("export")
	if got := h.run(manifest, "apply", "-f", "-"); got.code != 0 || !strings.Contains(manifest, "orders/eu/#") || strings.Contains(got.out, "filter") {
		t.Errorf("apply: %+v\n%s", got, manifest)
	}
	h.ok("group", "update", "orders", "eu", "--no-filter")
	h.ok("group", "reset", "orders", "eu", "--yes")
	if got := take(); got != "orders/us/1\norders/eu/1\n" {
		t.Errorf("without the filter, consumed %q", got)
	}
}
