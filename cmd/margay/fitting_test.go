// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/binary"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"margay.dev/wire/control"
)

func TestWrongNumberOfArgumentsNamesThem(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	for line, want := range map[string]string{
		"group create q":  "missing GROUP in `margay group create QUEUE GROUP`",
		"reply":           "missing QUEUE TICKET in",
		"call":            "missing QUEUE in",
		"get c":           "missing KEY",
		"call q a b":      "too many arguments (3) for `margay call QUEUE [VALUE]`",
		"stream list a b": "too many arguments (2)",
		"sub a b":         "too many arguments (2)",
	} {
		h.wantOutput(line, 2, want)
	}
}

func TestAdviceFitsQueuesWithSeveralGroups(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "queue create q", "group create q a --prefix eu-", "group create q b --prefix eu-")
	h.wantOutput("call q x --key eu-1", 4, "add --reply-from GROUP")
	h.wantOutput("push q x --key eu-1 --keep-reply 1m", 4, "add --reply-from GROUP")
}

func TestScheduleThatNoGroupSelectsGetsAWarning(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "queue create q", "group create q a --prefix eu-")
	const stranded = "which no group's filter selects"
	h.wantOutput("schedule create q nightly x --cron @daily", 0, stranded)
	h.wantOutput("schedule info q nightly", 0, stranded)
	h.wantQuiet("schedule create q eu-nightly x --cron @daily")
	manifest := strings.Replace(h.ok("export"), "name: nightly", "name: weekly", 1)
	if got := h.run(manifest, "apply", "-f", "-"); got.code != 0 || !strings.Contains(got.err, stranded) {
		t.Errorf("apply: %+v", got)
	}
	h.ok("group", "create", "q", "all")
	h.wantQuiet("schedule run q nightly")
}

func TestLocalClusterServesProfilesAndKeepsADeclarationsConnection(t *testing.T) {
	t.Parallel()
	h, run := startPair(t)
	t.Run("profiles", func(t *testing.T) {
		h := &home{t: t, dir: h.dir, env: h.env}
		h.wantOutput("debug profile heap", 0, "profiling broker b1")
		h.wantOutput("debug profile goroutine --node b2", 0, "wrote goroutine.pprof")
		h.wantOutput("node drain b9", 5, "with the command that the error names")
	})
	run("queue create q --replicas 2")
	cc, err := control.LoadContext(h.path(".local/share/margay-cluster/context.yaml"))
	h.must(err)
	t.Run("declarations", func(t *testing.T) { expectDeclarationsShareAConnection(t, cc.Client()) })
}

func TestSingleNodeKeepsADeclarationsConnection(t *testing.T) {
	t.Parallel()
	expectDeclarationsShareAConnection(t, servedHome(t, "queue create q").localContext().Client())
}

// expectDeclarationsShareAConnection declares a group of the queue q several times.
func expectDeclarationsShareAConnection(t *testing.T, cfg control.ClientConfig) {
	t.Helper()
	cfg.Timeout = time.Minute
	c, err := control.NewClient(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	// Each listing has connections of its own, so one that two listings share has served both declarations.
	seen := map[string]bool{}
	for range 5 {
		_, err := c.Groups("default", "default", "q").Create(t.Context(), control.GroupSpec{Name: "workers"})
		if err != nil {
			t.Fatal(err)
		}
		connections, _, err := c.Connections(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		for _, conn := range connections {
			if seen[conn.ID] && conn.Subject == "control-plane" && strings.HasPrefix(conn.Client, "margay-go") {
				return
			}
			seen[conn.ID] = true
		}
	}
	t.Error("each declaration has opened new connections")
}

func TestIssuerCAFileAsEditorsSaveIt(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "role create reader --grant subscribe:default/*")
	ca := h.localContext().CA
	wide, err := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+ca)))
	h.must(err)
	for name, text := range map[string]string{
		"mark":     "\ufeff" + ca,
		"utf16":    string(wide),
		"indented": "  " + strings.ReplaceAll(ca, "\n", "\r\n  "),
		"joined":   "\ufeff# another CA\n\ufeff" + ca,
	} {
		h.must(os.WriteFile(h.path(name), []byte(text), 0o600))
		// The control plane refuses a text without a certificate. It does not contact the issuer yet.
		h.wantOutput(fmt.Sprintf("provider create %s --issuer https://127.0.0.1:1/%[1]s --audience margay --map groups=all:reader --issuer-ca %[1]s", name), 0, name)
	}
}
