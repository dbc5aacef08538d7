// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/wire/control"
)

func TestCommandsWorkAroundAnUnavailableShard(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	h.env = append(h.env, "MARGAY_TIMEOUT=1m")
	down := exec.Command(h.command().Path, "cluster", "down") // runs after the test's context ends
	down.Env = h.env
	t.Cleanup(func() { down.Run() })
	run := func(line string) string { return h.ok(strings.Fields(line)...) }
	run("cluster up")
	logs := map[string]string{"s": "stream", "t": "stream", "k": "cache", "q": "queue"}
	for name, kind := range logs {
		run(kind + " create " + name + " --shards 3 --replicas 1 --partitioner xxh64") // so that a key has the same shard in each
	}
	// Put shard 0 on b1, and so on. A move is refused while a broker's heartbeat is late.
	for end := time.Now().Add(2 * patience); ; time.Sleep(100 * time.Millisecond) {
		var moves []*process
		for name := range logs {
			for _, s := range objects[control.ShardDocument](t, run("shard list "+name+" -o json")) {
				if to := fmt.Sprint("b", s.Shard+1); !slices.Equal(s.Replicas, []string{to}) {
					moves = append(moves, h.start("shard", "move", name, fmt.Sprint(s.Shard), "--to", to, "--wait"))
				}
			}
		}
		if len(moves) == 0 {
			break
		}
		for _, p := range moves {
			p.exit(patience)
		}
		if time.Now().After(end) {
			t.Fatalf("%d shards are on the wrong broker", len(moves))
		}
	}
	for _, key := range []string{"k1", "k4", "k2", "k3"} {
		run("pub s v --key " + key)
		run("put k " + key + " v")
		run("push q v --key " + key)
	}
	run("sub s --durable d --from earliest --end")
	for _, group := range []string{"g", "paused", "updated"} {
		run("group create q " + group)
	}
	run("cluster kill b2")

	const warning, leftOut, partly = "shard 1 is unavailable", "left out shard 1", "done in 2 of 3 shards, but not in shard 1"
	cases := []struct {
		line     string
		code     int
		out, err string
	}{
		{"stream info s", 0, "shard 2", warning},
		{"stream cursors s -o json", 3, `"shard":2`, leftOut},
		{"sub s --from earliest --end", 3, "k4", leftOut},
		{"sub s", 3, "", warning},
		{"trim t --before 0 --shard 2 --yes", 0, "shard 2", ""},
		{"trim t --before latest --yes", 3, "shard 2", leftOut},
		{"trim t --before=-1h --yes", 3, "shard 2", partly},
		{"cache keys k", 3, "k4", leftOut},
		{"cache keys k --count", 3, "\n", leftOut},
		{"watch k", 3, "", warning},
		{"group list q", 3, "paused", leftOut},
		{"group info q g", 3, "shard 2", leftOut},
		{"group create q created", 3, "", partly},
		{"group update q updated --max-attempts 3", 3, "", partly},
		{"group pause q paused", 3, "", partly},
		{"queue peek q", 3, "2/0", leftOut},
		{"deadletter list q g", 3, "", leftOut},
		{"consume q --group g --count 1", 0, "/0", warning},
		{"consume q --group fresh --count 2 --ack", 0, "/0", warning},
	}
	var running []*process
	for _, c := range cases {
		running = append(running, h.start(strings.Fields(c.line+" --timeout 16s")...))
	}
	for i, c := range cases {
		p := running[i]
		if code := p.exit(patience); code != c.code || !strings.Contains(p.out.String(), c.out) || !strings.Contains(p.err.String(), c.err) {
			t.Errorf("%s: exit %d, want %d with %q and %q", c.line, code, c.code, c.out, c.err)
		}
	}
}
