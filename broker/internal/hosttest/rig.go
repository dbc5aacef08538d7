// SPDX-License-Identifier: Apache-2.0

// Package hosttest runs a shard host for the broker's tests, on any file system and without a
// transport or a real control plane. The host stops when the test ends.
package hosttest

import (
	"context"
	"encoding/hex"
	"log/slog"
	"os"
	"path"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/router"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/wire/await"
	"margay.dev/wire/batch"
)

// patience is the timeout for a condition. It is long, because the machine may be slow.
const patience = time.Minute

const node = "n1"

// Rig is a host over a file system.
type Rig struct {
	T        testing.TB
	Plane    *Plane
	Table    *router.Table
	Host     *host.Host
	Registry *prometheus.Registry
	Stop     func() // stops gracefully and waits; idempotent
	Cancel   func() // begins the stop and does not wait
	Dir      *storage.Dir
	FS       vfs.FS
}

// Start runs a host until the test ends, or until Stop.
func Start(t testing.TB, fs vfs.FS, p *Plane, edits ...func(*host.Config)) *Rig {
	t.Helper()
	return StartIn(t, fs, "/data", p, edits...)
}

// StartIn is like Start, in a given directory of the file system.
func StartIn(t testing.TB, fs vfs.FS, path string, p *Plane, edits ...func(*host.Config)) *Rig {
	t.Helper()
	dir, err := storage.OpenDir(fs, path, storage.Identity{Node: node, Cluster: "c1"})
	if err != nil {
		t.Fatal(err)
	}
	r := &Rig{T: t, Plane: p, Table: router.NewTable(node), Registry: prometheus.NewRegistry(), Dir: dir, FS: fs}
	ready := make(chan struct{})
	cfg := host.Config{
		Node: node, FS: fs, Dir: dir, ControlPlane: p, Table: r.Table, Registerer: r.Registry, Reserve: 64 << 10,
		Logger: slog.New(slog.NewTextHandler(testLog{t}, nil)), OnReady: func() { close(ready) },
	}
	for _, edit := range edits {
		edit(&cfg)
	}
	r.Host = host.New(cfg)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- r.Host.Run(ctx) }()
	r.Cancel = cancel
	var once sync.Once
	r.Stop = func() {
		once.Do(func() {
			cancel()
			if err := <-done; err != nil {
				t.Errorf("host: %v", err)
			}
			if err := dir.Close(); err != nil {
				t.Errorf("close directory: %v", err)
			}
		})
	}
	t.Cleanup(r.Stop)
	select {
	case <-ready:
	case <-time.After(patience):
		t.Fatal("the host was not ready in time")
	}
	return r
}

// Shard waits until a shard is open and returns it.
func (r *Rig) Shard(id batch.LogID, n uint32) *host.Shard {
	r.T.Helper()
	var s *host.Shard
	Eventually(r.T, "the shard to be open", func() bool {
		s = r.Open(id, n)
		return s != nil
	})
	return s
}

// Open returns a shard if it is open now.
func (r *Rig) Open(id batch.LogID, n uint32) *host.Shard {
	s, _ := r.Table.Load().Resolve(router.LogID(id), n).Shard.(*host.Shard)
	return s
}

type testLog struct{ t testing.TB }

func (l testLog) Write(p []byte) (int, error) {
	l.t.Log(strings.TrimSpace(string(p)))
	return len(p), nil
}

// Eventually waits for a condition.
func Eventually(t testing.TB, what string, cond func() bool) {
	t.Helper()
	await.True(t, what, cond)
}

// Within returns a context with a generous deadline.
func Within(t testing.TB) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

// FillHistory occupies the host's history pool until free is called, or the test ends. It must run in a
// synctest bubble, because it waits for the pool to stop replacing the permits of overdue jobs.
func (r *Rig) FillHistory() (free func()) {
	var jobs []*historypool.Job
	for admitted := true; admitted; {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		job := r.Host.History().Blocking("filler", historypool.Reading, ctx.Done())
		job.Wait()
		jobs, admitted = append(jobs, job), ctx.Err() == nil
		cancel()
	}
	free = func() {
		for _, job := range jobs {
			job.End()
		}
	}
	r.T.Cleanup(free)
	return free
}

// Install stops the host, and gives the log's first shard the batches of a file, which has one in hexadecimal
// on each line. They must be one segment of generation 1. The shard must have been opened, but not written to.
func (r *Rig) Install(id batch.LogID, file string) {
	r.T.Helper()
	r.Stop()
	must := func(err error) {
		if err != nil {
			r.T.Fatalf("install %s: %v", file, err)
		}
	}
	text, err := os.ReadFile(file)
	must(err)
	batches, err := hex.DecodeString(strings.ReplaceAll(string(text), "\n", ""))
	must(err)
	header := segment.Header{ID: id, Base: batch.Batch(batches).Sequence()}
	dir := r.Dir.ShardDir(id, 0)
	must(r.FS.MkdirAll(dir))
	must(vfs.WriteFile(r.FS, path.Join(dir, segment.Name(header.Base)), append(header.Append(nil), batches...)))
}
