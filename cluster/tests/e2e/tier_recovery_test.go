// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"bytes"
	"cmp"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/node"
	"margay.dev/node/s3test"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/wire/await"
)

// wantOutput runs a command, which must print a text.
func wantOutput(t *testing.T, s restorable, code int, text string, args ...string) {
	t.Helper()
	if out := operator.Run(t, s.Context(), code, args...); !strings.Contains(out, text) {
		t.Fatalf("%q: no %q in:\n%s", args, text, out)
	}
}

// wantRecovered requires exactly the records of [archive] whose values are in the store's objects. Their
// number must be above before.
func wantRecovered(t *testing.T, s restorable, settings node.Tier, before int) (count int) {
	t.Helper()
	store, err := settings.Open(vfs.OS())
	succeeds(t)(nil, err)
	if closer, ok := store.(io.Closer); ok {
		defer closer.Close()
	}
	objects, err := store.List(within(t), "")
	succeeds(t)(nil, err)
	var stored []byte
	for _, o := range objects {
		if _, ok := tier.ParseName(o.Name); ok {
			data, err := store.Get(within(t), o.Name, 0, o.Size)
			succeeds(t)(nil, err)
			stored = append(stored, data...)
		}
	}
	for bytes.Contains(stored, []byte(archivedValue(count))) {
		count++
	}
	if count <= before {
		t.Fatalf("the store has %d records, want more than %d", count, before)
	}
	wantArchived(t, s, count)
	return count
}

func TestRecoverAfterAnOlderBackup(t *testing.T) {
	t.Parallel()
	store, backup := t.TempDir(), t.TempDir()
	old, cfg := startTiered(t, store)
	operator.Run(t, old.Context(), 0, "backup", backup)
	archive(t, old, old.Data(), archivedRecords)
	old.Stop()

	p := process.New(t, cfg)
	operator.Run(t, old.Context(), 0, append([]string{"restore", backup, "--data", p.Data(), "--claim-store"}, cfg.Args...)...)
	p.Start()
	wantArchived(t, p, archivedRecords)
	wantOutput(t, p, 0, "shard 0: recovered offsets 0 to", "tier", "recover", "events")
	written := wantRecovered(t, p, node.Tier{URL: "file://" + store}, archivedRecords)
	archive(t, p, p.Data(), written)
	wantOutput(t, p, 0, "needs nothing more", "tier", "recover", "--all")
	p.Stop()

	// A store from before format version 7 has no descriptions.
	described, _ := filepath.Glob(filepath.Join(store, "*", "shard-0.json"))
	succeeds(t)(nil, os.Remove(described[0]))
	id := filepath.Base(filepath.Dir(described[0]))
	p = process.Start(t, cfg)
	operator.Run(t, p.Context(), 0, "tier", "claim", "--force")
	wantOutput(t, p, 0, id, "tier", "list")
	wantOutput(t, p, 4, "--as", "tier", "recover", "--all")
	wantOutput(t, p, 0, "no settings", "tier", "recover", id, "--as", "events")
	wantRecovered(t, p, node.Tier{URL: "file://" + store}, written)
}

// startTiered starts a node that owns a store, with the records of [archive].
func startTiered(t *testing.T, store string) (*process.Process, process.Config) {
	t.Helper()
	cfg := process.Config{Args: []string{"--config", storeConfig(t, store)}}
	p := process.Start(t, cfg)
	operator.Run(t, p.Context(), 0, "tier", "claim")
	createArchive(t, p)
	archive(t, p, p.Data(), 0)
	return p, cfg
}

// awaitDescribed waits until the description of a store's only shard contains a text.
func awaitDescribed(t *testing.T, store, text string) {
	t.Helper()
	await.True(t, "a description with "+text, func() bool {
		files, _ := filepath.Glob(filepath.Join(store, "*", "shard-0.json"))
		data, _ := os.ReadFile(cmp.Or(files...))
		return strings.Contains(string(data), text)
	})
}

func TestRecoveryStopsAtTheLowerLimitsOfABackup(t *testing.T) {
	t.Parallel()
	store, backup := t.TempDir(), t.TempDir()
	old, cfg := startTiered(t, store)
	operator.Run(t, old.Context(), 0, "stream", "update", "events", "--max-bytes", "2MB", "--yes")
	operator.Run(t, old.Context(), 0, "backup", backup)
	operator.Run(t, old.Context(), 0, "stream", "update", "events", "--max-bytes", "9MB")
	archive(t, old, old.Data(), archivedRecords)
	awaitDescribed(t, store, `"MaxBytes":9000000`)
	old.Stop()

	p := process.New(t, cfg)
	operator.Run(t, old.Context(), 0, append([]string{"restore", backup, "--data", p.Data(), "--claim-store"}, cfg.Args...)...)
	p.Start()
	awaitDescribed(t, store, `"MaxBytes":2000000`)
	wantOutput(t, p, 4, "events --max-bytes 9000000", "tier", "recover", "--all")
	wantArchived(t, p, archivedRecords)
	operator.Run(t, p.Context(), 0, "stream", "update", "events", "--max-bytes", "9000000", "--yes")
	wantOutput(t, p, 0, "recovered offsets 0 to", "tier", "recover", "--all")
	wantRecovered(t, p, node.Tier{URL: "file://" + store}, archivedRecords)
}

func TestRecoveryStopsAtTheLimitsOfAnOldDescription(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	old, cfg := startTiered(t, store)
	awaitDescribed(t, store, `"MaxBytes":0`)
	files, _ := filepath.Glob(filepath.Join(store, "*", "shard-0.json"))
	stale, err := os.ReadFile(files[0])
	succeeds(t)(nil, err)
	old.Stop()
	old.Start()
	archive(t, old, old.Data(), archivedRecords)
	old.Stop()
	// As if a leader that stores no descriptions had lifted this limit.
	limited := strings.Replace(string(stale), `"MaxBytes":0`, `"MaxBytes":16384`, 1)
	succeeds(t)(nil, os.WriteFile(files[0], []byte(limited), 0o600))

	p := process.Start(t, cfg)
	operator.Run(t, p.Context(), 0, "tier", "claim", "--force")
	wantOutput(t, p, 4, "retention would delete", "tier", "recover", "--all")
}

func TestRecoveryReportsObjectsThatStayLost(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	p, _ := startTiered(t, store)
	objects, _ := filepath.Glob(filepath.Join(store, "*", "0", "0*"))
	succeeds(t)(nil, os.Remove(objects[1]))
	wantOutput(t, p, 4, "1 lost object", "tier", "recover", "events")
	wantOutput(t, p, 0, "accepted the loss of offsets", "tier", "recover", "events", "--accept-loss")
	wantOutput(t, p, 0, "accepted_loss", "sub", "events", "--end")
}

func TestRecoverUnderTheNameOfAKafkaTopic(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	old, cfg := startTiered(t, store)
	awaitDescribed(t, store, "events")
	old.Stop()

	p := process.Start(t, cfg)
	operator.Run(t, p.Context(), 0, "tier", "claim", "--force")
	wantOutput(t, p, 0, "default/Pay.EU shard 0", "tier", "recover", "events", "--as", "Pay.EU")
	wantOutput(t, p, 0, "Pay.EU", "stream", "list")
	awaitDescribed(t, store, "Pay.EU")
	wantOutput(t, p, 0, "Pay.EU", "tier", "list")
	wantOutput(t, p, 0, "needs nothing more", "tier", "recover", "Pay.EU")
}

func TestRecoverAfterTheLossOfAllDisks(t *testing.T) {
	if testing.Short() {
		t.Skip("starts SeaweedFS and four clusters")
	}
	s3 := s3test.Start(t)
	for _, kind := range []string{local.Joined, local.Postgres} {
		t.Run(kind, func(t *testing.T) {
			bucket := node.Tier{
				URL: "s3://" + s3.Bucket + "/" + kind, Endpoint: s3.Endpoint,
				AccessKeyID: s3.AccessKeyID, SecretAccessKey: s3.SecretAccessKey,
			}
			cfg := cluster.Config{Store: kind, Settings: []string{
				"tier.url=" + bucket.URL, "tier.endpoint=" + s3.Endpoint, "tier.region=us-east-1",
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
			wantRecovered(t, c, bucket, 0)
		})
	}
}
