// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"bytes"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/wire/control"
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
		needReleasedFormat(t, control.FormatTransactions)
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
