// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/cluster/process"
	"margay.dev/node/faults"
	"margay.dev/wire/await"
)

// startNameserver serves the names of [faults.Resolver] on loopback. It returns the prefix of a command
// that has no other nameserver, so that any release resolves names as it does in production.
func startNameserver(t *testing.T, delay func() time.Duration) (wrap []string) {
	ip := fmt.Sprintf("127.53.%d.%d", rand.IntN(256), 1+rand.IntN(254))
	listener, err := net.Listen("tcp", ip+":53")
	if err != nil {
		t.Skipf("the test needs root: %v", err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			caller, err := listener.Accept()
			if err != nil {
				return
			}
			server, _ := faults.Resolver(delay).Dial(t.Context(), "", "")
			for _, ends := range [][2]net.Conn{{caller, server}, {server, caller}} {
				go func() {
					io.Copy(ends[0], ends[1])
					ends[0].Close()
				}()
			}
		}
	}()
	settings := filepath.Join(t.TempDir(), "resolv.conf")
	if err := os.WriteFile(settings, []byte("nameserver "+ip+"\noptions use-vc timeout:20\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	wrap = []string{"unshare", "--mount", "sh", "-c", `mount --bind "$0" /etc/resolv.conf && exec "$@"`, settings}
	if out, err := exec.Command(wrap[0], append(wrap[1:], "true")...).CombinedOutput(); err != nil {
		t.Skipf("the test needs a mount namespace: %v: %s", err, out)
	}
	return wrap
}

func TestPeersByNameReconnectThroughASlowResolver(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for several lookups of 5 s")
	}
	t.Parallel()
	var delay atomic.Int64
	slow := startNameserver(t, func() time.Duration { return time.Duration(delay.Load()) })
	sites, secret := newSites(t), filepath.Join(t.TempDir(), "secret")
	var peers []string
	for i, s := range sites {
		byName := strings.NewReplacer("127.0.0.1", fmt.Sprintf("b%d.test", i))
		sites[i] = site{peer: byName.Replace(s.peer), control: byName.Replace(s.control)}
		peers = append(peers, fmt.Sprintf("b%d=%s", i, sites[i].control))
	}
	var nodes []*process.Process
	for i, s := range sites {
		name := fmt.Sprint("b", i)
		args := s.args("--name", name, "--advertise", name+".test", "--peers", strings.Join(peers, ","), "--secret-file", secret)
		args = append(args, "--set", "cluster.peer_advertise="+s.peer) // otherwise brokers dial the bound address
		nodes = append(nodes, process.New(t, process.Config{Args: args, Wrap: slow}))
		nodes[i].Spawn()
	}
	awaitPeersReady(t, nodes...)
	// Commands have a sound nameserver, so only the nodes can make them fail.
	sound := startNameserver(t, func() time.Duration { return 0 })
	run := func(command string) string {
		t.Helper()
		target := []string{process.Binary(t), "--context", filepath.Join(nodes[0].Data(), "context.yaml"), "--timeout", "90s"}
		argv := slices.Concat(sound, target, strings.Fields(command))
		out, err := exec.CommandContext(await.Within(t), argv[0], argv[1:]...).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", command, err, out)
		}
		return string(out)
	}
	run("stream create orders --replicas 3")
	run("pub orders first")

	delay.Store(int64(5 * time.Second))
	for _, p := range nodes[:2] {
		p.Kill()
		p.Start()
	}
	nodes[2].Kill()
	run("pub orders second")

	// A restarted node's registration causes a second dial, and Go keeps a lookup that two dials share. So
	// even a broker that abandons its lookups may have got this far. A pause causes no registration.
	nodes[1].Freeze()
	time.Sleep(8 * time.Second) // longer than the idle timeout between brokers
	nodes[1].Resume()
	run("pub orders third")
	if got := run("sub orders --from earliest --end -o raw"); !strings.Contains(got, "first\nsecond\nthird\n") {
		t.Errorf("the stream has %q", got)
	}
}
