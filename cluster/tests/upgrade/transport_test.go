// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"bytes"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
)

// Joined nodes change cluster.peer_transport one at a time, and back, while clients run. With -released,
// they are upgraded by the same restarts.
func TestPeerTransportChangesOneBrokerAtATime(t *testing.T) {
	names, current := []string{"b1", "b2", "b3"}, process.Binary(t)
	r := &rolling{installation: install(t, names...)}
	if *released == "" {
		t.Parallel()
		for _, name := range names {
			r.use(name, current)
		}
	} else {
		needReleased(t)
	}
	r.Cluster = cluster.Start(t, cluster.Config{
		Binary: r.launcher, Store: local.Joined, Settings: []string{"shutdown.grace=30s", "cluster.peer_transport=quic"},
	})
	r.logs, r.workloads = startLoad(t, r.Cluster)
	for _, name := range names {
		r.replace(name, current, "--set", "cluster.peer_transport=tls")
	}
	if !bytes.Contains(readFile(t, r.Process("b1").Log), []byte("a link to another broker uses QUIC")) {
		t.Error("the first broker has not reported its links to the others")
	}
	r.replace("b2", current)
	r.check()
}

// A released cluster is upgraded with default settings, and goes back, while clients run. Meanwhile old and
// new brokers lead in turn, and a leader is killed.
func TestReleasedBinaryReplicatesWithEitherTransport(t *testing.T) {
	needReleased(t)
	for name, filtered := range map[string]bool{"open TCP port": false, "filtered TCP port": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			names, current := []string{"b1", "b2", "b3"}, process.Binary(t)
			r := &rolling{installation: install(t, names...)}
			r.Cluster = cluster.Start(t, cluster.Config{Binary: r.launcher, Store: local.Joined, Settings: []string{"shutdown.grace=30s"}})
			if filtered {
				must(t, r.FilterTCP())
			}
			r.logs, r.workloads = startLoad(t, r.Cluster)
			for _, name := range names[:2] {
				r.replace(name, current)
			}
			log := readFile(t, r.Process("b1").Log)
			fallbacks, recoveries := bytes.Count(log, []byte("uses QUIC")), bytes.Count(log, []byte("now uses TLS"))
			if recoveries != 0 || (fallbacks > 0) != filtered {
				t.Errorf("b1 has reported %d links over QUIC, and %d changes to TLS", fallbacks, recoveries)
			}
			for _, leader := range []string{"b3", "b1"} {
				lead(t, r.Cluster, leader, r.logs)
				r.progress()
			}
			r.killAndRestart("b1")
			r.progress()
			r.replace("b2", *released)
			r.check()
		})
	}
}
