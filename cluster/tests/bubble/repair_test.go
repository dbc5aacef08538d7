// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"bytes"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

const segmentedRecords = 24

func segmentedValue(i int) []byte { return fmt.Appendf(nil, "%01000d", i) }

// fillSegments creates "s" with several sealed segments.
func (x *brokers) fillSegments(preset string) {
	x.create(preset, control.LogSpec{SegmentBytes: new(int64(4 << 10))})
	p := x.Connect().Publisher("s")
	for i := range segmentedRecords {
		must(p.Publish(x.t.Context(), client.Record{Key: fmt.Append(nil, i), Value: segmentedValue(i)}))(x.t)
	}
	time.Sleep(time.Second)
}

// segmentFiles returns the segment files of a broker's only shard.
func (x *brokers) segmentFiles(n *Node) []string {
	return slices.DeleteFunc(list(x.t, n.disk, n.cfg.Dir+"/shards"), func(f string) bool { return path.Ext(f) != segment.Suffix })
}

// scanFile reads a segment file, and returns it with the position of its last batch.
func (x *brokers) scanFile(n *Node, name string) (data []byte, last int64, intact bool) {
	data = must(vfs.ReadFile(n.disk, name, 1<<24))(x.t)
	base, _, _ := segment.ParseName(path.Base(name))
	scan := must(segment.Read(bytes.NewReader(data), int64(len(data)), segment.Options{Base: base}))(x.t)
	entries := scan.Sparse.Sealed()
	if len(entries) > 0 {
		last = entries[len(entries)-1].Position
	}
	return data, last, scan.HeaderErr == nil && scan.Damage == nil
}

// flipBit damages a broker's i-th segment.
func (x *brokers) flipBit(n *Node, i int, where string) {
	name := x.segmentFiles(n)[i]
	data, last, _ := x.scanFile(n, name)
	pos := map[string]int64{"header": 20, "record": last - 200, "last batch": last + 10}[where]
	f := must(n.disk.OpenFile(name))(x.t)
	must(f.WriteAt([]byte{data[pos] ^ 1}, pos))(x.t)
	must(0, f.Close())(x.t)
}

func (x *brokers) isIntact(n *Node) bool {
	return !slices.ContainsFunc(x.segmentFiles(n), func(name string) bool {
		_, _, intact := x.scanFile(n, name)
		return !intact
	})
}

// readSegmented reads every record of "s" in the way of its preset.
func (x *brokers) readSegmented(preset string) {
	t, ctx, c := x.t, x.t.Context(), x.Connect()
	var next func(i int) []byte
	switch preset {
	case control.PresetCache:
		next = func(i int) []byte { return must(c.Cache("s").Get(ctx, fmt.Sprint(i)))(t).Value }
	case control.PresetQueue:
		g := must(c.Queue("s").Consume(ctx, "g"))(t)
		defer g.Close()
		next = func(int) []byte { return must(nextMessage(soon(t), g))(t).Value }
	default:
		s := must(c.Subscribe(ctx, "s", client.FromEarliest()))(t)
		defer s.Close()
		next = func(int) []byte { return must(firstRecord(soon(t), s))(t).Value }
	}
	for i := range segmentedRecords {
		if got := next(i); !bytes.Equal(got, segmentedValue(i)) {
			t.Fatalf("record %d is %q", i, bytes.TrimLeft(got, "0"))
		}
	}
}

func TestEveryCopyDamagedInADifferentSegment(t *testing.T) {
	// Opening a log finds damage in a header or a last batch. Damage in a record takes a read.
	for _, tc := range [][2]string{
		{control.PresetStream, "record"},
		{control.PresetCache, "record"},
		{control.PresetQueue, "record"},
		{control.PresetStream, "header"},
		{control.PresetCache, "last batch"},
		{control.PresetQueue, "last batch"},
	} {
		t.Run(tc[0]+"/"+tc[1], func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x := startBrokers(t, b)
				x.fillSegments(tc[0])
				names := []string{"b1", "b2", "b3"}
				for i, name := range names {
					x.nodes[name].Stop()
					x.nodes[name].cfg.ScrubRate, x.nodes[name].cfg.ScrubInterval = 1<<20, 30*time.Second
					x.flipBit(x.nodes[name], i+1, tc[1])
				}
				for _, name := range names {
					x.nodes[name].Boot()
				}
				waitUntil(t, "the shard has a leader", func() bool { time.Sleep(2 * time.Second); return x.shard().Leader != "" })
				x.readSegmented(tc[0])
				for _, name := range names {
					waitUntil(t, name+" is repaired", func() bool { return x.isIntact(x.nodes[name]) })
				}
				x.awaitOnline()
				for _, n := range x.nodes {
					if kept, _ := n.disk.List(n.cfg.Dir + "/lost"); len(kept) > 0 {
						t.Errorf("an intact copy was moved to lost/: %v", kept)
					}
				}
			})
		})
	}
}

func TestExcludedCopyIsKept(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.fillSegments(control.PresetStream)
		n := x.nodes["b1"]
		if n == x.leader() {
			n = x.nodes["b2"]
		}
		n.Stop()
		files := x.segmentFiles(n)
		x.flipBit(n, len(files)-1, "header") // the newest segment cannot be repaired
		n.Boot()
		waitUntil(t, "the copy is set aside", func() bool {
			return slices.ContainsFunc(list(t, n.disk, n.cfg.Dir), func(f string) bool {
				return strings.Contains(f, "/lost/") && path.Base(f) == path.Base(files[1])
			})
		})
		x.awaitOnline()
	})
}

func TestUnknownDamageIsRepairedBeforeCopiesAreDropped(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.fillSegments(control.PresetStream)
		for i, name := range []string{"b1", "b2", "b3"} {
			x.flipBit(x.nodes[name], i+1, "record")
		}
		must(x.api.Logs(control.PresetStream).Update(t.Context(), "default", "default", "s", 0, control.LogPatch{Replicas: new(1)}))(t)
		waitUntil(t, "one copy is left", func() bool {
			return len(x.shard().Replicas) == 1 && len(must(x.api.Moves(t.Context()))(t)) == 0
		})
		x.readSegmented(control.PresetStream)
	})
}
