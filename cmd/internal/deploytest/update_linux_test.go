// SPDX-License-Identifier: Apache-2.0

package deploytest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestUpdateStopsNoPodWhileAnotherIsUnhealthy(t *testing.T) {
	const planes = "m-controlplane-1 m-controlplane-0"
	for _, tc := range []struct {
		file, content, evicted string
		ok                     bool
	}{
		{"unready", "", planes + " m-broker-2 m-broker-1 m-broker-0", true},
		{"evicted", "m-broker-1\n", "m-broker-1 " + planes + " m-broker-2 m-broker-0", true},
		{"unready", "m-broker-0\n", "", false},
		{"joined", "", "m-node-2 m-node-1 m-node-0", true},
		{"degraded", "", "", false},
		{"format", "6; nothing has needed 9", "", false},
		{"rolling", "", "", false},
		{"breaks-m-broker-2", "", planes + " m-broker-2", false},
	} {
		dir := t.TempDir()
		write(dir+"/evicted", "", 0o600)
		write(dir+"/unready", "", 0o600)
		write(dir+"/"+tc.file, tc.content, 0o600)
		cmd := exec.CommandContext(t.Context(), must(filepath.Abs(repository+"deploy/helm/update.sh")), "m")
		cmd.Dir, cmd.Env = dir, []string{"TIMEOUT=0", "PATH=" + must(filepath.Abs("testdata")) + ":" + os.Getenv("PATH")}
		out, err := cmd.CombinedOutput()
		if got := strings.Join(strings.Fields(read(dir+"/evicted")), " "); got != tc.evicted || (err == nil) != tc.ok {
			t.Errorf("%+v: evicted %q, %v\n%s", tc, got, err, out)
		}
	}
}
