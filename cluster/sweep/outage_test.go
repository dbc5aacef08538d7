// SPDX-License-Identifier: Apache-2.0

package sweep_test

import (
	"strings"
	"testing"
)

func TestVerdictsOnWaysToCountOnce(t *testing.T) {
	t.Parallel()
	const (
		setup = `"$M" stream create in --shards 1 && "$M" queue create jobs --shards 1 && "$M" cache create counts && "$M" cache create state`
		jobs  = `"$M" sub jobs --from earliest --end -o raw`
		exact = `got="total $("$M" get counts total -o raw), jobs $(` + jobs + ` | xargs)"; echo "$got"; test "$got" = "total 3, jobs 1 2 3"`
		// Each record has a job, and no retry has added one.
		noRetryStored = `test "$(` + jobs + ` | cut -d/ -f1 | sort -u | xargs)" = "1 2 3" && test -z "$(` + jobs + ` | sort | uniq -d)"`
	)
	for _, c := range []struct {
		name, trait, check string
		flags, want        []string
	}{
		{
			name: "dedup ids fail only a late restart", trait: "by-offset", check: exact,
			flags: []string{"--at", "compact after put counts #2", "--at", "outage after put counts #2"},
			want: []string{
				"ok      compact after put counts #2", "FAILED  outage after put counts #2", "total 5, jobs 1 1 2 3",
				`the write to counts with the dedup id "in/0" took effect twice`, "dedup_window of 2m", "StreamOf.Process", "--max-outage",
			},
		},
		{
			// The window of counts outlasts the outage, and that of jobs does not.
			name: "each window must outlast the stated outage", trait: "by-offset", check: exact,
			flags: []string{
				"--setup", setup + ` && "$M" cache update counts --dedup-window 1h`, "--max-outage", "10m",
				"--at", "outage after put counts #1", "--at", "outage after publish jobs #1",
			},
			want: []string{
				"ok      outage after put counts #1", "FAILED  outage after publish jobs #1", "total 3, jobs 1 1 2 3",
				"the write to jobs with", "--max-outage 10m",
			},
		},
		{
			name: "processor", trait: "by-processor", check: exact,
			flags: []string{"--at", "outage after put counts", "--at", "compact after put state", "--at", "unknown after publish jobs"},
			want:  []string{"3 passed, 0 failed"},
		},
		{
			name: "retry within the window", trait: "by-attempt", check: noRetryStored,
			flags: []string{"--faults", "outage"}, want: []string{"ok      outage after publish jobs #2", "1 passed, 0 failed"},
		},
		{
			name: "history of a cache", trait: "by-history", check: exact,
			flags: []string{"--at", "crash after put state #2", "--at", "compact after put state #2"},
			want:  []string{"ok      crash after put state #2", "FAILED  compact after put state #2", "reads replaced values"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			app := `"$W" worker counts ` + c.trait
			args := append([]string{"--setup", setup, "--app", app, "--check", c.check, "--minutes", "0"}, c.flags...)
			cmd := sweepCommand(t, t.TempDir(), args...)
			cmd.Args[len(cmd.Args)-1] = `for v in 1 2 3; do "$M" pub in $v --key k || exit; done` // the test
			output, _ := cmd.CombinedOutput()                                                     // the output has the verdicts
			expectTexts(t, string(output), c.want...)
			if strings.Contains(string(output), "its lag fails no trial") {
				t.Errorf("the sweep has not seen the application catch up:\n%s", output)
			}
		})
	}
}
