// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"margay.dev/cluster/local"
	"margay.dev/cmd/internal/demo"
	"margay.dev/examples/data"
)

// newClusterHome returns a home whose local cluster ends with the test.
func newClusterHome(t *testing.T) *home {
	h := newHome(t)
	h.env = append(h.env, "MARGAY_TIMEOUT=1m")
	down := exec.Command(h.command().Path, "cluster", "down") // runs after the test's context ends
	down.Env = h.env
	t.Cleanup(func() { down.Run() })
	return h
}

func TestClusterCommands(t *testing.T) {
	h := newClusterHome(t)
	cluster := func(args ...string) []local.Process {
		return objects[local.Process](t, h.ok(append([]string{"cluster", "-o", "json"}, args...)...))
	}
	up := cluster("up", "--set", "gateway.origins=https://old.example", "--set", "gateway.origins=https://app.example",
		"--set", "gateway.max_clients=9", "--set", "gateway.max_readers=9", "--set", "gateway.trusted_proxies=127.0.0.1")
	if len(up) != 5 || up[4].Name != local.Gateway {
		t.Fatalf("up started %+v", up)
	}
	if !allowsOrigin(t, up[4].HTTP, "https://app.example") || allowsOrigin(t, up[4].HTTP, "https://old.example") {
		t.Error("the gateway does not have the last value of gateway.origins")
	}
	h.ok("stream", "create", "s")
	h.ok("pub", "s", "before")
	leader := objects[struct{ Leader string }](t, h.ok("shard", "list", "s", "-o", "json"))[0].Leader
	if got := cluster("clock", "leader:s/0", "--offset", "0s"); len(got) != 1 || got[0].Name != leader {
		t.Errorf("leader:s/0 stands for %+v, want %s", got, leader)
	}
	cluster("disk", "stalled", "b1", "b2", "b3")
	h.ok("cluster", "lose-packets", "b1")
	cluster("heal") // or the next publish would hang
	for _, step := range [][2]string{
		{"kill", local.Stopped}, {"start", local.Running}, {"freeze", local.Frozen}, {"resume", local.Running}, {"wipe", local.Stopped},
	} {
		if got := cluster(step[0], leader)[0]; got.State != step[1] {
			t.Errorf("after %s: %+v", step[0], got)
		}
	}
	h.ok("pub", "s", "after")
	if got := h.ok("sub", "s", "--from", "earliest", "--end", "-o", "raw"); got != "before\nafter\n" {
		t.Errorf("read %q", got)
	}
	added := cluster("add")[3]
	if added.Name != "b4" || !strings.Contains(h.ok("node", "list"), "b4") || !strings.Contains(h.ok("context", "list", "-o", "json"), added.Address) {
		t.Errorf("the added broker is not registered or not a seed: %+v", added)
	}
	if got := cluster("partition", "b1", "cp1", "--one-way"); !slices.Equal(got[0].DropsTo, []string{"cp1"}) || got[1].DropsTo != nil {
		t.Errorf("after partition: %+v", got)
	}
	for command, code := range map[string]int{
		"up": 4, "up --dir .": 4, "up --brokers 0": 2, "up --control-planes 2": 2, "up --store etcd": 2,
		"up --dir other --set nothing=1": 4, "up --brokers 1 --dir other --set gateway.origins=bad": 4,
		"kill b9": 5, "kill postgres": 5, "partition b1 b1": 4,
		"link b1 b2 --delay 1ms": 4, "silence b1": 4, "slow-lookups 1s b1": 4, // without --links
		"disk broken b1": 2, "disk full cp1": 5, "clock b1": 2, "clock b1 --offset 1h": 4, "lose-packets cp1": 5,
		"kill leader:s": 2, "kill leader:s/9": 5, "kill leader:absent/0": 5, "partition clients b1": 5,
		"freeze " + leader: 4, "status --dir nowhere": 5,
	} {
		if got := h.run("", strings.Fields("cluster "+command)...); got.code != code {
			t.Errorf("cluster %s: exit %d, want %d\n%s", command, got.code, code, got.err)
		}
	}
	healed := cluster("heal")
	h.ok("cluster", "down")
	for _, p := range healed {
		if _, err := os.Stat(p.Data); err == nil || p.DropsTo != nil {
			t.Errorf("data or a partition remains: %+v", p)
		}
		if p.PID != 0 {
			gone(t, p.PID)
		}
	}
	if left, _ := os.ReadDir(filepath.Dir(up[0].Log)); len(left) > 0 {
		t.Errorf("%v remain after down, so the next up is refused", left)
	}
	if left := h.ok("context", "list", "-o", "raw"); left != "" {
		t.Errorf("contexts after down: %s", left)
	}
}

func TestClusterDemo(t *testing.T) {
	h := newHome(t)
	r := objects[demo.Result](t, h.ok("demo", "--cluster", "-o", "json"))[0]
	c := r.Cluster
	counts := []int{r.Acknowledged, r.Tailed, c.Consumed, c.Copies["b1"], c.Copies["b2"], c.Copies["b3"]}
	if slices.Min(counts) != data.Records || c.KeysCurrent == 0 || c.NewLeader == c.Killed || r.RecoverySeconds <= 0 {
		t.Errorf("%+v %+v", r, c)
	}
	untouched(t, h)
}

func TestJoinedClusterLeavesNothingAfterDown(t *testing.T) {
	h := newClusterHome(t)
	up := objects[local.Process](t, h.ok("cluster", "up", "--store", "joined", "-o", "json"))
	h.ok("stream", "create", "s", "--replicas", "3")
	h.ok("pub", "s", "record")
	h.ok("cluster", "down")
	if left, _ := os.ReadDir(filepath.Dir(up[0].Log)); len(left) > 0 {
		t.Errorf("%v remain after down, so the next up is refused", left)
	}
}
