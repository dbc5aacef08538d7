// SPDX-License-Identifier: Apache-2.0

//go:build unix

package child

import (
	"os/exec"
	"strings"
	"testing"
	"time"
)

func shell(t *testing.T, script string) *Process {
	cmd := exec.Command("sh", "-c", script)
	cmd.WaitDelay = time.Hour // a surviving descendant would hang the test
	p, err := Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Terminate(0) })
	return p
}

func TestTerminateKillsAGroupThatIgnoresSIGTERM(t *testing.T) {
	p := shell(t, `trap '' TERM; sleep 3600 & echo starting; printf '{"port"'; sleep 0.05; echo ':7}'; echo {}; wait`)
	var got struct{ Port int }
	if err := p.WaitReady(t.Context(), &got); err != nil || got.Port != 7 {
		t.Fatalf("announced %+v, %v", got, err)
	}
	if state := p.Terminate(time.Millisecond); state.Exited() || p.Alive() {
		t.Errorf("ended with %v, want a kill", state)
	}
}

func TestWaitReadyReportsAnEarlyExit(t *testing.T) {
	err := shell(t, "exit 3").WaitReady(t.Context(), new(any))
	if err == nil || !strings.Contains(err.Error(), "exit status 3") {
		t.Errorf("got %v", err)
	}
}
