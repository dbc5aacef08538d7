// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/cluster/process"
	"margay.dev/wire/control"
)

// A restored copy has its original's CA and keys. Here it also has the addresses of the original's first node.
func TestContextOfACopyAtAMembersAddressReachesTheCopy(t *testing.T) {
	t.Parallel()
	ok, home := succeeds(t), t.TempDir()
	run := func(c control.Context, args ...string) string {
		t.Helper()
		file := filepath.Join(home, "context.yaml")
		ok(nil, control.SaveContext(file, &c))
		cmd := exec.CommandContext(within(t), process.Binary(t), append(args, "--context", file, "--timeout", "30s")...)
		cmd.Env = []string{"XDG_CONFIG_HOME=" + home}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("margay %q: %v: %s", args, err, out)
		}
		return string(out)
	}
	a := newMember(t, "a")
	a.Start()
	early, backup := a.Context(), filepath.Join(home, "backup")
	key := strings.TrimSpace(a.Must(nil, "key", "create", "app", "--grant=manage:*/*", "-o", "raw"))
	a.Must(nil, "backup", backup)
	token := invitation(a, "--count", "2")
	b := newMember(t, "b", "--join", token)
	b.Start()
	newMember(t, "c", "--join", token).Start()
	awaitVoters(t, a, "a", "b", "c")
	run(early, "stream", "create", "later")

	a.Kill()
	// Without a leader, the original's responses would be stale, and the copy's would be preferred anyway.
	shows(t, b, "stream create elected", func(string) bool { return true })
	data := filepath.Join(home, "copy")
	run(early, "restore", backup, "--data", data)
	restored := process.Start(t, process.Config{Data: data, Args: []string{"--listen", a.Address(), "--http", strings.TrimPrefix(a.HTTP(), "http://")}})
	own, err := control.LoadContext(restored.ContextFile())
	ok(own, err)
	own.APIKey = key // both clusters accept it
	if out := run(*own, "stream", "list"); strings.Contains(out, "later") {
		t.Errorf("the copy's context has reached the original: %s", out)
	}
	if out := run(early, "stream", "list"); !strings.Contains(out, "later") {
		t.Errorf("the original's context has reached the copy: %s", out)
	}
}
