// SPDX-License-Identifier: Apache-2.0

package migrate

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/boltdb"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// database is a backend that several stores can share.
type database struct {
	mu      sync.Mutex
	head    store.Head
	rows    map[[2]string][]byte
	commits int
	// intercept, if set, runs before each commit. It reports whether the commit is stored, and its result.
	intercept func() (stored bool, err error)
}

func (d *database) Load(context.Context, store.Head) (rows []store.Row, full bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, value := range d.rows {
		rows = append(rows, store.Row{Kind: id[0], Key: id[1], Value: value})
	}
	return rows, true, nil
}

func (d *database) Commit(_ context.Context, base, next store.Head, rows []store.Row) (err error) {
	if d.intercept != nil {
		var stored bool
		if stored, err = d.intercept(); !stored {
			return err
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if base != d.head {
		return store.ErrStale
	}
	d.head = next
	d.commits++
	for _, r := range rows {
		d.rows[[2]string{r.Kind, r.Key}] = r.Value
	}
	return err
}

func (*database) Close() error { return nil }

func (d *database) open(t *testing.T) *store.Store {
	return must(store.Open(t.Context(), d, store.Options{Shared: true}))
}

// fill writes a cluster at a version, with three brokers and a shard whose leader is appointed.
func fill(t *testing.T, s *store.Store, version, next control.Format) {
	must(0, s.Transact(t.Context(), func(tx *store.Tx) error {
		tx.PutMeta(store.Meta{Cluster: "lab"})
		tx.RaiseFormat(version, next)
		members := []string{"b1", "b2", "b3"}
		for _, id := range members {
			tx.PutNode(store.Node{ID: id, Incarnation: brokerapi.Incarnation{Disk: "disk-" + id, Starts: 1, StartID: "run-" + id}})
		}
		l := control.Log{ID: batch.LogID{1}, Name: "orders", Shards: 1, Replicas: 3}
		l.SetDefaults()
		tx.PutLog(store.Log{Log: l})
		tx.Assign(brokerapi.Assignment{Log: l.ID, Leader: "b1", Generation: 4, Replication: &brokerapi.Replication{Members: members}})
		return nil
	}))
}

// storedAt returns the result of [fill], and has counted no commit yet.
func storedAt(t *testing.T, version, next control.Format) *database {
	d := &database{rows: map[[2]string][]byte{}}
	fill(t, d.open(t), version, next)
	d.commits = 0
	return d
}

func isMigrated(t *testing.T, s *store.Store) bool {
	snap := must(s.Snapshot(t.Context()))
	return snap.Format == control.FormatMinimum && snap.NextFormat == 0 && snap.Assignments[0].Elects()
}

func TestMigrationSurvivesAPowerCutAtEachWrite(t *testing.T) {
	errPowerCut := errors.New("power cut")
	for _, from := range [][2]control.Format{{1, 0}, {3, 6}, {6, 0}, {6, 9}, {8, 0}, {9, 0}} {
		for _, reachesDisk := range []bool{false, true} {
			t.Run(fmt.Sprint(from, reachesDisk), func(t *testing.T) {
				d := storedAt(t, from[0], from[1])
				before := maps.Clone(d.rows)
				d.intercept = func() (bool, error) { return reachesDisk, errPowerCut }
				if err := Run(t.Context(), d.open(t), "lab"); !errors.Is(err, errPowerCut) {
					t.Fatalf("got %v, want the power cut", err)
				}
				d.intercept = nil
				s := d.open(t)
				if unchanged := maps.EqualFunc(before, d.rows, bytes.Equal); unchanged == isMigrated(t, s) {
					t.Fatal("the catalog is migrated in part")
				}
				must(0, Run(t.Context(), s, "lab"))
				must(0, Run(t.Context(), d.open(t), "lab"))
				// With one commit, the cut above was at each write.
				if !isMigrated(t, d.open(t)) || d.commits != 1 {
					t.Errorf("after %d commits, the catalog is %+v", d.commits, must(s.Snapshot(t.Context())))
				}
			})
		}
	}
}

func TestInstancesThatStartTogetherMigrateOnce(t *testing.T) {
	d := storedAt(t, 1, 0)
	first, second := d.open(t), d.open(t)
	d.intercept = func() (bool, error) { // the second commits between the first one's read and write
		d.intercept = nil
		must(0, Run(t.Context(), second, "lab"))
		// A broker that has registered since must not be superseded by the first.
		must(0, second.Transact(t.Context(), func(tx *store.Tx) error {
			tx.PutNode(store.Node{ID: "b1", Incarnation: brokerapi.Incarnation{StartID: "new"}})
			return nil
		}))
		return true, nil
	}
	must(0, Run(t.Context(), first, "lab"))
	if !isMigrated(t, first) || d.commits != 2 {
		t.Errorf("there were %d commits, want the migration and the registration", d.commits)
	}
}

func TestForeignCatalogIsNotMigrated(t *testing.T) {
	d := storedAt(t, 6, 0)
	if err := Run(t.Context(), d.open(t), "another"); !errors.Is(err, catalog.ErrForeign) || d.commits != 0 {
		t.Errorf("got %v after %d commits", err, d.commits)
	}
}

func TestMigrationOnAFullDisk(t *testing.T) {
	path := filepath.Join(t.TempDir(), "catalog.db")
	s := must(boltdb.Open(path, 0, store.Options{}))
	defer s.Close()
	fill(t, s, 6, 0)
	size := must(os.Stat(path)).Size()
	must(0, Run(t.Context(), s, "lab"))
	if grown := must(os.Stat(path)).Size() - size; grown != 0 || !isMigrated(t, s) {
		t.Errorf("the migration needs %d more bytes", grown)
	}

	d := storedAt(t, 6, 0) // a file system that cannot even overwrite
	d.intercept = func() (bool, error) { return false, syscall.ENOSPC }
	if err := Run(t.Context(), d.open(t), "lab"); !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "migrate the catalog") {
		t.Errorf("got %v, want an error that names the migration and its cause", err)
	}
}

func TestStoredFeatureRowsImplyAVersion(t *testing.T) {
	for key, want := range map[string]control.Format{"elections": 2, "growth": 3, "transactions": 3} {
		d := storedAt(t, 1, 0)
		d.rows[[2]string{"feature", key}] = []byte(`{"since":"2026-01-02T03:04:05Z"}`)
		s, err := store.Open(t.Context(), d, store.Options{})
		if err != nil || must(s.Snapshot(t.Context())).Format != want {
			t.Fatalf("%s: got %v, want version %d", key, err, want)
		}
		must(0, Run(t.Context(), s, "lab"))
		if snap := must(s.Snapshot(t.Context())); !isMigrated(t, s) || snap.Transactions != (key == "transactions") {
			t.Errorf("%s: the catalog is %+v", key, snap)
		}
	}
}

// heartbeat returns the request of broker b1 with a range.
func heartbeat(formats control.FormatRange) *http.Request {
	body := must(json.Marshal(brokerapi.Request[brokerapi.Report]{Body: brokerapi.Report{Formats: formats}}))
	r := httptest.NewRequest(http.MethodPost, brokerapi.HeartbeatPath, bytes.NewReader(body))
	r.TLS = &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{{Subject: pkix.Name{CommonName: "b1"}}}}}
	return r
}

func TestRunningBrokerOfAnEarlierVersionPreventsTheMigration(t *testing.T) {
	earlier := control.FormatRange{Min: control.FormatBase, Max: control.FormatMinimum}
	for name, c := range map[string]struct {
		version, next control.Format
		formats       control.FormatRange
		anonymous     bool
		runs          time.Duration // time until the broker stops
		refused       bool
	}{
		"it runs":               {version: 6, formats: earlier, runs: time.Minute, refused: true},
		"it announces no range": {version: 1, runs: time.Minute, refused: true},
		"a rise is unfinished":  {version: 6, next: 9, formats: earlier, runs: time.Minute, refused: true},
		"it is stopping":        {version: 6, formats: earlier, runs: time.Second},
		"it runs the version":   {version: 9, formats: earlier, runs: time.Minute},
		"it is upgraded":        {version: 6, formats: control.SupportedFormats(0), runs: time.Minute},
		"it has no certificate": {version: 6, formats: earlier, anonymous: true, runs: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := storedAt(t, c.version, c.next)
				var w Watch
				var broker sync.WaitGroup
				defer broker.Wait()
				broker.Go(func() {
					for range c.runs / brokerapi.HeartbeatInterval {
						r := heartbeat(c.formats)
						if c.anonymous {
							r.TLS.VerifiedChains = nil
						}
						w.Observe(r)
						time.Sleep(brokerapi.HeartbeatInterval)
					}
				})
				err := w.CheckAlone(t.Context(), d.open(t), nil)
				if c.refused != (err != nil) || d.commits != 0 {
					t.Fatalf("got %v after %d commits", err, d.commits)
				}
				if c.refused && (!errors.Is(err, control.ErrEarlierFormat) || !strings.Contains(err.Error(), "broker b1")) {
					t.Errorf("the refusal is %v", err)
				}
			})
		})
	}
}

func TestWriterPreventsTheMigrationUnlessItMigrates(t *testing.T) {
	d := storedAt(t, 6, 0)
	var w Watch
	always := func(context.Context, time.Duration) (bool, error) { return true, nil }
	if err := w.CheckAlone(t.Context(), d.open(t), always); !errors.Is(err, control.ErrEarlierFormat) {
		t.Errorf("got %v, want a refusal", err)
	}
	probes := 0
	migrating := func(ctx context.Context, _ time.Duration) (bool, error) {
		if probes++; probes == 2 { // its commit has waited for the first probe, and ends before the second begins
			must(0, Run(ctx, d.open(t), "lab"))
		}
		return true, nil
	}
	if err := w.CheckAlone(t.Context(), d.open(t), migrating); err != nil {
		t.Error(err)
	}
}
