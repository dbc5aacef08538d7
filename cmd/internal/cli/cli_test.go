// SPDX-License-Identifier: Apache-2.0

package cli_test

import (
	"encoding/json"
	"strings"
	"testing"

	"margay.dev/cmd/internal/cli/clitest"
)

func TestVersion(t *testing.T) {
	var sh clitest.Shell
	if got := sh.Run(t.Context(), "version", "-o", "raw"); got.Code != 0 || got.Out != "1.2.3\n" || got.Err != "" {
		t.Errorf("raw: %+v", got)
	}
	got := sh.Run(t.Context(), "version", "--output", "json")
	var v struct{ Version, Go string }
	if err := json.Unmarshal([]byte(got.Out), &v); err != nil || v.Version != "1.2.3" || v.Go == "" {
		t.Errorf("json: %+v, %v", got, err)
	}
}

func TestMisuse(t *testing.T) {
	for _, args := range []string{
		"nonsense", "--nonsense", "version extra", "version --output yaml", "version --timeout x", "version --timeout -1s",
		"stream nonsense", "stream --nonsense", "pub", "sub", "sub a b", "stream create", "log nonsense", "context nonsense",
		"config nonsense", "config check extra", "config print --set nonsense", "debug nonsense", "debug log-level loud",
	} {
		got := clitest.Shell{}.Run(t.Context(), strings.Fields(args)...)
		if got.Code != 2 || got.Out != "" || !strings.Contains(got.Err, "error:") || !strings.Contains(got.Err, "do:") {
			t.Errorf("margay %s: %+v", args, got)
		}
	}
}

func TestMisuseSuggests(t *testing.T) {
	if got := (clitest.Shell{}).Run(t.Context(), "verson"); !strings.Contains(got.Err, "margay version") {
		t.Errorf("no suggestion in %q", got.Err)
	}
}

func TestFlagsOverrideTheEnvironment(t *testing.T) {
	sh := clitest.Shell{Env: map[string]string{"MARGAY_OUTPUT": "raw"}}
	if got := sh.Run(t.Context(), "version"); got.Out != "1.2.3\n" {
		t.Errorf("environment ignored: %+v", got)
	}
	if got := sh.Run(t.Context(), "version", "-o", "json"); !strings.HasPrefix(got.Out, "{") {
		t.Errorf("flag ignored: %+v", got)
	}
	sh.Env["MARGAY_OUTPUT"] = "yaml"
	if got := sh.Run(t.Context(), "version"); got.Code != 2 || !strings.Contains(got.Err, "MARGAY_OUTPUT") {
		t.Errorf("bad environment: %+v", got)
	}
}

func TestHelpExitsZero(t *testing.T) {
	for _, args := range []string{"", "-h", "--help", "stream", "stream -h", "pub --help", "help sub", "completion bash"} {
		got := clitest.Shell{}.Run(t.Context(), strings.Fields(args)...)
		if got.Code != 0 || got.Out == "" || got.Err != "" {
			t.Errorf("margay %s: %+v", args, got)
		}
	}
}

func TestCompletion(t *testing.T) {
	for args, want := range map[string]string{
		"__complete stre":                     "stream",
		"__complete version --output ":        "json",
		"__complete pub orders --ack ":        "quorum",
		"__complete serve --log-format ":      "json",
		"__complete debug log-level ":         "warn",
		"__complete sub orders --from ":       "earliest",
		"__complete stream create a --fsync ": "interval",
	} {
		got := clitest.Shell{}.Run(t.Context(), strings.Split(args, " ")...)
		if got.Code != 0 || !strings.Contains(got.Out, want) {
			t.Errorf("margay %s: %+v, want %s", args, got, want)
		}
	}
	var plane clitest.Plane
	if got := clitest.PlaneShell(t, &plane).Run(t.Context(), "__complete", "pub", ""); !strings.Contains(got.Out, "orders") {
		t.Errorf("streams are not offered: %+v", got)
	}
	for _, command := range []string{"put", "get", "del", "incr", "touch", "watch"} {
		if got := clitest.PlaneShell(t, &plane).Run(t.Context(), "__complete", command, ""); !strings.Contains(got.Out, "sessions") {
			t.Errorf("%s: caches are not offered: %+v", command, got)
		}
	}
	for _, command := range []string{"push", "consume", "group list", "group pause", "deadletter list", "queue peek", "queue cancel"} {
		got := clitest.PlaneShell(t, &plane).Run(t.Context(), append(append([]string{"__complete"}, strings.Fields(command)...), "")...)
		if !strings.Contains(got.Out, "emails") {
			t.Errorf("%s: queues are not offered: %+v", command, got)
		}
	}
	// An unreachable cluster gives no completions and causes no wait.
	if got := (clitest.Shell{Env: map[string]string{"MARGAY_ADDRESS": "127.0.0.1:1"}}).Run(t.Context(), "__complete", "pub", ""); got.Code != 0 || strings.Contains(got.Out, "orders") {
		t.Errorf("completion with an unreachable cluster: %+v, want exit 0 and no names", got)
	}
}
