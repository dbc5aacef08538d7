// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/storage/segment"
	"margay.dev/wire/await"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const sealedRecords = 12

// withSealedSegments creates the stream "s", whose oldest segment no broker has a reason to read.
func withSealedSegments(t *testing.T, c *cluster.Cluster) control.LogDocument {
	log := c.Create(control.PresetStream, control.LogSpec{Name: "s", SegmentBytes: new(int64(4 << 10))})
	p := c.Connect().Publisher("s")
	for range sealedRecords {
		publish(t, p, "", strings.Repeat("x", 1000))
	}
	c.Converge(log)
	return log
}

// inRole returns the leader of "s", or one of its followers.
func inRole(c *cluster.Cluster, leader bool) string {
	s := c.Await("s", local.Online)[0]
	return s.Replicas[slices.IndexFunc(s.Replicas, func(b string) bool { return b == s.Leader == leader })]
}

func TestScrubRepairsFollowerAndLeader(t *testing.T) {
	c := cluster.Start(t, cluster.Config{Settings: []string{"storage.scrub_interval=200ms"}})
	log := withSealedSegments(t, c)
	for _, leader := range []bool{false, true} {
		victim := inRole(c, leader)
		succeeds(t)(nil, flipBit(filepath.Join(c.ShardDir(victim, log, 0), segment.Name(0))))
		// The files are read directly, because a read through the broker would report the damage too.
		await.True(t, "the repair of "+victim, func() bool {
			var end uint64
			err := c.ReadCopy(victim, log, 0, func(b batch.Batch) error {
				end = b.NextOffset()
				return nil
			})
			return err == nil && end == sealedRecords
		})
		operator.Run(t, c.Context(), 0, "shard", "verify", "s", "--wait=1m")
	}
	if n := len(readAll(t, c.Connect(), "s")); n != sealedRecords {
		t.Errorf("read %d records, want %d", n, sealedRecords)
	}
}

func TestScrubReportsDamageOnSingleNode(t *testing.T) {
	p := process.Start(t, process.Config{Args: []string{"--set", "storage.scrub_interval=100ms"}})
	stream := create(t, p, control.StreamSpec{Name: "s"})
	publish(t, p.Connect().Publisher("s"), "", "x")
	counted := func(name string) bool {
		m, _ := p.Metrics()
		return m["margay_scrub_"+name+"_total"] > 0
	}
	await.True(t, "a clean pass", func() bool { return counted("bytes") && counted("passes") && !counted("damaged") })
	succeeds(t)(nil, flipBit(segments(t, p, stream)["0"][0]))
	await.True(t, "the damage to be found", func() bool { return counted("damaged") })
	if out := p.Command(nil, "status", "--timeout=1m").Stdout; !strings.Contains(out, "damaged") {
		t.Errorf("the status does not show the damage:\n%s", out)
	}
}

func TestVerifyFindsDifferentAndAbsentReplicas(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	ok, c := succeeds(t), cluster.Start(t, cluster.Config{})
	log := withSealedSegments(t, c)
	follower := inRole(c, false)
	name := filepath.Join(c.ShardDir(follower, log, 0), segment.Name(0))
	intact, err := os.ReadFile(name)
	ok(intact, err)
	verify := func(code int, text string, flags ...string) {
		t.Helper()
		out := operator.Run(t, c.Context(), code, append([]string{"shard", "verify", "s"}, flags...)...)
		if !strings.Contains(out, text) {
			t.Errorf("no %q in:\n%s", text, out)
		}
	}
	// restamp changes the first batch and keeps its checksums valid.
	restamp := func(flushed uint64, earlier int64) {
		data := bytes.Clone(intact)
		b := batch.Batch(data[segment.HeaderSize:])
		b.Assign(batch.Assigned{Generation: b.Generation(), AppendTime: b.AppendTime() - earlier, Flushed: flushed})
		ok(nil, os.WriteFile(name, data, 0o600))
	}
	restamp(0, 1)
	verify(4, "batch 0 differs", "--wait=1m")
	restamp(1, 0)
	verify(0, "ok", "--wait=1m")
	c.Kill(follower)
	verify(4, "1 of 1 shard failed", "--wait=0s", "--timeout=5s")
}
