// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/node/s3test"
)

// wantOutput runs a command, which must print a text.
func wantOutput(t *testing.T, s restorable, code int, text string, args ...string) {
	t.Helper()
	if out := operator.Run(t, s.Context(), code, args...); !strings.Contains(out, text) {
		t.Fatalf("%q: no %q in:\n%s", args, text, out)
	}
}

// wantRecovered requires all of the written records that [archive] has seen leave the disk.
func wantRecovered(t *testing.T, s restorable, written int) (count int) {
	t.Helper()
	const onDisk = 8 // in at most four segments
	c := s.Connect()
	defer c.Close()
	count = max(len(readAll(t, c, "events")), written-onDisk)
	wantArchived(t, s, count)
	return count
}

func TestRecoverAfterAnOlderBackup(t *testing.T) {
	t.Parallel()
	store, backup := t.TempDir(), t.TempDir()
	cfg := process.Config{Args: []string{"--config", storeConfig(t, store)}}
	old := process.Start(t, cfg)
	operator.Run(t, old.Context(), 0, "tier", "claim")
	createArchive(t, old)
	archive(t, old, old.Data(), 0)
	operator.Run(t, old.Context(), 0, "backup", backup)
	archive(t, old, old.Data(), archivedRecords)
	old.Stop()

	p := process.New(t, cfg)
	operator.Run(t, old.Context(), 0, append([]string{"restore", backup, "--data", p.Data(), "--claim-store"}, cfg.Args...)...)
	p.Start()
	wantArchived(t, p, archivedRecords)
	wantOutput(t, p, 0, "shard 0: recovered offsets 0 to", "tier", "recover", "events")
	written := wantRecovered(t, p, 2*archivedRecords)
	archive(t, p, p.Data(), written)
	wantOutput(t, p, 0, "needs nothing more", "tier", "recover", "--all")
	p.Stop()

	// Release e2901bff writes the same store, without the descriptions.
	described, _ := filepath.Glob(filepath.Join(store, "*", "shard-0.json"))
	succeeds(t)(nil, os.Remove(described[0]))
	id := filepath.Base(filepath.Dir(described[0]))
	p = process.Start(t, cfg)
	operator.Run(t, p.Context(), 0, "tier", "claim", "--force")
	wantOutput(t, p, 0, id, "tier", "list")
	wantOutput(t, p, 4, "--as", "tier", "recover", "--all")
	wantOutput(t, p, 0, "no settings", "tier", "recover", id, "--as", "events")
	wantRecovered(t, p, written+archivedRecords)
}

func TestRecoverAfterTheLossOfAllDisks(t *testing.T) {
	if testing.Short() {
		t.Skip("starts SeaweedFS and four clusters")
	}
	s3 := s3test.Start(t)
	for _, kind := range []string{local.Joined, local.Postgres} {
		t.Run(kind, func(t *testing.T) {
			cfg := cluster.Config{Store: kind, Settings: []string{
				"tier.url=s3://" + s3.Bucket + "/" + kind, "tier.endpoint=" + s3.Endpoint, "tier.region=us-east-1",
				"tier.access_key_id=" + s3.AccessKeyID, "tier.secret_access_key=" + s3.SecretAccessKey,
			}}
			old := cluster.Start(t, cfg)
			operator.Run(t, old.Context(), 0, "tier", "claim")
			createArchive(t, old)
			archive(t, old, old.Process("b1").Data, 0)
			old.Kill(old.Brokers()...)

			c := cluster.Start(t, cfg)
			wantOutput(t, c, 0, "default/default/events", "tier", "list")
			operator.Run(t, c.Context(), 0, "tier", "claim", "--force")
			wantOutput(t, c, 0, "offsets 0 to", "tier", "recover", "--all")
			operator.Run(t, c.Context(), 0, "move", "wait")
			c.Kill(c.Leader("events", 0))
			wantRecovered(t, c, archivedRecords)
		})
	}
}
