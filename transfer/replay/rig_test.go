// SPDX-License-Identifier: Apache-2.0

package replay_test

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/storage/segment"
	"margay.dev/transfer/copies"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/promote"
	"margay.dev/transfer/replay"
	"margay.dev/transfer/standby"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

const (
	scope        = "default/default/"
	smallSegment = int64(4 << 10)
)

func inVirtualTime(t *testing.T, test func(*testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))) // brokers refuse the year 2000
		test(t)
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal(t *testing.T, what string, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s:\n got %+v\nwant %+v", what, got, want)
	}
}

// site is a node with its clients.
type site struct {
	*margaytest.Node
	t      *testing.T
	client *client.Client
	rest   *control.Client
}

func startSite(t *testing.T, dir string, options ...margaytest.Option) *site {
	n := margaytest.Start(t, append(options, margaytest.With(func(c *node.Config) { c.Dir = dir }))...)
	return &site{Node: n, t: t, client: n.Connect(), rest: n.Control()}
}

func (s *site) create(preset string, spec control.LogSpec) control.LogDocument {
	s.t.Helper()
	spec.SegmentBytes = new(smallSegment)
	l, err := s.rest.Logs(preset).Create(s.t.Context(), control.DefaultTenant, control.DefaultNamespace, spec)
	must(s.t, err)
	return l
}

func (s *site) publish(log string, records ...client.Record) {
	s.t.Helper()
	p := s.client.Publisher(log)
	for _, rec := range records {
		_, err := p.Publish(s.t.Context(), rec)
		must(s.t, err)
	}
	must(s.t, p.Close(s.t.Context()))
}

func pair(key, value string) client.Record {
	return client.Record{Key: []byte(key), Value: []byte(value)}
}

// bulk returns records of 500 bytes, whose values begin with their numbers.
func bulk(key string, from, to int) (records []client.Record) {
	for i := from; i < to; i++ {
		records = append(records, pair(key, fmt.Sprintf("%-500d", i)))
	}
	return records
}

// read returns a log's records by shard and offset.
func (s *site) read(log string) (records []client.Record) {
	s.t.Helper()
	sub, err := s.client.Subscribe(s.t.Context(), log, client.FromEarliest(), client.UntilMark(), client.SkipLost())
	must(s.t, err)
	defer sub.Close()
	for rec, err := range sub.Records(s.t.Context()) {
		must(s.t, err)
		records = append(records, rec)
	}
	slices.SortStableFunc(records, func(a, b client.Record) int { return int(a.Shard) - int(b.Shard) })
	return records
}

func values(records []client.Record) (all []string) {
	for _, rec := range records {
		all = append(all, strings.TrimSpace(string(rec.Value)))
	}
	return all
}

// contents describes all that a replay must keep of each record.
func contents(records []client.Record) (all []string) {
	for _, r := range records {
		all = append(all, fmt.Sprintf("%d %#v %#v %q %q %d %d", r.Shard, r.Key, r.Value, r.Headers, r.DedupID, r.Priority, r.Timestamp.UnixMicro()))
	}
	return all
}

func (s *site) keys(cache string) map[string]string {
	s.t.Helper()
	all := map[string]string{}
	for e, err := range s.client.Cache(cache).List(s.t.Context()) {
		must(s.t, err)
		all[e.Key] = strings.TrimSpace(string(e.Value))
	}
	return all
}

// work settles n messages of a group.
func (s *site) work(queue, group string, n int, settle func(*client.Message) error) {
	s.t.Helper()
	consumer, err := s.client.Queue(queue).Consume(s.t.Context(), group, client.MaxInFlight(1))
	must(s.t, err)
	defer consumer.Close()
	for m, err := range consumer.Messages(await.Within(s.t)) {
		must(s.t, err)
		must(s.t, settle(m))
		if n--; n == 0 {
			return
		}
	}
}

// awaitRemoval waits until a segment has left the disk.
func awaitRemoval(t *testing.T, name string) {
	t.Helper()
	files := func() string { return fmt.Sprint(disk.List(disk.OS(), filepath.Dir(name))) }
	await.Poll{Every: 100 * time.Millisecond, Explain: files}.True(t, "the removal of "+name, func() bool { return !disk.Exists(disk.OS(), name) })
}

func (s *site) tryReplay(o replay.Options, dirs ...string) ([]replay.Result, error) {
	o.FS, o.Dirs = disk.OS(), dirs
	return replay.Run(s.t.Context(), replay.Target{Client: s.client, REST: s.rest}, o)
}

// replay returns the results by the logs' short names, without those names. It checks that the directories stay
// as they are.
func (s *site) replay(o replay.Options, dirs ...string) map[string]replay.Result {
	s.t.Helper()
	before := digest(s.t, dirs)
	results, err := s.tryReplay(o, dirs...)
	must(s.t, err)
	equal(s.t, "the source's files", digest(s.t, dirs), before)
	byName := map[string]replay.Result{}
	for _, r := range results {
		name := strings.TrimPrefix(r.Log, scope)
		r.Log, r.Into = "", ""
		byName[name] = r
	}
	return byName
}

func digest(t *testing.T, dirs []string) []byte {
	sum := sha256.New()
	for _, dir := range dirs {
		must(t, filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return err
			}
			data, err := os.ReadFile(name)
			fmt.Fprint(sum, name, sha256.Sum256(data))
			return err
		}))
	}
	return sum.Sum(nil)
}

// segments returns the files of a log's first shard.
func segments(t *testing.T, dir, id string) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "shards", id, "0", "*.seg"))
	must(t, err)
	return names
}

func (s *site) firstSegment(id string) string {
	return filepath.Join(s.Dir(), "shards", id, "0", segment.Name(0))
}

func copyOf(t *testing.T, dir string) string {
	to := t.TempDir()
	must(t, os.CopyFS(to, os.DirFS(dir)))
	return to
}

func (s *site) source() *copies.Client {
	source := &copies.Client{REST: s.rest, TLS: &tls.Config{RootCAs: x509.NewCertPool()}, Timeout: time.Minute, Connect: s.Network().DialQUIC}
	source.TLS.RootCAs.AppendCertsFromPEM([]byte(s.Context().CA))
	return source
}

// follow runs a standby in dir until it has every write. The function that it returns catches up again, and stops it.
func (s *site) follow(dir string) (stop func()) {
	s.t.Helper()
	source := s.source()
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	s.t.Cleanup(running.Wait)
	running.Go(func() {
		if err := standby.Run(ctx, disk.OS(), dir, standby.Options{Source: source}); err != nil {
			s.t.Error(err)
		}
	})
	catchUp := func() {
		began := time.Now()
		await.True(s.t, "the standby", func() bool {
			state, _ := standby.Read(disk.OS(), dir)
			return state.AsOf().After(began)
		})
	}
	catchUp()
	return func() {
		catchUp()
		cancel()
		running.Wait()
	}
}

// standby returns the directory of a standby that has stopped with every write so far.
func (s *site) standby() string {
	dir := s.t.TempDir()
	s.follow(dir)()
	return dir
}

// failOver stops the site, and promotes its standby.
func (s *site) failOver(standbyDir string) (*site, replay.Options) {
	s.t.Helper()
	s.Stop()
	report, err := promote.Run(s.t.Context(), disk.OS(), standbyDir, promote.Options{})
	must(s.t, err)
	return startSite(s.t, standbyDir), replay.Options{After: report}
}
