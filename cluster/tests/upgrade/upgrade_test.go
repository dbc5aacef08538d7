// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/local"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// fixtures holds a data directory from each release. Its README explains how they are created.
const fixtures = "../../testdata/releases"

var update = flag.String("update", "", "make the fixture of this release, such as v0.3.0, with the node of this tree: at a release only")

// held lists a fixture's contents.
type held struct {
	Commit  string              `json:"commit"`  // commit that the node was built from
	Records map[string][]string `json:"records"` // by "stream/shard": key and value of each record, in order
	Cursor  int                 `json:"cursor"`  // records that the durable subscription had consumed
	Caches  []control.Cache     `json:"caches,omitempty"`
	Queue   *heldQueue          `json:"queue,omitempty"`
	Keys    []heldKey           `json:"keys,omitempty"`  // keys of the cache
	Ports   []int               `json:"ports,omitempty"` // ports that a cluster's brokers listened on
	Kafka   *heldKafka          `json:"kafka,omitempty"`

	Schedules []client.ScheduleInfo `json:"schedules,omitempty"`
	Tiered    int                   `json:"tiered,omitempty"` // number of records in the tiered stream
	CA        *control.CAAuthority  `json:"ca,omitempty"`     // the CA that a rotation has given joined nodes

	Filters    *heldFilters `json:"filters,omitempty"`
	Calls      *heldCalls   `json:"calls,omitempty"`
	Logins     []heldLogin  `json:"logins,omitempty"`
	StandbyKey string       `json:"standby_key,omitempty"` // the API key with which a standby follows the node

	Rules    *heldRules            `json:"rules,omitempty"`
	Shared   []string              `json:"shared,omitempty"` // the records that a share group has yet to accept
	Provider *control.ProviderSpec `json:"provider,omitempty"`
	Schemas  map[string]string     `json:"schemas,omitempty"` // the registry's responses, by path
}

func within(t *testing.T) context.Context {
	t.Helper()
	return await.Within(t)
}

// TestReleases opens a copy of each release's data. It checks the records and their offsets, the
// durable cursor, dedup ids and versions, and that writes can continue.
func TestReleases(t *testing.T) {
	t.Parallel()
	if *update != "" {
		makeFixture(t, filepath.Join(fixtures, *update))
	}
	all, err := filepath.Glob(filepath.Join(fixtures, "v*"))
	if err != nil || len(all) == 0 {
		t.Fatal("there are no fixtures", err)
	}
	for _, fixture := range append(all, fixturesOf(t, "node")...) {
		t.Run(fixtureName(fixture), func(t *testing.T) {
			t.Parallel()
			nodeHolds(t, copyFixture(t, fixture), loadHeld(t, fixture), false)
		})
	}
}

// nodeHolds starts a single node on a directory, and checks that it has and keeps all that a fixture held.
// restored is set if the directory comes from a restore or a promotion.
func nodeHolds(t *testing.T, data string, want held, restored bool) {
	t.Helper()
	address := freeAddress(t)
	n := startOn(t, data, func(c *node.Config) {
		switch want.kafkaMode() {
		case local.KafkaDev:
			c.Kafka = &node.Kafka{Listen: address, Dev: true, SessionTimeout: longSession}
		case local.KafkaTLS:
			c.Kafka = &node.Kafka{
				Listen: address, SessionTimeout: longSession, Mechanisms: loginMechanisms, InitialRebalanceDelay: new(time.Duration(0)),
			}
		}
	})
	s := want.site(n.Context(), address)
	s.restored = restored
	if restored {
		adoptCacheVersions(t, s, &want)
	}
	holds(t, s, n.Connect(), want)
	cursorResumes(t, n.Connect(), want)
	loginsHold(t, s, want.Logins)
	kafkaHolds(t, s, want.Kafka)
	shareGroupHolds(t, s, want.Shared)
	nodeLasts(t, n)
}

// startFixture starts a node on a copy of a fixture.
func startFixture(t *testing.T, fixture string) (*margaytest.Node, held) {
	t.Helper()
	return startOn(t, copyFixture(t, fixture)), loadHeld(t, fixture)
}

// copyFixture returns a copy of a single node's data directory.
func copyFixture(t *testing.T, fixture string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	copyDir(t, dir, filepath.Join(fixture, "data"))
	dropExpiredCA(t, filepath.Join(dir, "control", "identity"))
	return dir
}

func startOn(t *testing.T, dir string, opts ...margaytest.Option) *margaytest.Node {
	t.Helper()
	return margaytest.Start(t, append(opts, margaytest.With(func(c *node.Config) { c.Dir = dir }))...)
}

// holds checks that a node or cluster has everything that a fixture held, except its cursor and
// what needs a Kafka listener.
func holds(t *testing.T, s site, c *client.Client, want held) {
	t.Helper()
	got := read(t, c, "orders", "versions")
	if len(got) != len(want.Records) {
		t.Errorf("%d shards hold records, want %d", len(got), len(want.Records))
	}
	for shard, recs := range want.Records {
		if strings.Join(got[shard], "\n") != strings.Join(recs, "\n") {
			t.Errorf("shard %s differs from the fixture: got %d records, want %d", shard, len(got[shard]), len(recs))
		}
	}
	ctx := within(t)
	if got := keys(t, c); !slices.Equal(got, want.Keys) {
		t.Errorf("the cache holds %+v, want %+v", got, want.Keys)
	}
	settings(t, s.context, &want)
	queue(ctx, t, c, want.Queue)
	schedulesHold(t, s, want.Schedules)
	filtersHold(t, s, want.Filters)
	callsHold(t, s, want.Calls)
	rulesHold(t, s, want.Rules)
	providerHolds(t, s, want.Provider)
	tieredHolds(t, s, want.Tiered)
	p := c.Publisher("versions")
	if _, err := p.Publish(ctx, client.Record{Key: []byte("k"), Value: []byte("late")}, client.IfVersion(1)); err == nil {
		t.Error("a publish conditional on an overwritten version succeeded")
	}
	ack, err := p.Publish(ctx, client.Record{Key: []byte("k"), Value: []byte("new")}, client.IfVersion(uint64(len(got["versions/0"]))))
	if err != nil || !s.continuesAt(int64(ack.Offset), int64(len(got["versions/0"]))) {
		t.Errorf("the next record: %+v, %v", ack, err)
	}
}

// settings checks that the catalog keeps its meaning: a stream from before caches keeps all
// records, and each cache is unchanged.
func settings(t *testing.T, cc control.Context, want *held) {
	t.Helper()
	a, err := admin.FromContext(cc)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	streams, wantStreams := 0, len(want.streams())
	for s, err := range a.Streams(within(t)) {
		if err != nil || s.Keep != control.KeepAll {
			t.Errorf("stream %+v: %v", s, err)
		}
		streams++
	}
	if streams != wantStreams {
		t.Errorf("%d streams, want %d", streams, wantStreams)
	}
	if got := caches(t, a); !slices.Equal(got, want.Caches) {
		t.Errorf("caches = %+v, want %+v", got, want.Caches)
	}
}

func caches(t *testing.T, a *admin.Client) []control.Cache {
	t.Helper()
	var all []control.Cache
	for k, err := range a.Caches(within(t)) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, k)
	}
	return all
}

// read reads streams whole. Each shard's offsets must be consecutive from 0 on, except for a skip.
func read(t *testing.T, c *client.Client, streams ...string) map[string][]string {
	t.Helper()
	out, next := map[string][]string{}, map[string]uint64{}
	for _, stream := range streams {
		s, err := c.Subscribe(within(t), stream, client.FromEarliest(), client.UntilMark())
		if err != nil {
			t.Fatal(err)
		}
		for r, err := range s.Records(within(t)) {
			if err != nil {
				t.Fatal(err)
			}
			shard := fmt.Sprintf("%s/%d", stream, r.Shard)
			if r.Offset != next[shard] && r.Offset < next[shard]+leastSkip {
				t.Fatalf("%s: offset %d after %d records", shard, r.Offset, len(out[shard]))
			}
			next[shard] = r.Offset + 1
			out[shard] = append(out[shard], string(r.Key)+" "+string(r.Value))
		}
		s.Close()
	}
	return out
}

func makeFixture(t *testing.T, fixture string) {
	t.Helper()
	commit, err := exec.CommandContext(t.Context(), "git", "rev-parse", "HEAD").Output()
	if err != nil {
		t.Fatal(err)
	}
	data := filepath.Join(fixture, "data")
	if err := os.RemoveAll(data); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(data, 0o750); err != nil {
		t.Fatal(err)
	}
	n := startOn(t, data)
	h := fill(t, n.Context(), n.Connect())
	h.Commit = strings.TrimSpace(string(commit))
	n.Stop()
	must(t, os.Remove(filepath.Join(data, "LOCK")))
	saveHeld(t, fixture, h)
}

// fill writes a fixture's contents to an empty node or cluster, and closes c.
func fill(t *testing.T, cc control.Context, c *client.Client) held {
	t.Helper()
	defer c.Close()
	h := held{Cursor: 10}
	api, err := admin.FromContext(cc)
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	ctx := within(t)
	for _, spec := range []admin.StreamSpec{{Name: "orders", Shards: new(2), SegmentBytes: new(int64(4 << 10))}, {Name: "versions"}} {
		if _, err := api.EnsureStream(ctx, spec); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := api.EnsureCache(ctx, admin.CacheSpec{Name: "sessions", TTL: new(admin.Duration(time.Hour)), MaxKeys: new(int64(1000))}); err != nil {
		t.Fatal(err)
	}
	p := c.Publisher("orders", client.WithCompression(client.Zstd))
	for i := range 60 {
		rec := client.Record{Key: fmt.Appendf(nil, "order-%d", i%7), Value: fmt.Appendf(nil, "state %d %s", i, strings.Repeat("x", 200))}
		if i%9 == 0 {
			rec.DedupID = fmt.Sprintf("id-%d", i)
		}
		if _, err := p.Publish(ctx, rec); err != nil {
			t.Fatal(err)
		}
	}
	v := c.Publisher("versions")
	for i := range 3 {
		if _, err := v.Publish(ctx, client.Record{Key: []byte("k"), Value: fmt.Appendf(nil, "v%d", i)}, client.IfVersion(uint64(i))); err != nil {
			t.Fatal(err)
		}
	}
	s, err := c.Subscribe(ctx, "orders", client.Durable("device"), client.FromEarliest(), client.ManualCommit())
	if err != nil {
		t.Fatal(err)
	}
	read10 := 0
	for _, err := range s.Records(ctx) {
		if err != nil {
			t.Fatal(err)
		}
		if read10++; read10 == h.Cursor {
			break
		}
	}
	if err := s.Commit(ctx); err != nil {
		t.Fatal(err)
	}
	s.Close()
	h.Queue = makeQueue(ctx, t, api, c)
	h.Records, h.Caches, h.Keys = read(t, c, "orders", "versions"), caches(t, api), makeKeys(t, c)
	return h
}
