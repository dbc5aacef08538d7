// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"strings"
	"testing"

	"margay.dev/cmd/internal/cli/clitest"
)

// Invalid arguments are reported before any connection, so no cluster is needed and no attempt is
// used.
func TestMisuseOfQueues(t *testing.T) {
	tests := []struct{ args, says string }{
		{"push", "missing"},
		{"push q a b", "too many arguments"},
		{"push q a --lines", "cannot be used"},
		{"push q a --priority 10", "0 to 9"},
		{"push q a --priority -1", "priority"},
		{"push q a --delay 5", "duration"},
		{"push q a --delay 2h --ttl 1h", "expires before"},
		{"push q --lines --dedup-id x", "cannot be used with --lines"},
		{"consume q", "group"},
		{"consume --group g", "missing"},
		{"consume q --group g", "--count"},
		{"consume q --group g --count 0", "at least one"},
		{"consume q --group g --count 100001", "100000"},
		{"consume q --group NO --ack", "group"},
		{"consume q --group g --ack --nack", "only one of"},
		{"consume q --group g --ack --postpone 1s", "only one of"},
		{"work q --group g --postpone 0s -- cat", "want a delay"},
		{"consume q --group g --ack --after 1s", "--nack"},
		{"consume q --group g --reject=", "requires a reason"},
		{"consume q --group g --ack --reply x", "only one of"},
		{"consume q --group g --reply-error=", "requires an error"},
		{"consume q --group g --ack --delete-after 0s", "permanent group"},
		{"consume q --group g --ack --from soon", "soon"},
		{"work q --group g --reply-error 3 -- cat", "requires --reply"},
		{"work q --group g --reply --reply-error 0 -- cat", "1 to 255"},
		{"work q --group g --reply --reply-error not_found -- cat", "STATUS=TYPE"},
		{"work q --group g --reply --reply-error 3= -- cat", "want a type"},
		{"work q --group g --reply --reply-error 3=a --reply-error 3=b -- cat", "twice"},
		{"work q --group g --reply --reply-error 75 --postpone 1m -- cat", "--postpone uses"},
		{"work q --group g", "want QUEUE"},
		{"work --group g -- cat", "want QUEUE"},
		{"work q r --group g -- cat", "want QUEUE"},
		{"work q -- cat", "group"},
		{"work q --group g --concurrency 0 -- cat", "--concurrency"},
		{"work q --group g --concurrency 2000 -- cat", "1024"},
		{"work q --group g --count 0 -- cat", "at least one"},
		{"work q --group g --concurrency 4 --max-in-flight 2 -- cat", "--max-in-flight"},
		{"work q --group g -- no-such-command-anywhere", "no message was consumed"},
		{"group create q", "missing"},
		{"group create q UP", "group"},
		{"group create q g --backoff 1s,x", "duration"},
		{"group create q g --ack-wait 30", "duration"},
		{"group update q g", "nothing to change"},
		{"group seek q g", "missing"},
		{"group seek q g -15m", "group seek QUEUE GROUP -- -15m"},
		{"group nonsense", "unknown"},
		{"deadletter list q", "missing"},
		{"deadletter list q g --count 0", "at least one"},
		{"deadletter redrive q g", "--all"},
		{"deadletter redrive q g 0/1 --all", "cannot be used"},
		{"deadletter redrive q g --all --rate 0", "at least 1"},
		{"deadletter discard q g", "--all"},
		{"deadletter discard q g --error=", "is empty"},
		{"deadletter discard q g 0/1 --key k", "cannot be used"},
		{"queue peek q --state ready", "--group"},
		{"queue peek q --group g --state gone", "in-flight"},
		{"queue peek q --count 0", "at least one"},
		{"queue find q --key a --prefix b", "only one of"},
		{"queue find q --header x", "NAME=VALUE"},
		{"queue cancel q", "missing"},
		{"queue reschedule q 0/1", "--in"},
		{"queue reschedule q 0/1 --in 1h --at 2026-12-24T18:00:00Z", "--in"},
		{"queue reschedule q 0/1 --at tomorrow", "2026-12-24"},
	}
	for _, test := range tests {
		got := clitest.Shell{}.Run(t.Context(), strings.Fields(test.args)...)
		if got.Code != 2 || got.Out != "" || !strings.Contains(got.Err, test.says) || !strings.Contains(got.Err, "no request was made") {
			t.Errorf("margay %s: %+v, want %q", test.args, got, test.says)
		}
	}
}
