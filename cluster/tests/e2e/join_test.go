// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/process"
	"margay.dev/internal/ports"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// newMember prepares a node whose further ports are free ones.
func newMember(t *testing.T, name string, args ...string) *process.Process {
	return process.New(t, process.Config{Args: append([]string{
		"--name", name, "--set", "cluster.peer_listen=127.0.0.1:0", "--set", "cluster.control_listen=127.0.0.1:0",
	}, args...)})
}

func invitation(p *process.Process, args ...string) string {
	return strings.TrimSpace(p.Must(nil, append([]string{"node", "invite", "-o", "raw"}, args...)...))
}

// shows waits until a command's output satisfies cond.
func shows(t *testing.T, p *process.Process, command string, cond func(string) bool) {
	t.Helper()
	await.True(t, "the output of "+command, func() bool {
		r := p.Command(nil, strings.Fields(command)...)
		return r.Code == 0 && cond(r.Stdout)
	})
}

func awaitVoters(t *testing.T, p *process.Process, want ...string) {
	t.Helper()
	shows(t, p, "node list -o raw", func(out string) bool {
		var voters []string
		for line := range strings.Lines(out) {
			if fields := strings.Fields(line); strings.HasPrefix(fields[1], "up,voter") {
				voters = append(voters, fields[0])
			}
		}
		return slices.Equal(voters, want)
	})
}

func TestJoinIsRefusedWithItsCauseAndTokensStaySecret(t *testing.T) {
	t.Parallel()
	a, foreign := newMember(t, "a", "--log-level", "debug"), newMember(t, "foreign")
	a.Start()
	foreign.Start()
	a.Must(nil, "cache", "create", "volatile", "--storage", "memory")
	if r := a.Command(nil, "node", "invite"); r.Code == 0 || !strings.Contains(r.Stderr, "--discard-memory") {
		t.Fatalf("an invitation that would empty a memory log: %+v", r)
	}
	if _, err := os.Stat(filepath.Join(a.Data(), "member")); err == nil {
		t.Fatal("the node became a cluster without an invitation")
	}
	once := invitation(a, "--discard-memory")
	expired, spare, revoked := invitation(a, "--ttl", "1ms"), invitation(a), invitation(a)
	ids := strings.Split(strings.TrimSpace(a.Must(nil, "node", "invite", "list", "-o", "raw")), "\n")
	a.Must(nil, "node", "invite", "revoke", strings.Fields(ids[3])[0])
	b := newMember(t, "b", "--join", once)
	b.Start()

	foreign.Stop()
	output := ""
	for cause, p := range map[string]*process.Process{
		"is used up":              newMember(t, "c", "--join", once),
		"expired at":              newMember(t, "c", "--join", expired),
		"was revoked":             newMember(t, "c", "--join", revoked),
		"another node is named b": newMember(t, "b", "--join", spare),
		"incomplete or mistyped":  newMember(t, "c", "--join", spare[:len(spare)-3]),
		"holds the data of node":  newMember(t, "c", "--join", spare, "--data", foreign.Data()),
	} {
		p.Spawn()
		exit := p.Wait()
		if output += exit.Stderr; (exit.Code != 4 && exit.Code != 2) || !strings.Contains(exit.Stderr, cause) {
			t.Errorf("want %q, got %v: %s", cause, exit, exit.Stderr)
		}
		if files, _ := os.ReadDir(p.Data()); len(files) > 0 {
			t.Errorf("the refusal %q left %v", cause, files)
		}
	}
	b.Stop()
	b.Start() // with the invitation that is used up

	login, err := b.Control().Token(within(t))
	if err != nil {
		t.Fatal(err)
	}
	req, _ := http.NewRequestWithContext(within(t), http.MethodGet, b.HTTP()+"/debug/pprof/cmdline", nil)
	req.Header.Set("Authorization", "Bearer "+login.Token)
	req.Close = true
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	arguments, _ := io.ReadAll(res.Body)
	if output += string(arguments); !strings.Contains(string(arguments), "--join") {
		t.Errorf("the command line is %q", arguments)
	}

	shows(t, a, "audit list", func(out string) bool { return strings.Count(out, "join-node") == 5 })
	output += a.Log() + b.Log() + a.Must(nil, "audit", "list", "-o", "json") + a.Must(nil, "event", "list") + a.Must(nil, "node", "invite", "list", "-o", "json")
	if strings.Contains(output, "PRIVATE KEY") || slices.ContainsFunc([]string{once, expired, spare, revoked}, func(token string) bool {
		return strings.Contains(output, token[len(control.InvitationPrefix)+48:][:32]) // within the secret
	}) {
		t.Errorf("a secret is in:\n%s", output)
	}
	if exit := a.Stop(); exit.Code != 0 {
		t.Errorf("the first node, in the process that became a cluster: %v", exit)
	}
}

func TestJoinWithAWrongAddressIsRepeatedWithTheRightOne(t *testing.T) {
	t.Parallel()
	a := newMember(t, "a")
	a.Start()
	free, err := ports.Free(2)
	if err != nil {
		t.Fatal(err)
	}
	listen := "cluster.control_listen=" + ports.Address(free[0])
	b := newMember(t, "b", "--join", invitation(a), "--set", listen, "--set", "cluster.control_advertise="+ports.Address(free[1]))
	b.Spawn()
	await.True(t, "the cause", func() bool { return strings.Contains(b.Log(), "has not reached this node") })
	if nodes := a.Must(nil, "node", "list", "-o", "raw"); strings.Count(nodes, "\n") != 1 {
		t.Errorf("an unreachable node has registered:\n%s", nodes)
	}
	b.Kill()
	corrected := newMember(t, "b", "--data", b.Data(), "--set", listen)
	corrected.Start()
	shows(t, a, "node list", func(out string) bool { return strings.Count(out, " up") == 2 })
}

func TestRemovalRevokesTheNodesContext(t *testing.T) {
	t.Parallel()
	a := newMember(t, "a")
	a.Start()
	b := newMember(t, "b", "--join", invitation(a))
	b.Start()
	shows(t, b, "node list", func(out string) bool { return strings.Count(out, " up") == 2 })
	a.Must(nil, "node", "drain", "b", "--wait")
	if r := a.Command(nil, "node", "remove", "b"); r.Code != 0 || !strings.Contains(r.Stderr, "revoked its API key local-") {
		t.Errorf("the removal: %+v", r)
	}
	if exit := b.Wait(); exit.Code != 4 {
		t.Errorf("the removed node: %v", exit)
	}
	shows(t, a, "event list", func(out string) bool { return strings.Contains(out, "removed from the cluster; its API key local-") })
	if r := a.Command(nil, "node", "invite", "--context", b.ContextFile()); r.Code == 0 || !strings.Contains(r.Stderr, "not valid") {
		t.Errorf("an invitation with the removed node's context: %+v", r)
	}
}

// refusedStart starts a node that must be refused with a cause.
func refusedStart(t *testing.T, p *process.Process, cause string) {
	t.Helper()
	p.Spawn()
	select {
	case <-p.Ready():
		t.Fatalf("the node started, but %q was expected", cause)
	case <-p.Exited():
	}
	if exit := p.Wait(); exit.Code != refused || !strings.Contains(exit.Stderr, cause) {
		t.Fatalf("want %q, got %v: %s", cause, exit, exit.Stderr)
	}
}

// controlListen returns the arguments that give a node's instance a free port, in every run.
func controlListen(t *testing.T) []string {
	free, err := ports.Free(1)
	if err != nil {
		t.Fatal(err)
	}
	return []string{"--set", "cluster.control_listen=" + ports.Address(free[0])}
}

func TestNodeWithoutItsVolumeDoesNotReplaceALastCopy(t *testing.T) {
	t.Parallel()
	a, address := newMember(t, "a"), controlListen(t)
	a.Start()
	joining := func(token string) *process.Process { return newMember(t, "b", append(address, "--join", token)...) }
	used, another := invitation(a), invitation(a)
	b := joining(used)
	b.Start()
	a.Must(nil, "stream", "create", "orders", "--shards", "2") // one on each node
	for _, key := range []string{"a", "b", "c", "d"} {
		a.Must(nil, "pub", "orders", key, "--key", key)
	}
	records := a.Must(nil, "sub", "orders", "--from", "earliest", "--end", "-o", "raw")
	b.Stop()

	refusedStart(t, joining(used), "mount its data directory")
	refusedStart(t, joining(another), "last copy of default/default/orders shard")
	b.Start()
	shows(t, a, "sub orders --from earliest --end -o raw", func(out string) bool { return len(out) == len(records) })
}

func TestNodeThatCannotServeLeavesItsInvitationOpen(t *testing.T) {
	t.Parallel()
	a := newMember(t, "a")
	a.Start()
	token, taken := invitation(a), strings.TrimPrefix(a.HTTP(), "http://")
	dangling := filepath.Join(t.TempDir(), "volume")
	if err := os.Symlink("missing/data", dangling); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"--data", dangling}, {"--http", taken}, {"--listen", a.Address()}, {"--set", "kafka.listen=" + taken}} {
		b := newMember(t, "b", append(args, "--join", token)...)
		b.Spawn()
		exit := b.Wait()
		if files, _ := os.ReadDir(b.Data()); exit.Code != refused || len(files) > 0 {
			t.Errorf("%v: %v, leaving %v: %s", args, exit, files, exit.Stderr)
		}
	}
	if _, err := os.Lstat(dangling); err != nil {
		t.Error(err)
	}
	if events := a.Must(nil, "event", "list"); strings.Contains(events, "admitted") {
		t.Errorf("a node was admitted:\n%s", events)
	}
}

func TestNoCreateRefusesOnlyANewCluster(t *testing.T) {
	t.Parallel()
	refusedStart(t, newMember(t, "a", "--no-create"), "mount the node's volume")
	first := newMember(t, "a")
	first.Start()
	first.Stop()
	a := newMember(t, "a", "--no-create", "--data", first.Data())
	a.Start()
	token := invitation(a, "--context", first.ContextFile())
	newMember(t, "b", "--no-create", "--join", token).Start()
}

func TestStoredContextThatOnlyPublishesLearnsTheMembers(t *testing.T) {
	t.Parallel()
	a, home := newMember(t, "a"), t.TempDir()
	a.Start()
	a.Must(nil, "stream", "create", "orders")
	early, file := a.Context(), filepath.Join(home, "margay", "contexts", "prod.yaml")
	early.Name = "prod"
	if err := control.SaveContext(file, &early); err != nil {
		t.Fatal(err)
	}
	b := newMember(t, "b", "--join", invitation(a))
	b.Start()
	shows(t, a, "node list", func(out string) bool { return strings.Count(out, " up") == 2 })
	cmd := exec.CommandContext(within(t), process.Binary(t), "pub", "orders", "first", "--context", "prod", "--timeout", "30s")
	cmd.Env = []string{"XDG_CONFIG_HOME=" + home}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	// The single node's own URL stays, before those of the two members.
	if saved, _ := os.ReadFile(file); !strings.Contains(string(saved), b.Address()) || strings.Count(string(saved), "https://") != 3 {
		t.Error("the context does not list both members")
	}
}

func TestCopiedContextSendsNoKeyToAPlainPort(t *testing.T) {
	t.Parallel()
	a := newMember(t, "a")
	a.Start()
	invitation(a)
	await.True(t, "the member's context", func() bool { return !strings.HasSuffix(a.Context().HTTP, strings.TrimPrefix(a.HTTP(), "http")) })
	if urls := a.Context().HTTP; strings.Contains(urls, "http://") {
		t.Errorf("the node's context lists %s", urls)
	}
	// The node writes its context before it serves, and only then reports its plain port.
	shows(t, a, "console -o raw", func(link string) bool { return strings.HasPrefix(link, a.HTTP()) })

	// A stored context may list a plain port first.
	other := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("another program got %s", r.URL) }))
	defer other.Close()
	copied, file := a.Context(), filepath.Join(t.TempDir(), "copied.yaml")
	copied.HTTP = other.URL + "," + copied.HTTP
	if err := control.SaveContext(file, &copied); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"stream create orders", "pub orders first", "console", "key create app --context-out -"} {
		if out := a.Must(nil, append(strings.Fields(command), "--context", file)...); strings.Contains(out, other.URL) {
			t.Errorf("%s printed %s", command, out)
		}
	}
	conn, err := client.Connect(within(t), "", client.WithContext(copied))
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
	manager, err := admin.FromContext(copied)
	if err != nil {
		t.Fatal(err)
	}
	defer manager.Close()
	if _, err := manager.Nodes(within(t)); err != nil {
		t.Error(err)
	}
}

func TestJoinedNodesMoveTheirVotesAndRecover(t *testing.T) {
	if testing.Short() {
		t.Skip("starts four nodes several times")
	}
	t.Parallel()
	a := newMember(t, "a")
	a.Start()
	a.Must(nil, "stream", "create", "orders")
	a.Must(nil, "stream", "create", "scratch", "--replicas", "1")
	a.Must(nil, "pub", "orders", "first")
	token := invitation(a, "--count", "3")
	if r := a.Command(nil, "node", "drain", "a"); r.Code == 0 {
		t.Fatal("the only node was drained")
	}
	b, c, d := newMember(t, "b", "--join", token), newMember(t, "c", "--join", token), newMember(t, "d", "--join", token)
	b.Start()
	awaitVoters(t, b, "a")
	await.True(t, "a warning", func() bool {
		return strings.Contains(b.Command(nil, "status").Stdout, "one copy until a third node joins: 1")
	})
	c.Start()
	awaitVoters(t, c, "a", "b", "c")
	shows(t, a, "shard list orders", func(out string) bool { return strings.Contains(out, "a,b,c") && strings.Contains(out, "online") })
	if out := a.Must(nil, "shard", "list", "scratch"); strings.Contains(out, ",") {
		t.Errorf("a log that asked for one copy has more:\n%s", out)
	}
	a.Must(nil, "stream", "create", "orders") // as an application does at each start
	d.Start()

	if r := b.Command(nil, "node", "remove", "d"); r.Code == 0 || !strings.Contains(r.Stderr, "drain") {
		t.Fatalf("removing a running node without a drain: %+v", r)
	}
	b.Must(nil, "node", "drain", "a", "--wait")
	b.Must(nil, "node", "remove", "a")
	if exit := a.Wait(); exit.Code != 4 {
		t.Fatalf("the removed node: %v", exit)
	}
	awaitVoters(t, b, "b", "c", "d")

	backup, restored := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "data")
	b.Must(nil, "backup", backup)
	b.Must(nil, "restore", backup, "--data", restored)
	single := process.Start(t, process.Config{Data: restored})
	if got := single.Must(nil, "sub", "orders", "--from", "earliest", "--end", "-o", "raw"); got != "first\n" || single.Context().CA != b.Context().CA {
		t.Errorf("the restored node has %q, or another CA", got)
	}

	if r := b.Command(nil, "node", "recover", "--data", b.Data(), "--force"); r.Code != 4 {
		t.Fatalf("recovering a running node: %+v", r)
	}
	c.Kill()
	d.Kill()
	await.True(t, "the advice to recover", func() bool {
		r := b.Command(nil, "stream", "create", "refused", "--timeout", "10s")
		return r.Code == 3 && strings.Contains(r.Stderr, "margay node recover")
	})
	b.Stop()
	b.Must(nil, "node", "recover", "--data", b.Data(), "--force")
	b.Start()
	awaitVoters(t, b, "b")
	b.Must(nil, "key", "create", "later", "--grant", "subscribe:default/orders")
	c.Start()
	d.Start()
	awaitVoters(t, c, "b", "c", "d")
	b.Kill()
	shows(t, d, "key list", func(out string) bool { return strings.Contains(out, "later") })
	shows(t, d, "sub orders --from earliest --end -o raw", func(out string) bool { return out == "first\n" })
}
