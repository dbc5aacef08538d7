// SPDX-License-Identifier: Apache-2.0

package outbox_test

import (
	"fmt"
	"strings"
	"testing"

	"margay.dev/client/admin"
	"margay.dev/client/outbox"
	"margay.dev/wire/await"
)

func TestStateFollowsTheRelaysFailures(t *testing.T) {
	r := newRig(t)
	var state outbox.State
	awaitState := func(text string) {
		t.Helper()
		await.True(t, "the state "+text, func() bool { return strings.HasPrefix(fmt.Sprint(state.Err()), text) })
	}
	const stopped, working = "the outbox relay is not running", "<nil>"
	awaitState(stopped)
	relay := startRelay(t, r.db, r.client, outbox.Config{State: &state})
	awaitState(working)

	r.insert(outbox.Message{Log: "late"})
	awaitState("outbox rows for late wait")
	r.stream(admin.StreamSpec{Name: "late"})
	awaitState(working)

	r.insert(outbox.Message{Log: "misspelt"})
	awaitState("outbox rows for misspelt wait")
	r.exec(`DELETE FROM margay_outbox`)
	awaitState(working)

	r.exec(`ALTER TABLE margay_outbox RENAME TO hidden`)
	awaitState("read the table margay_outbox")
	r.exec(`ALTER TABLE hidden RENAME TO margay_outbox`)
	awaitState(working)

	relay.cancel()
	relay.wait()
	awaitState(stopped)
}
