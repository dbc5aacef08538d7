// SPDX-License-Identifier: Apache-2.0

package replay_test

import (
	"strings"
	"testing"

	"margay.dev/client"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

func TestStateOfAProcessorIsNotReplayed(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		checkpoint := pair(batch.ProcessorPrefix+"p/at/0/0", "position")
		a := startSite(t, t.TempDir())
		for _, name := range []string{"state", "former", "plain", "empty"} {
			a.create(control.PresetCache, control.LogSpec{Name: name})
		}
		a.publish("state", pair("a", "1"), checkpoint)
		a.publish("former", pair("b", "1"), checkpoint, client.Record{Key: checkpoint.Key}, pair(batch.ProcessorPrefix+"definition", "deleted"))
		a.publish("plain", pair("c", "1"))
		dir := a.standby()
		refused := func(from, into string) bool {
			o := named(from)
			o.Into = scope + into
			problems := a.replay(o, dir)[from].Problems
			return len(problems) == 1 && strings.Contains(problems[0], "the state of a processor")
		}
		equal(t, "a source with a checkpoint is refused", refused("state", "empty"), true)
		equal(t, "a target with a checkpoint is refused", refused("plain", "state"), true)
		equal(t, "a deleted processor is refused", refused("former", "empty"), false)
		equal(t, "the keys of the target", a.keys("empty"), map[string]string{"b": "1"})
		equal(t, "the keys of the state", a.keys("state"), map[string]string{"a": "1"})
	})
}
