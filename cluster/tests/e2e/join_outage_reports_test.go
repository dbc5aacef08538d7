// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"strings"
	"testing"
	"time"

	"margay.dev/wire/await"
)

func TestSurvivorsStayReadyAndReportWhatIsUnknown(t *testing.T) {
	if testing.Short() {
		t.Skip("waits until two nodes count as down")
	}
	t.Parallel()
	l := newPeerList(t)
	store := "--set=tier.url=file://" + t.TempDir()
	a, b, c := l.node("a", store), l.node("b", store), l.node("c", store)
	a.Spawn()
	b.Spawn()
	c.Spawn()
	awaitPeersReady(t, a, b, c)
	a.Must(nil, "stream", "create", "pairs", "--shards", "12", "--replicas", "2")
	a.Must(nil, "tier", "claim")
	a.Must(nil, "stream", "create", "cold", "--tiered")
	status := func() string { return a.Command(nil, "status").Stdout }
	await.True(t, "all shards", func() bool { return strings.Contains(status(), "13 online") })

	c.Kill()
	await.True(t, "shards without a majority", func() bool { return strings.Contains(status(), "no majority") })
	failed := time.Now()
	await.True(t, "survivors that stay ready", func() bool { // the probe reuses its results for a moment
		if !replicasReady(t, a) || !replicasReady(t, b) {
			failed = time.Now()
		}
		return time.Since(failed) > 5*time.Second
	})

	b.Kill()
	var out string
	await.True(t, "the outage in the status", func() bool {
		out = status()
		return strings.Contains(out, "13 unavailable")
	})
	if !strings.Contains(out, "its size is unknown") || strings.Contains(out, "keep serving") {
		t.Errorf("the status makes light of the outage:\n%s", out)
	}
}
