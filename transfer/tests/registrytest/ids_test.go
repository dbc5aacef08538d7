// SPDX-License-Identifier: Apache-2.0

package registrytest

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"margay.dev/client"
	"margay.dev/cluster/tests/bubble"
	"margay.dev/node"
	"margay.dev/transfer/backup"
	"margay.dev/transfer/copies"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/promote"
	"margay.dev/transfer/standby"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

var seeds = flag.Uint64("seeds", 1, "runs of TestIDsKeepTheirMeaning")

// ledger holds what the sites have acknowledged.
type ledger struct {
	t        *testing.T
	mu       sync.Mutex
	texts    map[int]string            // by id
	versions map[sr.SubjectVersion]int // the ids, at the primary
}

func (l *ledger) note(id int, text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if old, known := l.texts[id]; known && old != text {
		l.t.Errorf("id %d has named %s and %s", id, old, text)
	}
	l.texts[id] = text
}

func (l *ledger) noteVersion(s sr.SubjectSchema) {
	l.note(s.ID, s.Schema.Schema)
	l.mu.Lock()
	defer l.mu.Unlock()
	at := sr.SubjectVersion{Subject: s.Subject, Version: s.Version}
	if old, known := l.versions[at]; known && old != s.ID {
		l.t.Errorf("%v has had the ids %d and %d", at, old, s.ID)
	}
	l.versions[at] = s.ID
}

// produce registers schemas, of which other producers register some too, and publishes a record with each id.
func produce(ctx context.Context, cl *sr.Client, p *client.Publisher, rng *rand.Rand, l *ledger) {
	for ctx.Err() == nil {
		schema := record(fmt.Sprint("f", rng.IntN(400)))
		created, err := cl.CreateSchema(ctx, fmt.Sprint("s", rng.IntN(2)), schema)
		if code := codeOf(err); code > 0 && code != 50301 {
			l.t.Errorf("register: %v", err)
		}
		if err == nil {
			l.noteVersion(created)
			// An error leaves the outcome open, which is all that the checks assume.
			p.Publish(ctx, client.Record{Value: append(binary.BigEndian.AppendUint32([]byte{0}, uint32(created.ID)), schema.Schema...)})
		}
		time.Sleep(time.Duration(rng.IntN(100)) * time.Millisecond)
	}
}

func (c cluster) source() *copies.Client {
	dialer := c.b.Network.Dialer(c.b.Network.NewHost())
	return &copies.Client{REST: c.entry.API(), TLS: trust(c.entry.Context()), Timeout: 5 * time.Second, Wait: time.Minute, Connect: dialer.DialQUIC}
}

// Producers register schemas at all nodes, while the registry's leader is killed, a backup is taken and a standby
// stops. Both copies then become sites of their own, which have lost the later schemas.
func TestIDsKeepTheirMeaning(t *testing.T) {
	for seed := range *seeds {
		bubble.Run(t, seed, testIDsKeepTheirMeaning)
	}
}

func testIDsKeepTheirMeaning(t *testing.T, b *bubble.Bubble) {
	c, rng := startJoined(t, b), b.Rand("test")
	c.entry.Create(control.StreamSpec{Name: "records", Replicas: new(3)})
	l := &ledger{t: t, texts: map[int]string{}, versions: map[sr.SubjectVersion]int{}}
	pause := func() { time.Sleep(time.Duration(300+rng.IntN(700)) * time.Millisecond) }

	var workers sync.WaitGroup
	defer workers.Wait()
	producing, stopProducers := context.WithCancel(t.Context())
	defer stopProducers()
	following, stopStandby := context.WithCancel(producing)
	defer stopStandby()
	publisher := c.entry.Connect().Publisher("records")
	for i := range 4 {
		cl, rng := c.owner(), b.Rand(fmt.Sprint("producer", i))
		workers.Go(func() { produce(producing, cl, publisher, rng, l) })
	}
	standbyDir, source := t.TempDir(), c.source()
	workers.Go(func() {
		if err := standby.Run(following, disk.OS(), standbyDir, standby.Options{Source: source}); err != nil {
			t.Errorf("run the standby: %v", err)
		}
	})

	pause()
	leader := c.nodes[got(cacheShard(t, c.entry.API()))(t).Leader]
	leader.Kill()
	time.Sleep(5 * time.Second)
	leader.Boot()
	pause()
	taken := got(backup.Take(t.Context(), slowly(c.source()), disk.OS(), t.TempDir(), backup.Options{}, new(backup.Progress)))(t)
	pause()
	stopStandby()
	pause()
	stopProducers()
	workers.Wait()

	all := got(c.owner().AllSchemas(t.Context()))(t)
	for _, s := range all {
		l.noteVersion(s)
	}
	same(t, len(l.versions), len(all)) // none is lost

	restoredDir := t.TempDir()
	noError(t, taken.Restore(t.Context(), backup.Target{Dir: restoredDir}, new(backup.Progress), new(backup.Progress)))
	got(promote.Run(t.Context(), disk.OS(), standbyDir, promote.Options{}))(t)
	for _, n := range c.nodes {
		n.Stop()
	}
	l.checkCopy(restoredDir, true)
	l.checkCopy(standbyDir, false)
}

// slowly delays a backup's connections, so that producers register and publish between its shards.
func slowly(c *copies.Client) *copies.Client {
	connect := c.Connect
	c.Connect = func(ctx context.Context, address string, t *tls.Config, cfg session.Config) (session.Conn, error) {
		time.Sleep(300 * time.Millisecond)
		return connect(ctx, address, t, cfg)
	}
	return c
}

// checkCopy serves a directory. If complete is set, it must have the schema of each of its records.
func (l *ledger) checkCopy(dir string, complete bool) {
	t, ctx := l.t, l.t.Context()
	n, s := startNode(t, func(c *node.Config) { c.Dir = dir })
	defer n.Stop()
	cl := s.owner()
	kept := map[int]bool{}
	for _, schema := range got(cl.AllSchemas(ctx))(t) {
		l.note(schema.ID, schema.Schema.Schema)
		kept[schema.ID] = true
	}
	if len(kept) == 0 || len(kept) == len(l.texts) {
		t.Errorf("the copy has %d of %d schemas", len(kept), len(l.texts))
	}
	// New schemas take no lost id, and the lost ones get theirs back.
	lost := maps.Clone(l.texts)
	maps.DeleteFunc(lost, func(id int, _ string) bool { return kept[id] })
	for i := range len(lost) {
		schema := record(fmt.Sprint("new", i))
		if id := got(cl.RegisterSchema(ctx, "s0", schema, -1, -1))(t); l.texts[id] != "" {
			t.Errorf("id %d was reused", id)
		}
	}
	for id, text := range lost {
		same(t, got(cl.RegisterSchema(ctx, "s0", sr.Schema{Schema: text}, -1, -1))(t), id)
	}

	sub := got(n.Connect().Subscribe(ctx, "records", client.FromEarliest(), client.UntilMark()))(t)
	defer sub.Close()
	records := 0
	for rec, err := range sub.Records(ctx) {
		noError(t, err)
		records++
		id := int(binary.BigEndian.Uint32(rec.Value[1:]))
		same(t, got(cl.SchemaTextByID(ctx, id))(t), string(rec.Value[5:]))
		if complete && !kept[id] {
			t.Errorf("record %d has the id %d, which the backup lacks", rec.Offset, id)
		}
	}
	if records < 20 {
		t.Errorf("the copy has only %d records", records)
	}
}
