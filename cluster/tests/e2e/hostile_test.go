// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"testing"

	"margay.dev/cluster/process"
	"margay.dev/wire"
	"margay.dev/wire/await"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/session/sessiontest"
)

// hostileGrowth is the most memory that all hostile connections together may add.
const hostileGrowth = 50 << 20

// Connections declare a frame size and send nothing more, before and after authenticating. Those
// over the frame limit are closed. None uses memory or affects other clients.
func TestDeclaredFrameSizesUseNoMemory(t *testing.T) {
	t.Parallel()
	connections := 60
	if !testing.Short() {
		connections = 200
	}
	p := process.Start(t, process.Config{})
	create(t, p, control.StreamSpec{Name: "s"})
	bystander := p.Connect().Publisher("s")
	publish(t, bystander, "k", "before")
	sizes := []uint32{0, 1, wire.MaxFrameBeforeAuth, wire.MaxFrameBeforeAuth + 1, wire.MaxFrame, wire.MaxFrame + 1, 0x7fffffff, 0xffffffff}
	type peer struct {
		conn session.Conn
		lane *session.Lane
		size uint32
		most uint32 // the frame limit for this connection
	}
	declare := func(x peer) {
		if err := x.lane.Write(announce(x.size)); err != nil {
			t.Fatal(err)
		}
	}
	var peers []peer
	for i := range connections / 2 {
		conn := rawConn(t, p)
		authenticate(t, p, conn)
		peers = append(peers, peer{conn, openLane(t, conn), sizes[i%len(sizes)], wire.MaxFrame})
	}
	before := used(t, p)
	for _, x := range peers {
		declare(x)
	}
	// These declare at once, because the node closes a connection that does not authenticate in time.
	for i := range connections / 2 {
		conn := rawConn(t, p)
		x := peer{conn, openLane(t, conn), sizes[i%len(sizes)], wire.MaxFrameBeforeAuth}
		// Before authentication only the first lane is served, once it has sent something.
		ask(t, x.lane, wire.NewHello("e2e", 0), &wire.HelloOk{})
		declare(x)
		peers = append(peers, x)
	}
	for _, x := range peers {
		if x.size <= x.most {
			continue
		}
		what := fmt.Sprintf("the close of a connection that announced %#x bytes with a limit of %#x", x.size, x.most)
		await.True(t, what, func() bool { return x.conn.Err() != nil })
		if !sessiontest.ClosedWith(x.conn, code.Protocol) {
			t.Errorf("%#x bytes: the connection ended with %v", x.size, x.conn.Err())
		}
	}
	publish(t, bystander, "k", "after")
	after := used(t, p)
	t.Logf("usage before: %v; with %d hostile headers: %v", before, connections, after)
	if grown := after.rss - before.rss; grown > hostileGrowth && !process.RaceDetector() {
		t.Errorf("%d headers made the node grow by %.1f MiB", connections, grown/(1<<20))
	}
}

func announce(size uint32) []byte {
	h := wire.AppendHeader(nil, wire.Header{Type: wire.TypePublish, Corr: 1})
	binary.LittleEndian.PutUint32(h[4:], size)
	return h
}

// A batch that declares more than it contains is refused, even with a valid checksum, and its
// connection stays open.
func TestDeclaredBatchSizesUseNoMemory(t *testing.T) {
	t.Parallel()
	p := process.Start(t, process.Config{})
	create(t, p, control.StreamSpec{Name: "s"})
	conn := rawConn(t, p)
	authenticate(t, p, conn)
	lane := openLane(t, conn)
	cc := p.Context()
	var info wire.LogInfo
	ask(t, lane, &wire.Lookup{Name: control.FullName(cc.Tenant, cc.Namespace, "s")}, &info)
	const atSize, atCount, atPlain, atMeta = 52, 60, 88, 92
	before := used(t, p)
	for name, edit := range map[string]func(b []byte){
		"2^31 records":           func(b []byte) { binary.LittleEndian.PutUint32(b[atCount:], 1<<31) },
		"a body of 4 GiB":        func(b []byte) { binary.LittleEndian.PutUint32(b[atPlain:], 1<<32-1) },
		"meta of 4 GiB":          func(b []byte) { binary.LittleEndian.PutUint32(b[atMeta:], 1<<32-1) },
		"meta beyond the end":    func(b []byte) { binary.LittleEndian.PutUint32(b[atMeta:], uint32(len(b))) },
		"a batch of 4 GiB":       func(b []byte) { binary.LittleEndian.PutUint32(b[atSize:], 1<<32-1) },
		"a key beyond the end":   func(b []byte) { copy(b[batch.HeaderSize+2:], "\xff\xff\x7f") },
		"a value beyond the end": func(b []byte) { copy(b[batch.HeaderSize+5:], "\xff\xff\xff\xff\x0f") },
	} {
		b := claiming(t, edit)
		if err := lane.SendFrame(1, &wire.Publish{Log: info.Log, Batch: b}); err != nil {
			t.Fatal(err)
		}
		h, body := readFrame(t, lane)
		var e wire.Error
		if h.Type != wire.TypeError || e.Parse(body) != nil || e.Class != code.ClassFatal {
			t.Errorf("%s: got %v %+v, want a fatal error", name, h.Type, e)
		}
	}
	var ok wire.Published
	ask(t, lane, &wire.Publish{Log: info.Log, Batch: claiming(t, func([]byte) {})}, &ok)
	if ok.BaseOffset != 0 {
		t.Errorf("the valid batch after the invalid ones got offset %d, want 0", ok.BaseOffset)
	}
	if grown := used(t, p).rss - before.rss; grown > hostileGrowth && !process.RaceDetector() {
		t.Errorf("false size fields made the node grow by %.1f MiB", grown/(1<<20))
	}
}

// claiming returns an edited batch of one record, with a valid checksum.
func claiming(t *testing.T, edit func([]byte)) batch.Batch {
	t.Helper()
	bl := batch.NewBuilder(batch.Limits{})
	if err := bl.Add(batch.Record{Key: []byte("key"), Value: []byte("0123456789"), Timestamp: 1}); err != nil {
		t.Fatal(err)
	}
	b, err := bl.Build(0, 0, batch.None)
	if err != nil {
		t.Fatal(err)
	}
	edit(b)
	binary.LittleEndian.PutUint32(b[48:], crc32.Checksum(b[52:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}
