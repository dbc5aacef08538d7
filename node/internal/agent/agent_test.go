// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/postgrestest"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestReplicationSettings(t *testing.T) {
	t.Parallel()
	l := newLab(t, "")
	create := func(spec control.StreamSpec) (control.Stream, error) {
		return l.api.CreateStream(t.Context(), "default", "default", spec)
	}
	if _, err := create(control.StreamSpec{Name: "early"}); !errors.Is(err, code.Unavailable) {
		t.Errorf("create without brokers: %v", err)
	}
	l.start(l.config("b0"))
	early := must(create(control.StreamSpec{Name: "early"}))
	l.startThree()
	l.await("the early log's copies", func() bool {
		return must(l.api.Streams(t.Context(), "default", "default", "", 0)).Items[0].Replicas == 3
	})
	if again, err := create(control.StreamSpec{Name: "early"}); err != nil || again.ID != early.ID || early.Replicas != 1 {
		t.Errorf("repeated create: %+v, %v", again, err)
	}
	s := must(create(control.StreamSpec{Name: "s"}))
	if s.Replicas != 3 || s.MinAck != control.AckQuorum {
		t.Errorf("defaults: %+v", s)
	}
	for name, b := range l.brokers {
		b.with(func() {
			if b.beat.Applied < s.Version || b.fulls != 1 {
				t.Errorf("create returned version %d; %s has %d after %d full snapshots", s.Version, name, b.beat.Applied, b.fulls)
			}
		})
	}
	if _, err := create(control.StreamSpec{Name: "five", Replicas: new(5)}); !errors.Is(err, code.BadRequest) || !strings.Contains(err.Error(), "replicas:") {
		t.Errorf("create with more replicas than brokers: %v", err)
	}
	if _, err := l.api.UpdateStream(t.Context(), "default", "default", "s", 0, control.StreamPatch{Replicas: new(5)}); !errors.Is(err, code.BadRequest) {
		t.Errorf("update to more replicas than brokers: %v", err)
	}
}

func TestFailoverIsBatchedAndIgnoresFrozenInstance(t *testing.T) {
	t.Parallel()
	l := newLab(t, "")
	frozen := must(net.Listen("tcp", "127.0.0.1:0"))
	defer frozen.Close()
	l.urls = slices.Insert(l.urls, 0, "https://"+frozen.Addr().String())
	l.startThree().create("a", 1000, 3)
	before := l.create("b", 1000, 3).Version
	l.brokers["b1"].stop()
	l.isolate("b1")
	l.await("new leaders", func() bool {
		status := must(l.api.Status(t.Context()))
		return status.Nodes[0].Leads == 0 && status.Shards.States[control.ShardUnderReplicated] == 2000
	})
	if commits := l.brokers["b2"].snapshot().Version - before; commits > 5 { // one may record the API key's use
		t.Errorf("the failover took %d commits", commits)
	}
	if nodes := must(l.api.Nodes(t.Context())); nodes[1].Leads+nodes[2].Leads != 2000 {
		t.Errorf("the other brokers do not lead every shard: %+v", nodes)
	}
	events := slices.DeleteFunc(must(l.api.Events(t.Context(), 3)), func(e control.Event) bool { return e.Kind == control.EventDown })
	if len(events) > 200 || events[0].Kind != control.EventElection || events[0].Node != "b1" {
		t.Errorf("%d events, starting with %+v", len(events), events[0])
	}
	l.brokers["b2"].stop()
	l.isolate("b1", "b2")
	if d := l.awaitShard("a", control.ShardUnavailable, 0); !strings.Contains(d.Reason, "no majority") {
		t.Errorf("reason %q", d.Reason)
	}
}

func TestWipedBrokerLosesItsCopies(t *testing.T) {
	t.Parallel()
	l := newLab(t, "").startThree()
	l.create("replicated", 3, 3)
	l.create("single", 1, 1)
	name := l.awaitShard("single", control.ShardOnline, 0).Leader
	first := l.brokers[name]
	var refs []control.ShardRef
	for _, a := range first.snapshot().Assignments {
		refs = append(refs, a.Ref())
	}
	if granted := must(first.Lead(t.Context(), name, refs)); len(granted) > 0 {
		t.Fatalf("Lead granted %+v", granted)
	}
	first.stop()
	second := l.start(first.cfg)
	// A delayed registration of a process that never got through must not count as a wipe.
	first.cfg.Node.Incarnation.StartID = "delayed"
	must(0, first.call(t.Context(), first.instances()[0], brokerapi.RegisterPath, brokerapi.Head{}, brokerapi.Registration{Node: first.cfg.Node, Formats: first.cfg.Formats}, nil))
	l.awaitShard("replicated", control.ShardOnline, 1)

	second.stop()
	l.isolate(name)
	wiped := l.start(l.config(name))
	l.isolate()
	for _, a := range wiped.snapshot().Assignments {
		if a.Replication != nil && a.Replication.Counts(name) {
			t.Fatalf("the wiped broker still counts in %+v", a.Replication)
		}
	}
	l.awaitShard("replicated", control.ShardUnderReplicated, 1)
	if d := l.awaitShard("single", control.ShardUnavailable, 0); !slices.Equal(d.Lost, []string{name}) {
		t.Errorf("got %+v", d)
	}
	if granted := must(wiped.Lead(t.Context(), name, refs)); len(granted) > 0 {
		t.Errorf("the wiped broker may lead %+v", granted)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := second.Run(ctx, second); !errors.Is(err, ErrRejected) { // as if it had been frozen
		t.Errorf("the replaced process ended with %v", err)
	}
}

func TestDeletionWaitsForEveryHolder(t *testing.T) {
	t.Parallel()
	l := newLab(t, "").startThree()
	l.create("s", 1, 3)
	offline := l.brokers["b3"]
	offline.stop()
	id := offline.snapshot().Logs[0].ID
	must(0, l.api.DeleteStream(t.Context(), "default", "default", "s", 0))
	must(0, errors.Join(l.brokers["b1"].Forget(t.Context(), id), l.brokers["b2"].Forget(t.Context(), id)))
	b := l.start(offline.cfg)
	l.await("the catalog", b.CatalogCurrent)
	if logs := b.snapshot().Logs; len(logs) != 1 || !logs[0].Deleted {
		t.Fatalf("the returning broker sees %+v", logs)
	}
	version := b.snapshot().Version
	l.await("the deletion to be saved", func() bool { return b.SaveAttempted() >= version })
	if logs := must(Saved(b.cfg.Dir)).Logs; len(logs) != 1 || !logs[0].Deleted {
		t.Fatalf("the saved catalog has %+v", logs)
	}
	must(0, b.Forget(t.Context(), id))
	l.await("the log to be forgotten", func() bool { return len(b.snapshot().Logs) == 0 })
}

func TestRemovedBrokerStops(t *testing.T) {
	t.Parallel()
	l := newLab(t, "").startThree()
	must(0, l.api.RemoveNode(t.Context(), "b3"))
	b := l.brokers["b3"]
	l.await("the broker to stop", func() bool { return len(b.ended) > 0 })
	if err := <-b.ended; !errors.Is(err, errRemoved) {
		t.Errorf("the broker ended with %v", err)
	}
	l.await("its peers to forget it", func() bool { return len(l.brokers["b1"].snapshot().Nodes) == 2 })
}

func TestStartWithoutControlPlane(t *testing.T) {
	t.Parallel()
	l := newLab(t, "").startThree()
	l.create("s", 1, 3)
	b := l.brokers[l.awaitShard("s", control.ShardOnline, 1).Leader]
	l.stopPlane[0]()
	l.await("the broker to notice", func() bool { return !b.CatalogCurrent() && !b.InContact() })
	b.stop()

	damaged := b.cfg
	damaged.Dir = t.TempDir()
	saved := must(os.ReadFile(filepath.Join(b.cfg.Dir, FileName)))
	must(0, os.WriteFile(filepath.Join(damaged.Dir, FileName), bytes.Replace(saved, []byte("7420"), []byte("7421"), 1), 0o600))
	if usable := must((&Agent{cfg: damaged, log: damaged.Logger}).load()); usable {
		t.Error("a damaged file was loaded")
	}

	if b = l.start(b.cfg); len(b.snapshot().Assignments) != 1 || b.CatalogCurrent() {
		t.Fatalf("started with %+v", b.snapshot())
	}
	l.startPlane(l.urls[0])
	if d := l.awaitShard("s", control.ShardOnline, 2); d.Generation != 2 {
		t.Errorf("one restart led to generation %d", d.Generation)
	}
}

func TestForeignBrokerIsRejected(t *testing.T) {
	t.Parallel()
	l, other := newLab(t, ""), t.TempDir()
	must(identity.CreateCA(other, "lab"))
	must(0, identity.IssueNode(other, "b1"))
	for name, change := range map[string]func(*Config){
		"another CA":      func(c *Config) { c.TLS = must(identity.LoadNode(other, "b1")).ClientTLS("") },
		"no certificate":  func(c *Config) { c.TLS.GetClientCertificate = nil },
		"another name":    func(c *Config) { c.Node.ID = "b2" },
		"another cluster": func(c *Config) { c.Cluster = "other" },
	} {
		cfg := l.config("b1")
		change(&cfg)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		if _, err := Start(ctx, cfg); !errors.Is(err, ErrRejected) {
			t.Errorf("%s: %v", name, err)
		}
		cancel()
	}
}

func TestSkewedBrokerDoesNotLead(t *testing.T) {
	t.Parallel()
	l := newLab(t, "").startThree()
	cfg := l.config("b0")
	cfg.Wall = func() time.Time { return time.Now().Add(-time.Hour) }
	l.start(cfg)
	l.await("the skew", func() bool { return strings.Contains(must(l.api.Nodes(t.Context()))[0].Reason, "clock") })
	l.create("s", 8, 3)
	if s := must(l.api.Status(t.Context())); s.Nodes[0].Leads != 0 || s.Verdict != control.Degraded {
		t.Errorf("%s: %+v", s.Verdict, s.Nodes[0])
	}
}

func TestPostgresOutages(t *testing.T) {
	t.Parallel()
	ctx, pg := t.Context(), postgrestest.New(t)
	l := newLab(t, pg.URL()).startThree()
	l.create("s", 1, 3)
	for _, fault := range []struct{ begin, end func() error }{
		{func() error { return pg.SetReadOnly(ctx, true) }, func() error { return pg.SetReadOnly(ctx, false) }},
		{func() error { return pg.Kill(ctx) }, func() error { return pg.Start(ctx) }},
	} {
		before := l.awaitShard("s", control.ShardOnline, 1)
		must(0, fault.begin())
		l.await("an unhealthy verdict", func() bool { return must(l.api.Status(ctx)).Verdict == control.Unhealthy })
		if _, err := l.api.CreateStream(ctx, "default", "default", control.StreamSpec{Name: "x"}); !errors.Is(err, code.Unavailable) {
			t.Errorf("create during the outage: %v", err)
		}
		if _, err := l.api.Exchange(ctx); err != nil {
			t.Errorf("token exchange during the outage: %v", err)
		}
		l.isolate(before.Leader)
		must(0, fault.end())
		l.awaitShard("s", control.ShardUnderReplicated, before.Generation+1)
		l.isolate()
		l.await("a healthy verdict", func() bool { return must(l.api.Status(ctx)).Verdict == control.Healthy })
	}
	l.stopPlane[0]()
	l.create("x", 1, 3)
}

func TestRestoredPostgresRecoversFromBrokers(t *testing.T) {
	t.Parallel()
	ctx, pg := t.Context(), postgrestest.New(t)
	l := newLab(t, pg.URL()).startThree()
	for _, name := range []string{"s", "deleted", "recreated"} {
		l.create(name, 1, 3)
	}
	dump := must(pg.Dump(ctx))

	for _, name := range []string{"deleted", "recreated"} {
		must(0, l.api.DeleteStream(ctx, "default", "default", name, 0))
	}
	for _, log := range l.brokers["b1"].snapshot().Logs {
		for _, b := range l.brokers {
			must(0, b.Forget(ctx, log.ID))
		}
	}
	l.create("recreated", 2, 3)
	wiped := l.awaitShard("s", control.ShardOnline, 1).Leader
	l.brokers[wiped].stop()
	l.isolate(wiped)
	l.start(l.config(wiped))
	l.isolate()
	var before control.ShardDocument
	l.await("the wiped broker to count no more", func() bool {
		before = l.awaitShard("s", control.ShardUnderReplicated, 2)
		return slices.Equal(before.Lost, []string{wiped})
	})
	l.create("new", 1, 3)
	must(l.api.UpdateStream(ctx, "default", "default", "s", 0, control.StreamPatch{MaxBytes: new(int64(1 << 30))}))
	want := must(l.api.Streams(ctx, "default", "default", "", 0)).Items

	check := func(what string) {
		t.Helper()
		l.await("the logs after "+what, func() bool {
			got, _ := l.api.Streams(ctx, "default", "default", "", 0)
			return slices.Equal(got.Items, want)
		})
		l.awaitShard("new", control.ShardOnline, 1)
		d := l.awaitShard("s", control.ShardUnderReplicated, 2)
		if d.Leader != before.Leader || d.Generation != before.Generation || !slices.Equal(d.Replicas, before.Replicas) ||
			!slices.Equal(d.Lost, before.Lost) {
			t.Fatalf("after %s: %+v, want %+v", what, d, before)
		}
	}
	must(0, pg.Restore(ctx, dump))
	check("a restore")
	l.stopPlane[0]()
	l.stopPlane[1]()
	l.postgres = postgrestest.Schema(t, pg.URL())
	l.startPlane(l.urls[0])
	check("the loss of the database")
}
