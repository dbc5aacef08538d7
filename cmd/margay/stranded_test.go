// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"
	"time"
)

// wantOutput runs a command line, and checks its exit code and that its output or standard error has the text.
func (h *home) wantOutput(line string, code int, text string) result {
	h.t.Helper()
	got := h.run("", strings.Fields(line)...)
	if got.code != code || !strings.Contains(strings.Join(strings.Fields(got.out+got.err), " "), text) {
		h.t.Errorf("margay %s: %+v, want exit %d and %q", line, got, code, text)
	}
	return got
}

// wantQuiet runs a command line that must succeed without a warning.
func (h *home) wantQuiet(line string) {
	h.t.Helper()
	if got := h.run("", strings.Fields(line)...); got.code != 0 || got.err != "" {
		h.t.Errorf("margay %s: %+v, want no warning", line, got)
	}
}

func TestFilterThatStrandsMessagesIsPointedOut(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "queue create shop")
	h.wantOutput("group create shop eu --pattern orders.eu.*", 0, `did you mean the prefix "orders.eu."?`)
	if got := h.wantOutput("group create shop all --pattern orders/> -o raw", 0, `the pattern "orders/#"?`); got.out != "all\n" {
		t.Errorf("raw output is %q", got.out)
	}
	h.wantOutput("group create shop bad --pattern orders.#", 4, `did you mean the prefix "orders."?`)
	h.wantOutput("group create shop bad --prefix=", 4, "not empty")
	h.wantOutput("group update shop all --key orders.# --yes", 0, "# is an ordinary character")
	h.wantQuiet("group update shop all --max-attempts 3")

	h.ok("push", "shop", "lamp", "--key", "orders.eu.1")
	h.wantOutput("queue info shop", 0, "unmatched 1")
	h.wantOutput("group update shop eu --prefix orders.eu. --yes", 0, "`margay group seek shop eu earliest`")
	h.wantQuiet("group seek shop eu earliest")
	h.wantOutput("consume shop --group eu --count 1 --ack", 0, "lamp")

	manifest := strings.Replace(h.ok("export"), "- orders.eu.", "- orders.us.*", 1)
	for _, args := range []string{"--dry-run", "-o json --yes"} {
		got := h.run(manifest, strings.Fields("apply -f - "+args)...)
		if got.code != 0 || strings.Count(got.err, "ordinary character") != 1 || strings.Contains(got.out, "ordinary") {
			t.Errorf("apply %s: %+v, want one warning", args, got)
		}
	}
}

func TestSeekNeedsConsentIfItSkipsWaitingMessages(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "queue create q", "group create q g", "push q a", "push q b", "push q c --delay 24h")
	h.wantQuiet("group seek q g 0")
	h.wantQuiet("group seek q g -- -1h")
	h.wantOutput("group seek q g 1", 2, "permanently skips up to 1 waiting message of")
	h.wantOutput("group seek q g latest -o raw", 2, "permanently skips 3 waiting messages")
	h.wantQuiet("group seek q g latest --yes")
	h.wantQuiet("group seek q g latest")
	h.ok("push", "q", "d")
	h.wantOutput("group seek q g "+time.Now().Add(time.Hour).UTC().Format(time.RFC3339), 2, "permanently skips up to 1 waiting message")
	h.wantOutput("group seek q missing latest --yes", 5, "margay group create")
}

func TestSeekInOneShardLeavesTheOthers(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "queue create q --shards 2", "group create q g")
	if got := h.run("a\nb\nc\nd\ne\nf\ng\nh\n", "push", "q", "--lines", "--key-from", "re:."); got.code != 0 {
		t.Fatalf("push: %+v", got)
	}
	h.ok("group", "seek", "q", "g", "latest", "--shard", "0", "--yes")
	type group struct {
		Shards []struct{ Ready, Latest int }
	}
	shards := objects[group](t, h.ok("group", "info", "q", "g", "-o", "json"))[0].Shards
	if shards[0].Ready != 0 || shards[1].Ready == 0 || shards[1].Ready != shards[1].Latest {
		t.Errorf("got %+v, want all messages of shard 1, and none of shard 0", shards)
	}
}

func TestDelayedMessagesAreNotShownAsReady(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "queue create q", "group create q g", "push q a", "push q b --delay 24h", "push q c --delay 24h")
	h.wantOutput("lag q", 0, "g group 3 0 none current 1 2")
	h.wantOutput("group list q", 0, "g 1 0 2 0")
	if got := strings.Split(h.ok("lag", "q", "-o", "raw"), "\t"); len(got) != 7 {
		t.Errorf("raw output has the columns %q", got)
	}
}

func TestCallWhoseAttemptsFailShowsTheLastError(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "queue create jobs", "group create jobs g --backoff 1h")
	ticket := h.pushCall("x")
	h.ok("work", "jobs", "--group", "g", "--count", "1", "--reply", "--", "sh", "-c", "echo no database >&2; exit 1")
	if got := h.wantOutput("reply jobs --no-wait "+ticket, 1, "no database"); strings.Contains(got.err, "a worker runs") {
		t.Errorf("the advice is to start a worker: %s", got.err)
	}
}
