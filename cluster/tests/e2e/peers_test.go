// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/cluster/process"
	"margay.dev/wire/await"
)

// peerList is the part of the command line that the nodes a, b and c share.
type peerList struct {
	t      *testing.T
	sites  [3]site
	secret string
}

func newPeerList(t *testing.T) peerList {
	return peerList{t, newSites(t), filepath.Join(t.TempDir(), "secret")}
}

// node prepares a node with an empty directory.
func (l peerList) node(name string, args ...string) *process.Process {
	peers := fmt.Sprintf("c=%s,a=%s,b=%s", l.sites[2].control, l.sites[0].control, l.sites[1].control)
	shared := l.sites[name[0]-'a'].args("--peers", peers, "--secret-file", l.secret)
	return newMember(l.t, name, append(shared, args...)...)
}

func awaitPeersReady(t *testing.T, nodes ...*process.Process) {
	t.Helper()
	for _, p := range nodes {
		await.True(t, "a node to start", func() bool {
			select {
			case <-p.Ready():
				return replicasReady(t, p)
			case <-p.Exited():
				t.Fatalf("a node has exited: %s", p.Wait().Stderr)
			default:
			}
			return false
		})
	}
}

// allVote does not wait, because any node may stop once a new one is ready.
func allVote(t *testing.T, ready *process.Process) {
	t.Helper()
	if nodes := ready.Must(nil, "node", "list", "-o", "raw"); strings.Count(nodes, ",voter") != 3 {
		t.Errorf("a node is ready before all three vote:\n%s", nodes)
	}
}

// waitsBecause checks that a node reports a reason to wait, and has written nothing.
func waitsBecause(t *testing.T, p *process.Process, reason string) {
	t.Helper()
	started := func() bool { return strings.Contains(p.Log(), "founding") || strings.Contains(p.Log(), "admitted") }
	await.True(t, "the reason "+reason, func() bool { return strings.Contains(p.Log(), reason) || started() })
	if files, _ := os.ReadDir(p.Data()); len(files) > 0 || started() {
		t.Fatalf("the node did not wait, and has %v", files)
	}
}

func TestPeersFormOneClusterAndKeepItWithoutTheFirstVolume(t *testing.T) {
	t.Parallel()
	l := newPeerList(t)
	a, b, c := l.node("a"), l.node("b"), l.node("c")
	a.Spawn()
	b.Spawn()
	c.Spawn()
	awaitPeersReady(t, a)
	allVote(t, a)
	if log := a.Must(nil, "stream", "create", "orders", "-o", "json"); !strings.Contains(log, `"replicas":3`) {
		t.Errorf("the first log of a ready node: %s", log)
	}
	a.Must(nil, "pub", "orders", "first", "--timeout", "60s")
	awaitPeersReady(t, a, b, c)
	authority := a.Context().CA

	// Another host runs the command of a stopped member.
	b.Kill()
	mistaken := l.node("b", controlListen(t)...)
	mistaken.Spawn()
	waitsBecause(t, mistaken, "does not reach this node")
	mistaken.Stop()

	// One member is down, and the other hangs.
	a.Kill()
	c.Freeze()
	a = l.node("a")
	a.Spawn()
	waitsBecause(t, a, "waiting for peers")
	c.Resume()
	b.Start()
	awaitPeersReady(t, a)
	if a.Context().CA != authority {
		t.Fatal("the first node has founded a second cluster")
	}
	allVote(t, a)

	// The new copy counts.
	c.Kill()
	a.Must(nil, "pub", "orders", "second", "--timeout", "60s")
	shows(t, a, "sub orders --from earliest --end -o raw", func(out string) bool { return out == "first\nsecond\n" })
	shows(t, a, "audit list", func(out string) bool { return strings.Count(out, "peer-secret") >= 3 })
	secret, err := os.ReadFile(l.secret)
	if err != nil || strings.Contains(a.Log()+b.Log()+c.Log(), strings.TrimSpace(string(secret))) {
		t.Errorf("the secret is logged, or missing: %v", err)
	}
}

func TestSingleNodeFoundsItsPeersClusterWithItsData(t *testing.T) {
	t.Parallel()
	single, other := process.Start(t, process.Config{}), process.Start(t, process.Config{})
	single.Must(nil, "stream", "create", "orders")
	single.Must(nil, "pub", "orders", "early")
	key := single.Context().APIKey
	single.Stop()
	other.Stop()

	l := newPeerList(t)
	own := filepath.Join(t.TempDir(), "secret")
	a, b, c := l.node("a"), l.node("b", "--data", single.Data()), l.node("c", "--secret-file", own)
	a.Spawn()
	b.Spawn()
	c.Spawn()
	waitsBecause(t, c, "secret files differ")
	waitsBecause(t, a, "waiting for peers")
	secret, err := os.ReadFile(l.secret)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(own, secret, 0o600); err != nil {
		t.Fatal(err)
	}
	awaitPeersReady(t, a, b, c)
	shows(t, a, "sub orders --from earliest --end -o raw", func(out string) bool { return out == "early\n" })
	if single.Context().APIKey != key {
		t.Error("the single node's key has changed")
	}

	c.Stop()
	refusedStart(t, l.node("c", "--data", other.Data()), "nodes cannot merge")
}

func TestPeerSettingsThatCannotWorkAreRefused(t *testing.T) {
	t.Parallel()
	l := newPeerList(t)
	short := filepath.Join(t.TempDir(), "short")
	if err := os.WriteFile(short, []byte("hunter2\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	atClientPort := process.Config{Args: []string{"--name=a", "--peers=a=127.0.0.1:7420", "--listen=127.0.0.1:7420", "--secret-file", l.secret}}
	for cause, p := range map[string]*process.Process{
		"must be set together":     l.node("a", "--secret-file", ""),
		"is not among the peers":   l.node("a", "--name", "d"),
		"peers cannot reach":       l.node("a", "--peers", "a.example"),
		"two peers have the name":  l.node("a", "--peers", "a.east.example,a.west.example"),
		"has no name":              l.node("a", "--peers", "127.0.0.1"),
		"must hold 32 to":          l.node("a", "--secret-file", short),
		"cannot be created":        l.node("a", "--secret-file", filepath.Join(t.TempDir(), "missing", "secret")),
		"has the port for clients": process.New(t, atClientPort),
	} {
		p.Spawn()
		exit := p.Wait()
		if files, _ := os.ReadDir(p.Data()); (exit.Code != 2 && exit.Code != refused) || !strings.Contains(exit.Stderr, cause) || len(files) > 0 {
			t.Errorf("want %q, got %v and %v: %s", cause, exit, files, exit.Stderr)
		}
	}
}

func TestPeerStartsOnAVolumeThatIsMountedLate(t *testing.T) {
	t.Parallel()
	l := newPeerList(t)
	a, b, c := l.node("a"), l.node("b"), l.node("c")
	a.Spawn()
	b.Spawn()
	c.Spawn()
	awaitPeersReady(t, a, b, c)
	c.Must(nil, "stream", "create", "orders")
	c.Must(nil, "pub", "orders", "kept", "--timeout", "60s")
	a.Kill()
	b.Kill()
	c.Kill()

	mountPoint := filepath.Join(t.TempDir(), "data")
	early := l.node("c", "--data", mountPoint)
	early.Spawn()
	waitsBecause(t, early, "waiting for peers")
	if err := os.Symlink(c.Data(), mountPoint); err != nil {
		t.Fatal(err)
	}
	a.Spawn()
	b.Spawn()
	awaitPeersReady(t, early, a, b)
	if strings.Contains(early.Log(), "admitted to the cluster") {
		t.Error("the node has replaced its identity")
	}
	shows(t, a, "sub orders --from earliest --end -o raw", func(out string) bool { return out == "kept\n" })
}
