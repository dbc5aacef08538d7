// SPDX-License-Identifier: Apache-2.0

package standby_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/promote"
	"margay.dev/transfer/standby"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file has a primary's users, a standby, and the model that relates them.

// A token is the unique beginning of a record's value. It names the log, whose name is never reused.
var tokenPattern = regexp.MustCompile(`<[a-z]+\d+ \d+>`)

type tokens map[string]bool

const keepDeleted = 5 * time.Second

// pair is a primary and its standby.
type pair struct {
	t       *testing.T
	primary site
	fsys    vfs.FS
	dir     string
	options standby.Options
	end     func() // nil while the standby is stopped

	serial  int // counter that makes tokens and names unique
	padding int // bytes of a value after its token

	decided     tokens            // a user has deleted, replaced or settled the record
	deletedLogs map[string]bool   // by name
	copied      tokens            // the record has been in the standby's directory
	servable    tokens            // it has been in the copy since the last resync
	dedupIDs    map[string]string // the token of each id's message
}

func newPair(t *testing.T, primary site) *pair {
	p := &pair{
		t: t, primary: primary, fsys: disk.OS(), dir: t.TempDir(), padding: 600,
		options: standby.Options{Source: primary.source(), Name: "b", KeepDeleted: keepDeleted},
		decided: tokens{}, deletedLogs: map[string]bool{}, copied: tokens{}, servable: tokens{}, dedupIDs: map[string]string{},
	}
	t.Cleanup(p.stop)
	return p
}

func (p *pair) start() {
	if p.end != nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := standby.Run(ctx, p.fsys, p.dir, p.options); err != nil {
			p.t.Errorf("the standby has ended: %v", err)
		}
	}()
	p.end = func() {
		cancel()
		<-done
	}
}

func (p *pair) stop() {
	if p.end != nil {
		p.end()
		p.end = nil
	}
}

func (p *pair) state() standby.State {
	s, _ := standby.Read(p.fsys, p.dir) // a new standby has no catalog yet
	return s
}

// awaitCurrent waits until the copy has all that the primary has now.
func (p *pair) awaitCurrent() {
	p.t.Helper()
	began := time.Now()
	defer func() {
		if p.t.Failed() {
			s := p.state()
			p.t.Logf("the standby has the problem %q, and the shards %+v", s.Problem, s.Shards)
		}
	}()
	eventually(p.t, "the standby to catch up", func() bool {
		s := p.state()
		return s.AsOf().After(began)
	})
}

// resync accepts the primary's history wherever the copy differs.
func (p *pair) resync() {
	p.t.Helper()
	p.start()
	began := time.Now()
	eventually(p.t, "the standby to follow again", func() bool {
		time.Sleep(2 * time.Second)
		s := got(standby.Resync(p.fsys, p.dir))(p.t)
		return s.AsOf().After(began)
	})
	time.Sleep(2 * time.Second) // for the logs that the primary lacks to move
	clear(p.servable)
}

// create creates a log with small segments. kind is a preset, or "tiered".
func (p *pair) create(kind string) logInfo {
	p.serial++
	preset, spec := kind, control.LogSpec{Name: fmt.Sprint(kind, p.serial), SegmentBytes: new(int64(max(4<<10, 8*p.padding)))}
	if kind == "tiered" {
		preset, spec.Tiered, spec.LocalMaxBytes = control.PresetStream, new(true), new(2**spec.SegmentBytes)
	}
	api := p.primary.control()
	defer api.Close()
	d := got(api.Logs(preset).Create(p.t.Context(), "default", "default", spec))(p.t)
	return logInfo{d.ID, d.Name, preset}
}

func (p *pair) delete(log logInfo) {
	api := p.primary.control()
	defer api.Close()
	p.deletedLogs[log.Name] = true
	noError(p.t, api.Logs(log.Preset).Delete(p.t.Context(), "default", "default", log.Name, 0))
}

func (p *pair) value(log logInfo) []byte {
	p.serial++
	return fmt.Appendf(nil, "<%s %d>%s", log.Name, p.serial, strings.Repeat(".", p.padding))
}

// write adds records to a log. In a cache, they replace the values of so many keys in turn.
func (p *pair) write(at site, log logInfo, records, keys int) {
	t, ctx, c := p.t, p.t.Context(), at.connect()
	defer c.Close()
	publisher, cache := c.Publisher(log.Name), c.Cache(log.Name)
	for range records {
		if log.Preset != control.PresetCache {
			got(publisher.Publish(ctx, client.Record{Value: p.value(log)}))(t)
			continue
		}
		key := fmt.Sprint(p.serial % keys)
		if old, err := cache.Get(ctx, key); !errors.Is(err, code.NotFound) {
			p.decided[tokenOf(got(old, err)(t).Value)] = true
		}
		got(cache.Put(ctx, key, p.value(log)))(t)
	}
}

func tokenOf(value []byte) string { return string(tokenPattern.Find(value)) }

// read returns the offsets of a log's live records, by token.
func (p *pair) read(c *client.Client, log logInfo) map[string]uint64 {
	t, ctx, found := p.t, p.t.Context(), map[string]uint64{}
	if log.Preset == control.PresetCache {
		keys := []string{}
		for e, err := range c.Cache(log.Name).List(ctx) {
			keys = append(keys, got(e, err)(t).Key)
		}
		for _, e := range got(c.Cache(log.Name).GetMany(ctx, keys...))(t) {
			found[tokenOf(e.Value)] = e.Version
		}
		return found
	}
	s := got(c.Subscribe(ctx, log.Name, client.FromEarliest(), client.UntilMark(), client.SkipLost()))(t)
	defer s.Close()
	for r, err := range s.Records(ctx) {
		if got(r, err)(t).Gap == nil || r.Value != nil {
			found[tokenOf(r.Value)] = r.Offset
		}
	}
	return found
}

// trim deletes all but the newest records of a stream. That decides only about those that the primary has.
func (p *pair) trim(log logInfo, keep int) {
	c := p.primary.connect()
	defer c.Close()
	records := p.read(c, log)
	offsets := slices.Sorted(maps.Values(records))
	if len(offsets) <= keep {
		return
	}
	before := offsets[len(offsets)-keep-1] + 1
	for token, offset := range records {
		p.decided[token] = p.decided[token] || offset < before
	}
	got(c.Trim(p.t.Context(), log.Name, client.TrimBeforeOffset(0, before)))(p.t)
}

// work settles up to so many jobs, and checks their dedup ids. It returns their tokens.
func (p *pair) work(at site, log logInfo, jobs int) (settled []string) {
	t, c := p.t, at.connect()
	defer c.Close()
	g := got(c.Queue(log.Name).Consume(t.Context(), "g"))(t)
	defer g.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	for m, err := range g.Messages(ctx) {
		if ctx.Err() != nil {
			break
		}
		token, id := tokenOf(got(m, err)(t).Value), m.DedupID()
		if other, seen := p.dedupIDs[id]; seen && other != token {
			t.Errorf("the dedup id %s names %s and %s", id, other, token)
		}
		p.dedupIDs[id] = token
		settled = append(settled, token)
		noError(t, m.Ack(t.Context()))
		if len(settled) == jobs {
			break
		}
	}
	return settled
}

// stored returns the tokens in the standby's directory.
func (p *pair) stored() tokens {
	synctest.Wait() // so that no file moves during the scan
	found := tokens{}
	p.scan(p.dir, found)
	return found
}

// scan adds the tokens in the files under a name.
func (p *pair) scan(name string, found tokens) {
	if got(p.fsys.Stat(name))(p.t).Dir {
		for _, entry := range got(p.fsys.List(name))(p.t) {
			p.scan(filepath.Join(name, entry), found)
		}
		return
	}
	for _, token := range tokenPattern.FindAll(got(disk.ReadFile(p.fsys, name))(p.t), -1) {
		found[string(token)] = true
	}
}

func (p *pair) wanted(token string) bool {
	log, _, _ := strings.Cut(token[1:], " ")
	return !p.decided[token] && !p.deletedLogs[log]
}

func (p *pair) wantAll(where string, expected, found tokens) {
	p.t.Helper()
	missing := slices.DeleteFunc(slices.Sorted(maps.Keys(expected)), func(token string) bool { return found[token] || !p.wanted(token) })
	if len(missing) > 0 {
		p.t.Fatalf("%s lacks records that no user deleted: %v", where, missing)
	}
}

// checkFiles checks that the standby's directory has lost nothing, if only in lost/.
func (p *pair) checkFiles() {
	p.t.Helper()
	found := p.stored()
	p.wantAll("the standby's directory", p.copied, found)
	maps.Copy(p.copied, found)
}

// noteCurrent waits for the standby, and expects it to serve all that the primary has.
func (p *pair) noteCurrent() {
	p.t.Helper()
	p.awaitCurrent()
	maps.Copy(p.servable, p.readAll(p.primary))
	p.checkFiles()
}

func (p *pair) readAll(at site) tokens {
	c, found := at.connect(), tokens{}
	defer c.Close()
	for _, log := range at.logs() {
		for token := range p.read(c, log) {
			found[token] = true
		}
	}
	return found
}

// drill promotes a copy of the standby by force, and checks what it serves.
func (p *pair) drill() {
	p.t.Helper()
	dir := p.t.TempDir()
	got(promote.Drill(p.t.Context(), p.fsys, p.dir, dir, promote.Options{Force: true}))(p.t)
	p.serve(dir)
}

// serve starts a node on a promoted directory, and checks what it serves.
func (p *pair) serve(dir string) {
	p.t.Helper()
	n := margaytest.Start(p.t, margaytest.With(func(c *node.Config) { c.Dir = dir }))
	defer n.Stop()
	at := siteOf(p.t, n)
	found := p.readAll(at)
	p.wantAll("the promoted standby", p.servable, found)
	maps.Copy(p.servable, found)
	// Its new jobs reuse offsets that the primary may have used, or will use.
	for _, log := range at.logs() {
		if log.Preset == control.PresetQueue {
			p.write(at, log, 5, 0)
			p.work(at, log, 0)
		}
	}
}
