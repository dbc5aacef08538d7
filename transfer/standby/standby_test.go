// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/copies"
	"margay.dev/transfer/disk"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// settled returns the next offset of the only shard, as a promoted node would find it.
func settled(t *testing.T, d *Dir) uint64 {
	t.Helper()
	must(t, d.Settle())
	s := d.State().Shards[0]
	var start storage.StartFinder
	log, report, err := storage.Open(storage.Options{FS: vfs.OS(), Dir: d.root.shard(s.Ref), ID: s.Ref.Log}, start.Visit)
	must(t, err)
	defer log.Close()
	must(t, log.CheckStart(start.Start))
	if report.Tail != nil || log.State().Length != s.Length {
		t.Fatalf("the state is %+v, and the log %+v with %+v", s, log.State(), report)
	}
	return s.NextOffset
}

func TestCloneUnderLoadAndCatchUp(t *testing.T) {
	n, dir := margaytest.Start(t), t.TempDir()
	cc := n.Context()
	rest, err := control.NewClient(cc.Client())
	must(t, err)
	defer rest.Close()
	o := Options{Source: &copies.Client{REST: rest, TLS: &tls.Config{RootCAs: x509.NewCertPool()}, Timeout: time.Minute}}
	o.Source.TLS.RootCAs.AppendCertsFromPEM([]byte(cc.CA))
	spec := control.LogSpec{Name: "s", SegmentBytes: new(int64(4 << 10)), MaxBytes: new(int64(16 << 10))}
	_, err = rest.Logs(control.PresetStream).Create(t.Context(), cc.Tenant, cc.Namespace, spec)
	must(t, err)
	var acked []time.Time
	publisher := n.Connect().Publisher("s")
	publish := func() {
		_, err := publisher.Publish(t.Context(), client.Record{Value: make([]byte, 500)})
		must(t, err)
		acked = append(acked, time.Now())
	}
	ctx, stop := context.WithCancel(t.Context())
	var standby errgroup.Group
	defer standby.Wait()
	defer stop()
	standby.Go(func() error { return Run(ctx, disk.OS(), dir, o) })

	for range 4 {
		publish()
		began := time.Now()
		await.True(t, "the standby", func() bool {
			publish()
			s, _ := Read(disk.OS(), dir)
			return s.AsOf().After(began)
		})
		drill := t.TempDir()
		must(t, Clone(ctx, disk.OS(), dir, drill))
		d, err := Open(disk.OS(), drill)
		must(t, err)
		next, asOf := settled(t, d), d.State().Shards[0].AsOf
		if int(next) < len(acked) && acked[next].Before(asOf) {
			t.Errorf("a copy as of %v lacks offset %d of %v", asOf, next, acked[next])
		}
		must(t, d.Close())
	}
	if _, err := Open(disk.OS(), dir); !errors.Is(err, vfs.ErrLocked) {
		t.Fatalf("opening a running standby: %v", err)
	}
	stop()
	must(t, standby.Wait())

	d, err := Open(disk.OS(), dir)
	must(t, err)
	defer d.Close()
	for ref, r := range d.ledger.shards { // what a power cut may leave
		tail := filepath.Join(d.root.shard(ref), segment.Name(r.written().Tail))
		text, err := os.ReadFile(tail)
		must(t, errors.Join(err, os.WriteFile(tail, append(text, text...), 0o600)))
		must(t, os.WriteFile(filepath.Join(d.root.shard(ref), segment.Name(r.written().Length+1)), text, 0o600))
	}
	settled(t, d)
	publish()
	must(t, d.CatchUp(await.Within(t), o))
	if next := settled(t, d); int(next) != len(acked) {
		t.Errorf("caught up to offset %d, want %d", next, len(acked))
	}
}
