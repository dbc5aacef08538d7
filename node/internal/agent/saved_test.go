// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/controlplane/identity"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// written returns the bytes that f adds to a file, or the file's size if f replaces it.
func written(path string, f func()) int64 {
	before := must(os.Stat(path))
	f()
	after := must(os.Stat(path))
	if os.SameFile(before, after) {
		return after.Size() - before.Size()
	}
	return after.Size()
}

// readCopyOnly decodes a file, and reports whether it is an intact copy without changes.
func readCopyOnly(path, format string, into any) bool {
	first, body, _ := bytes.Cut(must(os.ReadFile(path)), []byte("\n"))
	return string(first) == fmt.Sprintf("%s %x", format, sha256.Sum256(body)) && json.Unmarshal(body, into) == nil
}

func offlineAgent(dir string) *Agent {
	a := &Agent{
		cfg: Config{Dir: dir, Cluster: "lab", FollowKeys: true, Wall: time.Now}, log: slog.New(slog.DiscardHandler),
		catalog: newCatalog(), keys: newKeyDirectory(), earlierContact: time.Now(),
	}
	a.known.Store(&[]*instance{})
	return a
}

// agentWithLogs returns an agent without a control plane that has saved a catalog with n logs.
func agentWithLogs(t *testing.T, n int) (a *Agent, path string) {
	a = offlineAgent(t.TempDir())
	addLogs(a, n)
	must(a.save(false))
	return a, filepath.Join(a.cfg.Dir, FileName)
}

func addLogs(a *Agent, n int) {
	base := a.catalog.position()
	head := brokerapi.Head{Version: base.Version + 1}
	change := &brokerapi.Change{Cluster: "lab", Version: head.Version, Full: base.Version == 0}
	for range n {
		id := batch.NewLogID()
		change.Logs = append(change.Logs, control.Log{ID: id, Name: id.String(), Shards: 1})
		change.Assignments = append(change.Assignments, brokerapi.Assignment{Log: id, Leader: "b1", Generation: 1})
	}
	a.catalog.apply(base, brokerapi.Changes{Head: head, Change: change})
}

func TestSavingANewLogCostsTheSameWithManyLogs(t *testing.T) {
	cost := func(logs int) int64 {
		a, path := agentWithLogs(t, logs)
		addLogs(a, 1)
		n := written(path, func() { must(a.save(false)) })
		if _, want := a.catalog.snapshot(); !reflect.DeepEqual(must(Saved(a.cfg.Dir)), want) {
			t.Errorf("with %d logs, the saved catalog differs", logs)
		}
		return n
	}
	if few, many := cost(200), cost(2000); many > few {
		t.Errorf("a save writes %d bytes with 200 logs, and %d with 2,000", few, many)
	}
}

func TestSavedCatalogStaysBoundedAndCurrent(t *testing.T) {
	a, path := agentWithLogs(t, 100)
	for _, changes := range []int{1, 20, 20, 20, 20, 20, 20, maxUnsaved + 1, 1} {
		for range changes {
			addLogs(a, 1)
		}
		must(a.save(false))
		_, want := a.catalog.snapshot()
		if got := must(Saved(a.cfg.Dir)); !reflect.DeepEqual(got, want) {
			t.Fatalf("saved version %d with %d logs, want %d with %d", got.Version, len(got.Logs), want.Version, len(want.Logs))
		}
		if size, whole := must(os.Stat(path)).Size(), len(must(json.Marshal(want))); size > 2*int64(whole) {
			t.Fatalf("the file has %d bytes for a catalog of %d", size, whole)
		}
	}
}

func TestTornAppendLosesOnlyItselfAndDamageIsNoticed(t *testing.T) {
	a, path := agentWithLogs(t, 100)
	var sizes []int // after each save
	for range 3 {
		sizes = append(sizes, len(must(os.ReadFile(path))))
		addLogs(a, 1)
		addLogs(a, 1)
		must(a.save(false))
	}
	whole := must(os.ReadFile(path))
	logsIn := func(data []byte) int {
		must(0, os.WriteFile(path, data, 0o600))
		snap, _ := Saved(a.cfg.Dir) // it has no logs after an error
		return len(snap.Logs)
	}
	zeroed := func(from, to int) []byte { return slices.Concat(whole[:from], make([]byte, to-from), whole[to:]) }
	flipped := func(at int) []byte { return slices.Concat(whole[:at], []byte{whole[at] ^ 1}, whole[at+1:]) }
	last := sizes[2]
	for _, at := range []int{last + 1, last + 2, last + 100, len(whole) - 1} {
		for name, data := range map[string][]byte{"cut": whole[:at], "zero end": zeroed(at, len(whole)), "zero start": zeroed(last, at)} {
			if got := logsIn(data); got != 104 {
				t.Errorf("%s, %d bytes into the last append: %d logs, want 104", name, at-last, got)
			}
		}
	}
	for name, data := range map[string][]byte{
		"the last line": flipped(last + 100), "an earlier line": flipped(sizes[1] + 100), "zeros in an earlier line": zeroed(sizes[1], sizes[1]+100),
	} {
		if got := logsIn(data); got != 0 {
			t.Errorf("damage to %s: loaded %d logs", name, got)
		}
	}

	logsIn(whole[:last+100])
	restarted := offlineAgent(a.cfg.Dir)
	must(restarted.load())
	addLogs(restarted, 1)
	must(restarted.save(false))
	if got := len(must(Saved(a.cfg.Dir)).Logs); got != 105 {
		t.Errorf("a save after a torn append: %d logs, want 105", got)
	}
}

func TestCleanStopLeavesFilesWithoutChanges(t *testing.T) {
	a, path := agentWithLogs(t, 100)
	keysPath := filepath.Join(a.cfg.Dir, KeysFileName)
	addKeys := func(n int) (plain string) {
		base := a.keys.request().Head
		c := &brokerapi.KeyChanges{Head: brokerapi.Head{Version: base.Version + 1}, Keys: map[string]brokerapi.Key{}}
		for range n {
			secret, row := identity.NewAPIKey("k", "acme", nil, time.Now())
			plain, c.Keys[row.ID] = secret, brokerapi.Key{Hash: row.Hash, Tenant: "acme", Name: "k"}
		}
		a.keys.apply(base, c, time.Now())
		must(0, a.saveKeys(keysPath, false, func(string) {}))
		return plain
	}
	addKeys(1000)
	var plain string
	if n := written(keysPath, func() { plain = addKeys(1) }); n > 1000 {
		t.Errorf("saving one key wrote %d bytes", n)
	}
	addLogs(a, 1)
	must(a.save(false))
	var saved savedCatalog
	var keys savedKeys
	if readCopyOnly(path, catalogFormat, &saved) || readCopyOnly(keysPath, keysFormat, &keys) {
		t.Error("the changes were not appended")
	}

	restarted := offlineAgent(a.cfg.Dir) // as after a crash
	restarted.loadKeys()
	if _, ok := restarted.KeyClaims(plain); !ok {
		t.Error("the appended key is unknown")
	}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	edits, _ := a.keys.state()
	_, _ = a.keepSaved(stopped), a.keepKeysSaved(stopped, edits) // they return the context's error
	if !readCopyOnly(path, catalogFormat, &saved) || len(saved.Snapshot.Logs) != 101 {
		t.Errorf("the copy has %d logs", len(saved.Snapshot.Logs))
	}
	if !readCopyOnly(keysPath, keysFormat, &keys) || len(keys.Keys) != 1001 {
		t.Errorf("the copy has %d keys", len(keys.Keys))
	}
}

// countedConn adds the bytes that it reads to a counter.
type countedConn struct {
	net.Conn
	read *atomic.Int64
}

func (c countedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.read.Add(int64(n))
	return n, err
}

func TestOneQuotaOrRevocationIsSentAndSavedAlone(t *testing.T) {
	t.Parallel()
	ctx, l := t.Context(), newLab(t, "")
	admin := l.api.Tenancy()
	var m control.Manifest
	for i := range 3000 {
		m.Tenants = append(m.Tenants, control.TenantManifest{Name: fmt.Sprint("t", i), Quota: &control.Quota{BytesIn: 1 << 20}})
	}
	must(admin.Apply(ctx, m, ""))
	key := must(admin.Keys("default").Create(ctx, control.APIKeySpec{Name: "k"}))

	var received atomic.Int64
	cfg := l.config("b1")
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return countedConn{conn, &received}, err
	}
	a := must(Start(ctx, cfg)) // it does not run, so only the polls below use its connections
	defer a.http.CloseIdleConnections()
	must(a.save(false))
	in, path := a.instances()[0], filepath.Join(cfg.Dir, FileName)
	for _, c := range []struct {
		name    string
		change  func()
		applied func(*brokerapi.Access) bool
	}{
		{"a quota", func() { must(admin.SetQuota(ctx, "t1", 0, control.Quota{BytesIn: 5})) }, func(a *brokerapi.Access) bool {
			return a.Quotas["t1"].BytesIn == 5
		}},
		{"a revocation", func() { must(0, admin.Keys("default").Delete(ctx, "k", 0)) }, func(a *brokerapi.Access) bool {
			return slices.Contains(a.Revoked, "key/"+key.ID)
		}},
	} {
		base := a.catalog.position()
		c.change()
		received.Store(0)
		must(0, a.poll(ctx, in))
		sent, saved := received.Load(), written(path, func() { must(a.save(false)) })
		t.Logf("%s: %d bytes sent, %d saved", c.name, sent, saved)
		if sent > 4<<10 || saved > 4<<10 {
			t.Errorf("%s: %d bytes were sent and %d saved", c.name, sent, saved)
		}

		var whole brokerapi.Changes // what a broker gets with its first request
		must(0, a.call(ctx, in, brokerapi.ChangesPath, base, struct{}{}, &whole))
		want := whole.Change.Access
		if want == nil {
			t.Fatalf("%s: the first request gets no access rules", c.name)
		}
		if !c.applied(want) || len(want.Quotas) != 3000 {
			t.Errorf("%s: the first request gets %d quotas and the revocations %v", c.name, len(want.Quotas), want.Revoked)
		}
		if !reflect.DeepEqual(a.catalog.access(), want) || !reflect.DeepEqual(must(Saved(cfg.Dir)).Access, want) {
			t.Errorf("%s: the broker's or the saved access rules differ from the control plane's", c.name)
		}
	}
}
