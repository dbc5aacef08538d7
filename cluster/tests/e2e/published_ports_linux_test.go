// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"margay.dev/cluster/process"
	"margay.dev/wire/await"
)

// onlyHosts returns the prefix of a command that resolves the given names to loopback, and no others.
func onlyHosts(t *testing.T, names string) []string {
	dir := t.TempDir()
	for name, text := range map[string]string{"hosts": "127.0.0.1 " + names, "nsswitch.conf": "hosts: files"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	const script = `mount --bind "$0/hosts" /etc/hosts && mount --bind "$0/nsswitch.conf" /etc/nsswitch.conf && exec "$@"`
	wrap := []string{"unshare", "--mount", "sh", "-c", script, dir}
	if out, err := exec.Command(wrap[0], append(wrap[1:], "true")...).CombinedOutput(); err != nil {
		t.Skipf("the test needs a mount namespace: %v: %s", err, out)
	}
	return wrap
}

func TestHostReachesContainersThroughTheirPublishedPorts(t *testing.T) {
	if testing.Short() {
		t.Skip("forms a cluster, and waits for a timeout")
	}
	t.Parallel()
	container, host := onlyHosts(t, "localhost a b c"), onlyHosts(t, "localhost")
	l := newPeerList(t)
	peers := "a=" + l.sites[0].control + ",b=" + l.sites[1].control + ",c=" + l.sites[2].control
	var nodes []*process.Process
	for i, name := range []string{"a", "b", "c"} {
		args := l.sites[i].args("--name", name, "--advertise", name, "--peers", peers, "--secret-file", l.secret)
		nodes = append(nodes, process.New(t, process.Config{Args: args, Wrap: container}))
		nodes[i].Spawn()
	}
	awaitPeersReady(t, nodes...)
	expect := func(command, want string) {
		t.Helper()
		argv := slices.Concat(host, []string{process.Binary(t), "--context", nodes[0].ContextFile()}, strings.Fields(command))
		cmd := exec.CommandContext(await.Within(t), argv[0], argv[1:]...)
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "MARGAY_TIMEOUT=30s"}
		if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
			t.Errorf("%s: want %q: %v: %s", command, want, err, out)
		}
	}
	rest := " --address https://" + l.sites[0].control
	published := rest
	for _, p := range nodes {
		_, port, _ := strings.Cut(p.Address(), ":")
		published += ",margay+tls://127.0.0.1:" + port
	}
	expect("stream create orders --shards 3"+published, "is ready")
	expect("pub orders first"+published, "offset 0")
	expect("sub orders --from earliest --end"+published, "first")
	expect("pub orders second --timeout 5s"+rest+",margay://a:1", "the name a does not resolve")
}
