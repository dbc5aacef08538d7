// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/cluster/process"
	"margay.dev/internal/ports"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// site holds the addresses at which other nodes reach a node, like a host.
type site struct{ peer, control string }

func newSites(t *testing.T) (sites [3]site) {
	for i := range sites {
		free, err := ports.Free(2)
		if err != nil {
			t.Fatal(err)
		}
		sites[i] = site{ports.Address(free[0]), ports.Address(free[1])}
	}
	return sites
}

func (s site) args(more ...string) []string {
	return append([]string{"--set", "cluster.peer_listen=" + s.peer, "--set", "cluster.control_listen=" + s.control}, more...)
}

// relocate kills a node, and prepares one with its data at another site. Its client port is new too.
func relocate(t *testing.T, p *process.Process, to site, args ...string) *process.Process {
	p.Kill()
	return process.New(t, process.Config{Data: p.Data(), Args: to.args(args...)})
}

func TestJoinedNodesFindEachOtherAtNewAddresses(t *testing.T) {
	t.Parallel()
	old := newSites(t)
	a := newMember(t, "a", old[0].args()...)
	a.Start()
	token := invitation(a, "--count", "2")
	b, c := newMember(t, "b", old[1].args("--join", token)...), newMember(t, "c", old[2].args("--join", token)...)
	b.Start()
	c.Start()
	awaitVoters(t, a, "a", "b", "c")
	a.Must(nil, "stream", "create", "orders")
	a.Must(nil, "pub", "orders", "first")
	// Each node must follow the catalog and have its copies in sync, at the addresses that it has now.
	recovered := func(record string) {
		t.Helper()
		for _, p := range []*process.Process{a, b, c} {
			await.True(t, "a node to be ready", func() bool { return replicasReady(t, p) })
		}
		shows(t, c, "node list -o raw", func(out string) bool {
			lines := strings.Split(out, "\n")
			return strings.Contains(lines[0], a.Address()) && strings.Contains(lines[1], b.Address()) && strings.Contains(lines[2], c.Address())
		})
		shows(t, b, "stream create "+record, func(string) bool { return true })
		b.Must(nil, "pub", "orders", record, "--timeout", "60s")
	}

	a, b, c = relocate(t, a, old[1]), relocate(t, b, old[2]), relocate(t, c, old[0])
	a.Start()
	b.Start()
	c.Start()
	recovered("swapped")

	// No old address works. b and c are given only a's, and a is given none.
	moved := newSites(t)
	seeds := "--seeds=" + moved[0].control
	a, b, c = relocate(t, a, moved[0]), relocate(t, b, moved[1], seeds), relocate(t, c, moved[2], seeds)
	a.Start()
	if r := a.Command(nil, "stream", "create", "refused"); r.Code != 3 || !strings.Contains(r.Stderr, "--seeds") {
		t.Errorf("a node that finds no other: %+v", r)
	}
	b.Start()
	c.Start()
	recovered("moved")
	shows(t, a, "sub orders --from earliest --end -o raw", func(out string) bool { return out == "first\nswapped\nmoved\n" })
}

func TestEarlyContextFileOutlivesTheFirstNodesVolume(t *testing.T) {
	t.Parallel()
	a, home := newMember(t, "a"), t.TempDir()
	a.Start()
	early, file := a.Context(), filepath.Join(home, "early.yaml")
	if err := control.SaveContext(file, &early); err != nil {
		t.Fatal(err)
	}
	// prints waits until a command with that file prints a text.
	prints := func(command, text string) {
		t.Helper()
		var out []byte
		defer func() {
			if t.Failed() {
				t.Logf("%s printed %s", command, out)
			}
		}()
		await.True(t, "the output of "+command, func() bool {
			cmd := exec.CommandContext(within(t), process.Binary(t), append(strings.Fields(command), "--context", file)...)
			cmd.Env = []string{"XDG_CONFIG_HOME=" + home}
			out, _ = cmd.CombinedOutput()
			return strings.Contains(string(out), text)
		})
	}
	token := invitation(a, "--count", "2")
	b := newMember(t, "b", "--join", token)
	b.Start()
	newMember(t, "c", "--join", token).Start()
	awaitVoters(t, a, "a", "b", "c")
	prints("stream create orders", "orders")
	a.Must(nil, "pub", "orders", "first")

	a.Kill()
	prints("sub orders --from earliest --end", "first")
	if err := os.Rename(a.Data(), filepath.Join(home, "volume")); err != nil {
		t.Fatal(err)
	}
	a.Start()
	prints("status", "a node of another cluster has the address of a")
	prints("sub orders --from earliest --end", "first")
	if r := b.Command(nil, "status"); !strings.Contains(r.Stdout, "without its volume") {
		t.Errorf("the status through a member: %+v", r)
	}
}

func TestDebugChoosesAJoinedNode(t *testing.T) {
	t.Parallel()
	a := newMember(t, "a")
	a.Start()
	a.Must(nil, "debug", "log-level", "--node", "a") // a single node
	b := newMember(t, "b", "--join", invitation(a))
	b.Start()
	shows(t, a, "node list", func(out string) bool { return strings.Count(out, " up") == 2 })
	a.Must(nil, "debug", "log-level", "debug", "--node", "b")
	own := a.Must(nil, "debug", "log-level", "-o", "raw", "--node", "a")
	other := b.Must(nil, "debug", "log-level", "-o", "raw", "--node", "b")
	if own != "info\n" || other != "debug\n" {
		t.Errorf("a logs %q, and b %q", own, other)
	}
	a.Must(nil, "debug", "profile", "heap", "-o", "raw")
	a.Must(nil, "debug", "profile", "goroutine", "-o", "raw", "--node", "b")
	await.True(t, "b to log the profile", func() bool { return strings.Contains(b.Log(), "/debug/pprof/goroutine") })
	if r := a.Command(nil, "debug", "profile", "heap", "--node", "c"); r.Code == 0 || !strings.Contains(r.Stderr, "margay node list") {
		t.Errorf("an unknown node: %+v", r)
	}
}

func replicasReady(t *testing.T, p *process.Process) bool {
	req, _ := http.NewRequestWithContext(within(t), http.MethodGet, p.HTTP()+"/readyz/replicas", nil)
	req.Close = true
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	return res.StatusCode == http.StatusOK
}
