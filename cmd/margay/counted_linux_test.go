// SPDX-License-Identifier: Apache-2.0

package main

import (
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestSeekSkipsOnlyTheMessagesThatItsQuestionCounted(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "queue create q --shards 2", "group create q g", "push q counted --key a")
	p := h.onTerminal("group seek q g latest")
	p.await(p.err, "skips 1 waiting message")
	p.await(p.err, "[y/N]")
	for _, key := range []string{"a", "b", "c", "d"} {
		h.ok("push", "q", "late", "--key", key)
	}
	p.say("y\n")
	if got := p.exit(patience); got != 0 {
		t.Fatalf("exit %d: %s", got, p.err)
	}
	if got := h.ok("queue", "peek", "q", "--group", "g", "--state", "ready", "-o", "raw"); got != strings.Repeat("late\n", 4) {
		t.Errorf("the waiting messages are %q, want the four late ones", got)
	}
}

func TestFirstGroupSkipsOnlyTheMessagesThatItsQuestionCounted(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "queue create q --shards 3", "push q counted --key a")
	p := h.onTerminal("group create q g --from latest")
	p.await(p.err, "skips 1 waiting message")
	p.await(p.err, "[y/N]")
	for _, key := range []string{"a", "b", "c", "d"} {
		h.ok("push", "q", "late", "--key", key)
	}
	p.say("y\n")
	if got := p.exit(patience); got != 0 {
		t.Fatalf("exit %d: %s", got, p.err)
	}
	if got := h.ok("queue", "peek", "q", "--group", "g", "--state", "ready", "-o", "raw"); got != strings.Repeat("late\n", 4) {
		t.Errorf("the waiting messages are %q, want the four late ones", got)
	}
}

func TestConsumerThatCreatesTheFirstGroupGetsTheMessagesPushedDuringItsQuestion(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "queue create q --shards 3", "push q counted --key a")
	p := h.onTerminal("consume q --group g --from latest --count 1 --wait 1s")
	p.await(p.err, "[y/N]")
	h.ok("push", "q", "late", "--key", "b")
	p.say("y\n")
	p.await(p.err, "created group g")
	p.exit(patience)
	if got := h.ok("queue", "peek", "q", "--group", "g", "--state", "ready", "-o", "raw"); got != "late\n" {
		t.Errorf("the waiting messages are %q, want the late one", got)
	}
}

func TestCountedOffsetsDoNotApplyToAQueueThatWasCreatedAgain(t *testing.T) {
	t.Parallel()
	for command, create := range map[string][]string{
		"group create q g --from latest": {"queue create q"},
		"group seek q g latest":          {"queue create q", "group create q g"},
	} {
		h := servedHome(t, append(create, "push q counted")...)
		p := h.onTerminal(command)
		p.await(p.err, "[y/N]")
		h.ok("queue", "delete", "q", "--yes")
		for _, line := range create {
			h.ok(strings.Fields(line)...)
		}
		h.ok("push", "q", "new")
		p.say("y\n")
		if got := p.exit(patience); got != 4 || !strings.Contains(p.err.String(), "created again") {
			t.Errorf("%s: exit %d, want a refusal: %s", command, got, p.err)
			continue // the group may have no message to wait for
		}
		if got := h.ok("consume", "q", "--group", "g", "--count", "1", "-o", "raw"); got != "new\n" {
			t.Errorf("%s: the group gets %q, want the new message", command, got)
		}
	}
}

func TestTimeInTheFutureDeletesAndSkipsNothing(t *testing.T) {
	t.Parallel()
	n := newStockedNode(t)
	in := func(d time.Duration) string { return time.Now().Add(d).UTC().Format(time.RFC3339) }
	future := in(2 * time.Hour)
	for _, command := range []string{"trim s --before ", "group seek q g ", "kafka-group reset kg "} {
		n.wantOutput(command+future+" --yes", 4, "is in the future")
		n.wantIntact(command)
	}
	for request, body := range map[string]string{
		"/streams/s/trim?before=" + future:              "",
		"/streams/s/trim?dry_run=true&before=" + future: "",
		"/logs/q/groups/g/seek":                         `{"to":"` + future + `"}`,
	} {
		if status, response := n.send("POST "+defaultNamespace+request, body); status != http.StatusBadRequest {
			t.Errorf("%s: got %d %s, want 400", request, status, response)
		}
		n.wantIntact(request)
	}

	// The caller's clock may be a little ahead.
	n.read("POST "+defaultNamespace+"/streams/s/trim?before="+in(30*time.Second), "", nil)
	n.ok("pub", "s", "record")
	n.ok("trim", "s", "--before", in(30*time.Second), "--yes")
	if got := n.ok("sub", "s", "--from", "earliest", "--end", "-o", "raw"); got != "" {
		t.Errorf("the trim has left %q", got)
	}
}
