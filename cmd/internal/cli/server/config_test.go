// SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/cmd/internal/cli/clitest"
)

func configFile(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "margay.yaml")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func TestConfigPrintShowsEachValuesOrigin(t *testing.T) {
	name := configFile(t, "log:\n  level: warn\nlimits: {connections: 7}\n")
	sh := clitest.Shell{Env: map[string]string{"HOME": "/srv/user", "MARGAY_HTTP": "127.0.0.1:1", "MARGAY_OUTPUT": "text"}}
	got := sh.Run(t.Context(), "config", "print", "--config", name, "--listen", "127.0.0.1:2", "--set", "session.idle=1m")
	if got.Code != 0 || got.Err != "" {
		t.Fatalf("%+v", got)
	}
	lines := map[string][]string{}
	for line := range strings.Lines(got.Out) {
		if f := strings.Fields(line); len(f) == 3 {
			lines[f[0]] = f[1:]
		}
	}
	for path, want := range map[string][2]string{
		"data": {"/srv/user/.local/share/margay", "default"}, "listen": {"127.0.0.1:2", "--listen"}, "http": {"127.0.0.1:1", "MARGAY_HTTP"},
		"log.level": {"warn", name + ":2"}, "limits.connections": {"7", name + ":3"}, "session.idle": {"1m", "--set"}, "session.keepalive": {"3s", "default"},
	} {
		if l := lines[path]; len(l) != 2 || l[0] != want[0] || l[1] != want[1] {
			t.Errorf("%s: %q, want %q", path, l, want)
		}
	}
	object := sh.Run(t.Context(), "config", "print", "--config", name, "-o", "json")
	var first, level map[string]any
	for line := range strings.Lines(object.Out) {
		var v map[string]any
		if err := json.Unmarshal([]byte(line), &v); err != nil {
			t.Fatal(err)
		}
		if first == nil {
			first = v
		}
		if v["path"] == "log.level" {
			level = v
		}
	}
	if first["path"] != "data" || level["from"] != name || level["line"] != 2.0 || level["live"] != true {
		t.Errorf("json: %v, %v", first, level)
	}
}

func TestConfigCheck(t *testing.T) {
	bad := configFile(t, "log: {level: loud}\nlimits:\n  conections: 7\n")
	good := configFile(t, "log: {level: warn}\n")
	sh := clitest.Shell{Env: map[string]string{"HOME": "/srv/user", "MARGAY_CONFIG": bad, "MARGAY_LISTEN": "nowhere", "MARGAY_TOKEN": "t", "MARGAY_PORT": "tcp://10.0.0.1"}}
	got := sh.Run(t.Context(), "config", "check")
	if got.Code != 2 || got.Out != "" {
		t.Fatalf("%+v", got)
	}
	faults := []string{bad + ":1: log.level: ", bad + ":3: limits.conections: no such key; did you mean connections?", "MARGAY_LISTEN: listen: "}
	for _, want := range faults {
		if !strings.Contains(got.Err, want) {
			t.Errorf("stderr lacks %q:\n%s", want, got.Err)
		}
	}
	if got := sh.Run(t.Context(), "serve"); got.Code != 2 || !strings.Contains(got.Err, faults[0]) || !strings.Contains(got.Err, "no request was made") {
		t.Errorf("serve: %+v", got)
	}
	object := sh.Run(t.Context(), "config", "check", "-o", "json")
	var report struct {
		Exit    int
		Details []struct {
			Path, From, Message string
			Line                int
		}
	}
	if err := json.Unmarshal([]byte(object.Err), &report); err != nil || report.Exit != 2 || len(report.Details) != 3 || report.Details[1].Line != 3 {
		t.Errorf("json: %+v, %v", object, err)
	}
	delete(sh.Env, "MARGAY_LISTEN")
	got = sh.Run(t.Context(), "config", "check", "--config", good) // the flag overrides the variable
	if got.Code != 0 || !strings.Contains(got.Out, "is valid: 1 settings") || got.Err != "ignoring unknown environment variables: MARGAY_PORT\n" {
		t.Errorf("good: %+v", got)
	}
}

func TestConfigCheckRefusesALimitWithWhichNoNodeStarts(t *testing.T) {
	sh := clitest.Shell{Env: map[string]string{"HOME": "/srv/user"}}
	if got := sh.Run(t.Context(), "config", "check", "--max-format", "6"); got.Code != 2 || !strings.Contains(got.Err, "remove the setting") {
		t.Errorf("%+v", got)
	}
	if got := sh.Run(t.Context(), "config", "check", "--max-format", "9"); got.Code != 0 {
		t.Errorf("%+v", got)
	}
}
