// SPDX-License-Identifier: Apache-2.0

package powercut

import (
	"fmt"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/controlplane/offsets"
	"margay.dev/node"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire"
	"margay.dev/wire/await"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/session/sessiontest"
)

// The imported logs of a primary.
const (
	gappedStream = "gapped-stream"
	gappedCache  = "gapped-cache"
	gappedTiered = "gapped-tiered"
)

// gapped is a log whose offsets have gaps, and the readers that check it.
type gapped struct {
	t       *testing.T
	client  *client.Client
	name    string
	records []uint64 // their offsets
	end     uint64

	skipHasLosses bool // starts omits the offsets inside skips
}

// importedOffsets begin after a gap. They fill several segments, so that some skips are first or last in theirs.
var importedOffsets = []uint64{3, 4, 6, 7, 8, 11, 15, 16, 17, 19, 20, 1000, 1002, 1003}

const importedEnd = 1006

func keyAt(offset uint64) string { return fmt.Sprint("k", offset%2) }

// importLogs creates the gapped logs, and waits until the oldest records of the tiered one are only in objects.
func (p *primary) importLogs() {
	spec := control.LogSpec{SegmentBytes: new(int64(segmentBytes)), ImportSource: new("cluster/topic")}
	p.create(control.PresetStream, gappedStream, spec)
	p.create(control.PresetCache, gappedCache, spec)
	spec.Tiered, spec.LocalMaxBytes = new(true), spec.SegmentBytes
	p.create(control.PresetStream, gappedTiered, spec)
	_, lane := p.dialRaw()
	for _, name := range []string{gappedStream, gappedCache, gappedTiered} {
		info, err := p.client.Info(await.Within(p.t), name)
		must(p.t, err)
		var end uint64
		for _, offset := range importedOffsets {
			builder := batch.NewBuilder(batch.Limits{})
			must(p.t, builder.Add(batch.Record{Key: []byte(keyAt(offset)), Value: fmt.Appendf(nil, "%0*d", valueBytes, offset)}))
			b, err := builder.Build(0, 0, batch.None)
			must(p.t, err)
			must(p.t, lane.Call(&wire.Import{Log: info.ID, End: end, First: offset, Batch: b}, &wire.Published{}))
			end = offset + 1
		}
		must(p.t, lane.Call(&wire.Import{Log: info.ID, End: end, First: importedEnd}, &wire.Published{}))
	}
	time.Sleep(upkeepTime)
}

// dialRaw returns an authenticated connection and its control lane, for frames that the client does not send.
func (p *primary) dialRaw() (session.Conn, *session.Lane) {
	ctx := await.Within(p.t)
	conn, err := p.Network().DialQUIC(ctx, p.Address(), p.source.TLS, session.Config{})
	must(p.t, err)
	p.t.Cleanup(func() { _ = conn.Close(0, "") })
	lane, err := session.Greet(ctx, conn, "test", sessiontest.Features)
	must(p.t, err)
	issued, err := p.source.REST.Token(ctx)
	must(p.t, err)
	must(p.t, lane.Call(&wire.Auth{Token: issued.Token}, &wire.AuthOk{}))
	conn.SetMaxFrame(wire.MaxFrame)
	return conn, lane
}

// starts returns each offset of the log's short gaps, the ends of its long ones, and the offset after each.
func (g *gapped) starts() (offsets []uint64) {
	var from uint64
	for _, to := range append(slices.Clone(g.records), g.end) {
		if from < to {
			offsets = append(offsets, from, to)
			if !g.skipHasLosses {
				offsets = append(offsets, from+1, from+(to-from)/2, to-1)
			}
		}
		from = to + 1
	}
	slices.Sort(offsets)
	return slices.Compact(offsets)
}

// from returns the offsets of the records from one on. If key is not empty, they must have it.
func (g *gapped) from(start uint64, key string) []uint64 {
	return slices.DeleteFunc(slices.Clone(g.records), func(offset uint64) bool {
		return offset < start || (key != "" && keyAt(offset) != key)
	})
}

func (g *gapped) want(what string, got, want []uint64) {
	g.t.Helper()
	if !slices.Equal(got, want) {
		g.t.Fatalf("%s of %s: got the offsets %v, want %v", what, g.name, got, want)
	}
}

// read returns the offsets that a subscription delivers up to the log's end. It must report no gap.
func (g *gapped) read(opts ...client.SubscribeOption) (offsets []uint64) {
	g.t.Helper()
	s, err := g.client.Subscribe(await.Within(g.t), g.name, append(opts, client.UntilMark())...)
	must(g.t, err)
	defer s.Close()
	for r, err := range s.Records(await.Within(g.t)) {
		if must(g.t, err); r.Gap != nil {
			g.t.Fatalf("%s has the gap %+v", g.name, r.Gap)
		}
		offsets = append(offsets, r.Offset)
	}
	if gaps := s.PendingGaps(); len(gaps) > 0 || s.Lag() > 0 {
		g.t.Fatalf("%s ends with the gaps %+v and a lag of %d", g.name, gaps, s.Lag())
	}
	return offsets
}

func (g *gapped) checkSubscriptions() {
	g.t.Helper()
	g.want("a replay", g.read(client.FromEarliest()), g.records)
	g.want("a replay by time", g.read(client.FromTime(time.Now().Add(-time.Hour))), g.records)
	for _, start := range g.starts() {
		g.want(fmt.Sprint("a subscription from ", start), g.read(client.FromOffset(0, start)), g.from(start, ""))
		g.want(fmt.Sprint("a filter from ", start), g.read(client.FromOffset(0, start), client.KeyExact("k1")), g.from(start, "k1"))
		cursor := client.Durable(fmt.Sprint("from-", start))
		created, err := g.client.Subscribe(await.Within(g.t), g.name, cursor, client.FromOffset(0, start))
		must(g.t, err)
		created.Close()
		g.want(fmt.Sprint("a cursor at ", start), g.read(cursor), g.from(start, ""))
	}
}

// fetch returns the offsets that a Kafka consumer gets from a start to the log's end.
func (g *gapped) fetch(p *primary, start uint64) (offsets []uint64) {
	g.t.Helper()
	for at := int64(start); at < int64(g.end); {
		partition := kmsg.NewFetchRequestTopicPartition()
		partition.FetchOffset, partition.PartitionMaxBytes = at, 1<<20
		request := kmsg.NewPtrFetchRequest()
		request.Version, request.MinBytes, request.MaxWaitMillis = 11, 1, 10_000
		request.Topics = []kmsg.FetchRequestTopic{{Topic: g.name, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
		response := p.askKafka(request).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: at}, &response, kgo.DefaultDecompressor(), nil)
		if got.Err != nil || next <= at {
			g.t.Fatalf("a fetch of %s at %d moves to %d: %v", g.name, at, next, got.Err)
		}
		for _, r := range got.Records {
			offsets = append(offsets, uint64(r.Offset))
		}
		at = next
	}
	return offsets
}

func (g *gapped) checkFetches(p *primary) {
	g.t.Helper()
	for _, start := range g.starts() {
		g.want(fmt.Sprint("a Kafka fetch from ", start), g.fetch(p, start), g.from(start, ""))
	}
}

func (g *gapped) checkWatches() {
	g.t.Helper()
	for _, start := range g.starts() {
		want := g.from(start, "")
		if start == 0 || len(want) == 0 { // no version is below the first, and nothing would end the wait
			continue
		}
		w, err := g.client.Cache(g.name).Watch(await.Within(g.t), client.FromVersion(start))
		must(g.t, err)
		var got []uint64
		for c, err := range w.Changes(await.Within(g.t)) {
			if must(g.t, err); c.Kind != client.Put {
				g.t.Fatalf("a watch of %s from %d got %+v", g.name, start, c.Kind)
			}
			if got = append(got, c.Entry.Version-1); len(got) == len(want) {
				break
			}
		}
		w.Close()
		g.want(fmt.Sprint("a watch from ", start), got, want)
	}
}

func (g *gapped) peek(opts ...client.FindOption) (offsets []uint64) {
	g.t.Helper()
	found, err := g.client.Queue(g.name).Peek(await.Within(g.t), 100, opts...)
	must(g.t, err)
	for _, r := range found {
		offsets = append(offsets, r.Offset)
	}
	return offsets
}

// checkGroups moves a group with a filter and one without to each start. Both reject their first message.
func (g *gapped) checkGroups() {
	g.t.Helper()
	g.want("a listing", g.peek(), g.records)
	for key, filter := range map[string]*client.KeyFilter{"": nil, "k1": client.MatchKeys("k1")} {
		group := g.client.Queue(g.name).Group("g" + key)
		must(g.t, group.Ensure(await.Within(g.t), client.GroupConfig{Filter: filter}))
		for _, start := range g.starts() {
			must(g.t, group.Seek(await.Within(g.t), client.PlaceOffset(0, start)))
			g.drain(group, g.from(start, key), fmt.Sprintf("group %s from %d", group.Name(), start))
		}
		must(g.t, group.Delete(await.Within(g.t)))
	}
}

func (g *gapped) drain(group *client.Group, want []uint64, what string) {
	g.t.Helper()
	ctx := await.Within(g.t)
	g.want("the listing of "+what, g.peek(client.OfGroup(group.Name())), want)
	info, err := group.Info(ctx)
	if must(g.t, err); (info.Exact && info.Ready != uint64(len(want))) || info.Ready > g.end {
		g.t.Fatalf("%s of %s has %d ready messages, want %d", what, g.name, info.Ready, len(want))
	}
	consumer, err := g.client.Queue(g.name).Consume(ctx, group.Name())
	must(g.t, err)
	defer consumer.Close()
	if len(want) > 0 {
		g.want(what, g.settle(consumer, len(want)), want)
		g.want("the dead letters of "+what, g.peek(client.OfGroup(group.Name()), client.InState(client.Dead)), want[:1])
		_, err = group.DiscardAll(ctx)
		must(g.t, err)
	}
	await.True(g.t, what+" to reach the end", func() bool {
		info, err = group.Info(ctx)
		return err == nil && info.Shards[0].Next == g.end
	})
	if info.Ready+info.Totals.Lost > 0 {
		g.t.Fatalf("%s of %s ends with %+v", what, g.name, info)
	}
}

// settle rejects the first of n messages, and acks the others.
func (g *gapped) settle(consumer *client.Consumer, n int) (offsets []uint64) {
	g.t.Helper()
	ctx := await.Within(g.t)
	var settlements []*client.Settlement
	for m, err := range consumer.Messages(ctx) {
		must(g.t, err)
		if len(offsets) == 0 {
			settlements = append(settlements, m.RejectAsync("the first"))
		} else {
			settlements = append(settlements, m.AckAsync())
		}
		if offsets = append(offsets, m.Offset); len(offsets) == n {
			break
		}
	}
	for _, s := range settlements {
		must(g.t, s.Wait(ctx))
	}
	return offsets
}

// checkCompacted checks the keys of a cache, and that a replay from each start ends with their records.
func (g *gapped) checkCompacted() {
	g.t.Helper()
	var newest []uint64
	for e, err := range g.client.Cache(g.name).List(await.Within(g.t)) {
		must(g.t, err)
		newest = append(newest, e.Version-1)
	}
	g.want("the keys", newest, g.records[len(g.records)-2:])
	for _, start := range g.starts() {
		got := g.read(client.FromOffset(0, start))
		live := slices.DeleteFunc(slices.Clone(newest), func(offset uint64) bool { return offset < start })
		g.want(fmt.Sprint("the end of a replay from ", start), got[max(len(got)-len(live), 0):], live)
	}
}

// checkSkipNote requires that a repair would know of the skips, even if they were copied with their segments.
func (g *gapped) checkSkipNote(dir string) {
	g.t.Helper()
	info, err := g.client.Info(await.Within(g.t), g.name)
	must(g.t, err)
	marker := storage.MarkerOf(path.Join(dir, "shards", info.ID.String(), "0"))
	if noted, err := storage.ReadSkipNote(vfs.OS(), marker); err != nil || noted <= g.end {
		g.t.Errorf("the skip note of %s has offset %d: %v", g.name, noted, err)
	}
}

// checkImported runs every kind of reader on the logs of importLogs.
func (p *primary) checkImported() {
	p.t.Helper()
	log := func(name string) *gapped {
		return &gapped{t: p.t, client: p.client, name: name, records: importedOffsets, end: importedEnd}
	}
	for _, name := range []string{gappedStream, gappedTiered} {
		log(name).checkSubscriptions()
		log(name).checkFetches(p)
		log(name).checkGroups()
		log(name).checkSkipNote(p.Dir())
	}
	log(gappedStream).checkWatches() // a tiered stream has none
	log(gappedCache).checkCompacted()
}

// startOn starts a node on a copy of a directory.
func startOn(t *testing.T, fsys vfs.FS, dir string, opts ...margaytest.Option) *primary {
	t.Helper()
	opts = append(opts, withKafka, func(cfg *node.Config) { export(t, fsys, dir, cfg.Dir) })
	p := &primary{Node: margaytest.Start(t, opts...), t: t}
	p.connect()
	return p
}

func TestReadersPassImportedSkips(t *testing.T) { inVirtualTime(t, testReadersPassImportedSkips) }

func testReadersPassImportedSkips(t *testing.T) {
	p := startPrimary(t, withKafka)
	p.importLogs()
	p.checkImported()
}

func TestLiveSubscriberLearnsOfASkip(t *testing.T) { inVirtualTime(t, testLiveSubscriberLearnsOfASkip) }

func testLiveSubscriberLearnsOfASkip(t *testing.T) {
	p := startPrimary(t)
	p.create(control.PresetStream, gappedStream, control.LogSpec{ImportSource: new("cluster/topic")})
	info, err := p.client.Info(await.Within(t), gappedStream)
	must(t, err)
	conn, first := p.dialRaw()
	lane, err := conn.OpenLane(await.Within(t))
	must(t, err)
	must(t, lane.Call(&wire.Subscribe{Log: info.ID, Shards: []wire.Start{{Kind: wire.StartLatest}}}, &wire.Subscribed{}))
	began := time.Now()
	must(t, first.Call(&wire.Import{Log: info.ID, First: 7}, &wire.Published{}))
	h, err := lane.ReadHeader()
	must(t, err)
	body, err := lane.AppendBody(nil)
	must(t, err)
	var at wire.Progress
	if err := at.Parse(body); err != nil || h.Type != wire.TypeProgress || at.Next != 7 || time.Since(began) > time.Second {
		t.Errorf("after %v, got %v %+v", time.Since(began), h.Type, at)
	}
}

// copyMethods return a disk and the directory in which a copy of the primary has become a node's.
var copyMethods = map[string]func(p *primary) (*memfs.FS, string){
	"restore": func(p *primary) (*memfs.FS, string) {
		d := memfs.New(nil)
		p.backUp(d, fullDir, nil)
		restore(p.t, importer{faultfs.Wrap(d), p.t}, fullDir)
		return d, restoredDir
	},
	"promotion": func(p *primary) (*memfs.FS, string) {
		d := p.copyOnce()
		promoteOnce(p.t, d)
		return d, standbyDir
	},
}

func TestCopySkipsOffsets(t *testing.T) {
	for name, takeCopy := range copyMethods {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				p := startPrimary(t)
				p.importLogs()
				p.write(2, cache)
				for offset := range uint64(2) {
					_, err := p.client.Publisher(stream).Publish(await.Within(t), client.Record{Key: []byte(keyAt(offset)), Value: []byte("v")})
					must(t, err)
				}
				before := offsets.Floor(time.Now())
				d, dir := takeCopy(p)
				after := offsets.Floor(time.Now())
				p.Stop()
				p = startOn(t, d, dir)
				p.checkImported() // an import must continue where it was
				c := p.client

				version, err := c.Cache(cache).Put(await.Within(t), "k", []byte("v"))
				must(t, err)
				unwritten, err := c.Publisher(tiered).Publish(await.Within(t), client.Record{})
				must(t, err)
				first := unwritten.Offset
				if first < before || first > after || version != first+1 {
					t.Fatalf("the first version is %d, and an empty log begins at %d", version, unwritten.Offset)
				}
				restored := &gapped{t: t, client: c, name: stream, records: []uint64{0, 1}, end: first}
				restored.want("a replay", restored.read(client.FromEarliest()), restored.records)
				for range 2 { // one of each key: a filtered subscription ends at its last record
					_, err = c.Publisher(stream).Publish(await.Within(t), client.Record{Key: []byte(keyAt(restored.end)), Value: []byte("v")})
					must(t, err)
					restored.records = append(restored.records, restored.end)
					restored.end++
				}
				restored.checkFetches(p)
				restored.skipHasLosses = true // only Kafka's consumers start inside it without being told
				restored.checkSubscriptions()
				restored.checkWatches()
				group := c.Queue(stream).Group("g")
				must(t, group.Ensure(await.Within(t), client.GroupConfig{From: client.PlaceEarliest()}))
				restored.drain(group, restored.records, "a group")
			})
		})
	}
}
