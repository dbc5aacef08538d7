// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"regexp"
	"testing"

	"margay.dev/cluster/process"
)

// Each log has the record a, and then a skip that is longer than 32 bits can count.
func TestReleasedBinaryPassesSkips(t *testing.T) {
	needReleased(t)
	backup := t.TempDir()
	old := startHeld(t)
	runSteps(t, process.Binary(t), old, "margay", []step{
		{command: "stream create s"},
		{command: "pub s a"},
		{command: "sub s --durable reader --from earliest --end"},
		{command: "cache create c"},
		{command: "put c k a"},
		{command: "queue create q"},
		{command: "push q a"},
	})
	p := process.New(t, process.Config{})
	old.Must(nil, "backup", backup)
	old.Must(nil, "restore", backup, "--data", p.Data())
	p.Start()
	loss := regexp.MustCompile(`(?i)gap|lost|reset`)
	for _, s := range []step{
		{command: "sub s --from earliest --end", want: "a"},
		{command: "sub s --from 1 --end"},
		{command: "pub s b"},
		{command: "sub s --from earliest --end", want: "a b"},
		{command: "sub s --from 1 --end", want: "b"},
		{command: "sub s --durable reader --end", want: "b"},
		{command: "put c k b"},
		{command: "watch c --key k --from 1 --count 1", want: "b"},
		{command: "watch c --key k --from 7 --count 1", want: "b"},
		{command: "push q b"},
		{command: "consume q --group g --ack --count 2", want: "a b"},
	} {
		if warnings := s.run(t, *released, p.ContextFile(), "margay://"+p.Address()); loss.MatchString(warnings) {
			t.Errorf("margay %s: %s", s.command, warnings)
		}
	}
	inSkip := step{command: "sub s --from 7 --end", want: "b"} // its reader has seen records that are lost
	if warnings := inSkip.run(t, *released, p.ContextFile(), "margay://"+p.Address()); !loss.MatchString(warnings) {
		t.Errorf("margay %s reported no gap: %q", inSkip.command, warnings)
	}
}
