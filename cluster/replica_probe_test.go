// SPDX-License-Identifier: Apache-2.0

package cluster_test

import (
	"crypto/rand"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

func TestReplicaProbeWaitsForCatchUp(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, cluster.Config{Settings: []string{"cluster.copy_rate=1MiB"}})
	c.Create(control.PresetStream, control.LogSpec{Name: "s"})
	probe := func(path, want string) {
		t.Helper()
		var body []byte
		for ctx := await.Within(t); !strings.Contains(string(body), want); time.Sleep(20 * time.Millisecond) {
			req, _ := http.NewRequestWithContext(ctx, http.MethodGet, c.Process("b3").HTTP+path, nil)
			req.Close = true
			res, err := http.DefaultClient.Do(req)
			if err != nil {
				t.Fatalf("%s: %v; got %s, want %s", path, err, body, want)
			}
			body, _ = io.ReadAll(res.Body)
			res.Body.Close()
		}
	}
	const ready = `"ready":true`
	probe("/readyz/replicas", ready)
	c.Partition("b3", "b1", "b2")
	c.Await("s", func(s control.ShardDocument) bool { return s.Leader != "" && s.Leader != "b3" })
	probe("/readyz/replicas", "catching up")
	probe("/readyz", ready)
	c.Heal()
	probe("/readyz/replicas", ready)

	pub, value := c.Connect().Publisher("s"), make([]byte, 256<<10)
	rand.Read(value)
	for range 8 {
		if _, err := pub.Publish(await.Within(t), client.Record{Value: value}); err != nil {
			t.Fatal(err)
		}
	}
	c.Wipe("b3")
	c.Start("b3")
	probe("/readyz/replicas", ready)
	if s := c.Await("s", func(control.ShardDocument) bool { return true })[0]; len(s.Replicas)-len(s.Lost) != 3 {
		t.Errorf("the wiped broker is ready before its copy is rebuilt: %+v", s)
	}

	c.Kill("cp1")
	probe("/readyz/replicas", "control plane or its database")
}
