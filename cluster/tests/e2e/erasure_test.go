// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/storage"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// filesWith returns the files below some directories that contain a text.
func filesWith(text string, dirs ...string) (found []string) {
	for _, dir := range dirs {
		filepath.WalkDir(dir, func(name string, _ fs.DirEntry, _ error) error {
			if data, _ := os.ReadFile(name); bytes.Contains(data, []byte(text)) { // a file may just have been deleted
				found = append(found, name)
			}
			return nil
		})
	}
	return found
}

// erasingService is a cluster with a cache, a queue and a standby.
type erasingService struct {
	*cluster.Cluster
	t       *testing.T
	client  *client.Client
	standby *followingSite
	dir     string // has the files and logs of all of the cluster's processes
}

func (s *erasingService) run(want int, args ...string) string {
	s.t.Helper()
	return operator.Run(s.t, s.Context(), want, args...)
}

// storeAndDelete leaves a customer's data as garbage in the segments, the journals and the standby.
func (s *erasingService) storeAndDelete(customer string) {
	s.t.Helper()
	ok, ctx := succeeds(s.t), within(s.t)
	cache, queue := s.client.Cache("profiles"), s.client.Queue("emails")
	await.True(s.t, "a journal to have the data", func() bool {
		for i := range 16 {
			cache.PutAsync(ctx, fmt.Sprint("deleted/", i), []byte(customer))
		}
		ok(nil, cache.Flush(ctx))
		return slices.ContainsFunc(filesWith(customer, s.dir), func(name string) bool { return filepath.Base(name) == storage.JournalName })
	})
	ok(cache.DeletePrefix(ctx, "deleted/"))
	ok(cache.Put(ctx, "replaced", []byte(customer)))
	ok(cache.Put(ctx, "replaced", []byte("stays")))
	ok(queue.Push(ctx, client.Record{Value: []byte(customer)}))
	s.run(0, "consume", "emails", "--group", "mailer", "--count", "1", "--ack")
	s.standby.awaitCurrent()
	if len(filesWith(customer, s.standby.dir)) == 0 {
		s.t.Fatal("the standby lacks the data")
	}
}

func (s *erasingService) erase(customer string) {
	s.t.Helper()
	s.run(0, "cache", "compact", "profiles", "--timeout", "1m")
	s.run(0, "queue", "compact", "emails", "--timeout", "1m")
	if found := filesWith(customer, s.dir); len(found) > 0 {
		s.t.Fatalf("%s is still in %v", customer, found)
	}
	await.Poll{Explain: func() string { return fmt.Sprint(filesWith(customer, s.standby.dir)) }}.True(s.t, "the standby to follow", func() bool {
		return len(filesWith(customer, s.standby.dir)) == 0
	})
	if out := s.run(0, "get", "profiles", "replaced"); !strings.Contains(out, "stays") {
		s.t.Fatalf("the live key has %q", out)
	}
}

func TestCompactErasesFromBrokersAndStandby(t *testing.T) {
	ok := succeeds(t)
	s := &erasingService{t: t, dir: t.TempDir()}
	s.Cluster = cluster.Start(t, cluster.Config{Dir: s.dir})
	s.Create(control.PresetCache, control.LogSpec{Name: "profiles", Shards: new(6)})
	s.Create(control.PresetQueue, control.LogSpec{Name: "emails", Replicas: new(2)})
	s.client, s.standby = s.Connect(), newFollowingSite(t, s.Cluster)
	s.standby.start()
	s.storeAndDelete("alice@example.org")
	s.erase("alice@example.org")

	t.Log("after a crash and a failover")
	s.storeAndDelete("bob@example.org")
	crashed := s.Leader("profiles", 0)
	s.Kill(crashed)
	s.Await("profiles", local.LedWithout(crashed))
	if out := s.run(3, "cache", "compact", "profiles", "--timeout", "5s"); !strings.Contains(out, "broker "+crashed) {
		t.Errorf("the report does not name %s:\n%s", crashed, out)
	}
	s.Start(crashed)
	s.erase("bob@example.org")

	t.Log("after a move")
	s.storeAndDelete("carol@example.org")
	shard := s.Await("emails", local.Online)[0]
	to := slices.DeleteFunc(s.Brokers(), func(name string) bool { return slices.Contains(shard.Replicas, name) })[0]
	cc := s.Context()
	ok(s.Control().MoveShard(within(t), cc.Tenant, cc.Namespace, "emails", 0, control.MoveRequest{From: shard.Leader, To: to}))
	s.Await("emails", func(now control.ShardDocument) bool { return !slices.Contains(now.Replicas, shard.Leader) })
	s.erase("carol@example.org")

	t.Log("on a stream")
	s.Create(control.PresetStream, control.LogSpec{Name: "orders"})
	s.run(0, "pub", "orders", "address", "--key", "dave")
	for _, args := range [][]string{{"dave"}, {"--prefix", "e", "--yes"}} {
		s.run(0, "pub", "orders", "address", "--key", "erin")
		out := s.run(0, append([]string{"del", "orders"}, args...)...)
		if !strings.Contains(out, "the earlier records remain") || strings.Contains(out, " deleted") {
			t.Errorf("del on a stream prints:\n%s", out)
		}
	}
}

func TestLongestLagSurvivesDeclarationsAndManifests(t *testing.T) {
	t.Parallel()
	ok, source, target := succeeds(t), process.Start(t, process.Config{}), process.Start(t, process.Config{})
	cc := source.Context()
	source.Must(nil, "cache", "create", "default")
	source.Must(nil, "cache", "create", "none", "--max-compaction-lag", "0s")
	source.Must(nil, "cache", "create", "short")
	source.Must(nil, "cache", "update", "short", "--max-compaction-lag", "1h")
	if out := operator.Run(t, cc, 4, "cache", "update", "short", "--compaction-lag", "2h"); !strings.Contains(out, "max_compaction_lag") {
		t.Errorf("the refusal does not name the setting:\n%s", out)
	}
	lags := map[string]time.Duration{"default": 7 * 24 * time.Hour, "none": 0, "short": time.Hour}
	for name := range lags {
		ok(source.Control().Logs(control.PresetCache).Set(within(t), cc.Tenant, cc.Namespace, control.LogSpec{Name: name, MaxKeys: new(int64(99))}))
	}
	manifest := filepath.Join(t.TempDir(), "manifest.yaml")
	ok(nil, os.WriteFile(manifest, []byte(source.Must(nil, "export")), 0o600))
	for _, p := range []*process.Process{source, target} {
		p.Must(nil, "apply", "-f", manifest, "--yes")
		for name, want := range lags {
			d, err := p.Control().Logs(control.PresetCache).Get(within(t), cc.Tenant, cc.Namespace, name)
			if err != nil || time.Duration(d.MaxCompactionLag) != want || d.CompactionLag != 0 {
				t.Errorf("cache %s has the lags %v and %v, want %v; %v", name, d.CompactionLag, d.MaxCompactionLag, want, err)
			}
		}
	}
}
