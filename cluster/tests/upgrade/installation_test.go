// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"margay.dev/cluster"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// installation selects the binary and further flags of each process of a cluster. A change applies at
// the process's next start.
type installation struct {
	t        *testing.T
	launcher string // the cluster's binary
}

// install gives the named processes the released binary.
func install(t *testing.T, names ...string) installation {
	t.Helper()
	script, err := filepath.Abs(filepath.Join("testdata", "launch.sh"))
	must(t, err)
	in := installation{t, filepath.Join(t.TempDir(), "margay")}
	must(t, os.Symlink(script, in.launcher))
	for _, name := range names {
		in.use(name, *released)
	}
	return in
}

func (in installation) use(name, binary string, flags ...string) {
	in.t.Helper()
	in.script(name, fmt.Sprintf(`exec %q "$@" %s`, binary, strings.Join(flags, " ")))
}

// script sets the shell command that starts a process.
func (in installation) script(name, command string) {
	in.t.Helper()
	must(in.t, os.WriteFile(in.launcher+"."+name, []byte(command), 0o600))
}

// holdAt returns the flags that keep the format version from rising further by itself, if it needs any.
func holdAt(format control.Format) []string {
	if format >= control.FormatAutomatic {
		return nil
	}
	return []string{"--max-format", fmt.Sprint(format)}
}

// closeWayBack raises the format version above the release's, with a demand if it needs one. If the release
// serves the newest version, it raises the version to that, and returns false.
func closeWayBack(t *testing.T, api *control.Client, release control.Format) (closed bool) {
	t.Helper()
	if release < control.FormatAutomatic {
		awaitFormat(t, api, control.FormatAutomatic)
	} else {
		raiseToNewest(t, api)
	}
	return release < control.NewestFormat()
}

func raiseToNewest(t *testing.T, api *control.Client) {
	t.Helper()
	var err error
	wait := await.Poll{Every: 100 * time.Millisecond, Explain: func() string { return fmt.Sprint(err) }}
	wait.True(t, "the format version to rise", func() bool {
		_, err = api.RaiseFormat(t.Context(), control.NewestFormat()) // the last upgrade may not have been reported yet
		return err == nil
	})
	awaitFormat(t, api, control.NewestFormat())
}

// startOrRefusal starts a process. If that exits instead, it returns what this run has logged.
func startOrRefusal(t *testing.T, c *cluster.Cluster, name string) (refusal string, started bool) {
	t.Helper()
	log := c.Process(name).Log
	before := len(readFile(t, log))
	if err := c.Cluster.Start(t.Context(), name); err == nil {
		return "", true
	} else if c.Process(name).PID != 0 {
		t.Fatalf("%s neither starts nor exits: %v", name, err)
	}
	return string(readFile(t, log)[before:]), false
}

// wantReason checks that a released binary blames a newer release for its refusal.
func wantReason(t *testing.T, subject, refusal string) {
	t.Helper()
	if !strings.Contains(refusal, "by a newer") {
		t.Errorf("the release does not refuse %s as newer: %q", subject, refusal)
	}
	t.Logf("the release refuses %s: %s", subject, refusal[max(0, len(refusal)-400):])
}
