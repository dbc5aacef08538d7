// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/process"
	"margay.dev/router/hash"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session/sessiontest"
)

// A short write fails and leaves nothing. The other shard is still served, the next record reuses
// the offset, and no partial record precedes new ones, even after a restart (S2, S3).
func TestShortWriteLeavesNothing(t *testing.T) {
	t.Parallel()
	p := process.Start(t, process.Config{})
	stream := create(t, p, control.StreamSpec{Name: "short", Shards: new(2)})
	c := p.Connect(client.WithDeliveryTimeout(patience))
	pub := c.Publisher("short")
	here, there := keyOf(0, 2), keyOf(1, 2)
	history := map[string]string{} // value of each acknowledged record, by position
	keep := func(ack client.Ack, value string) {
		t.Helper()
		at := fmt.Sprintf("%d/%d", ack.Shard, ack.Offset)
		if other, ok := history[at]; ok {
			t.Errorf("%s was acknowledged for %.20q and for %.20q", at, other, value)
		}
		history[at] = value
	}

	p.Limit(process.FileSize, 512<<10)
	big := strings.Repeat("big ", 256<<10)
	impatient := c.Publisher("short", client.WithoutIdempotence(), client.WithDeliveryTimeout(2*time.Second))
	ack, err := impatient.Publish(within(t), record(here, big))
	if err == nil {
		t.Fatalf("1 MiB was acknowledged at %+v in a file of at most 512 KiB", ack)
	}
	if e := client.AsError(err); e == nil || errors.Is(err, code.Internal) {
		t.Errorf("the publish failed with %v, want a specific error", err)
	}
	t.Logf("the failed publish: %v", err)
	if size := bytesOf(t, segments(t, p, stream)); size > 64<<10 {
		t.Errorf("the segments have %d bytes, want the partly written batch truncated", size)
	}
	for i := range 5 {
		value := fmt.Sprintf("there %d", i)
		keep(publish(t, pub, there, value), value)
	}
	p.Unlimit(process.FileSize)
	for i := range 5 {
		value := fmt.Sprintf("here %d", i)
		keep(publish(t, pub, here, value), value)
	}
	check := func(when string) {
		t.Helper()
		found, next := map[string]string{}, map[uint32]uint64{}
		for _, rec := range readAll(t, c, "short") {
			found[fmt.Sprintf("%d/%d", rec.Shard, rec.Offset)] = string(rec.Value)
			if rec.Offset != next[rec.Shard] {
				t.Errorf("%s: shard %d skips from offset %d to %d, want no offset used by a failed publish", when, rec.Shard, next[rec.Shard], rec.Offset)
			}
			next[rec.Shard] = rec.Offset + 1
		}
		for at, value := range history {
			if found[at] != value {
				t.Errorf("%s: %s holds %.20q, want the acknowledged %.20q", when, at, found[at], value)
			}
			delete(found, at)
		}
		for at, value := range found {
			if refusedOutright(err) || value != big {
				t.Errorf("%s: %s holds %.20q, which was not acknowledged", when, at, value)
			}
		}
	}
	check("at once")
	p.Kill()
	p.Start()
	check("after a restart")
	for i := range 5 {
		value := fmt.Sprintf("later %d", i)
		keep(publish(t, pub, here, value), value)
	}
	check("after more records")
}

func refusedOutright(err error) bool {
	e := client.AsError(err)
	return e != nil && e.Class != client.Unknown
}

// keyOf finds a key that belongs to a shard.
func keyOf(shard uint32, shards int) string {
	for i := 0; ; i++ {
		if key := fmt.Sprintf("key-%d", i); hash.Murmur2Shard([]byte(key), shards) == shard {
			return key
		}
	}
}

// holdConnections opens idle connections to the node's HTTP port.
func holdConnections(t *testing.T, p *process.Process, n int) {
	t.Helper()
	for range n {
		conn, err := net.Dial("tcp", strings.TrimPrefix(p.HTTP(), "http://"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
	}
}

// A node with more shards than descriptors serves all of them, also after a restart, and loses
// nothing (S2, R5).
func TestOutOfDescriptors(t *testing.T) {
	t.Parallel()
	if sessiontest.Transport() == "tls" {
		t.Skip("over TLS each lane needs a descriptor, which exceeds this limit; see TestSocketsAreBounded in session")
	}
	const limit = 256
	shards := map[string]uint32{"old": 32, "new": 300}
	p := process.Start(t, process.Config{Wrap: process.Ulimit("-n", limit)})
	acked := map[string][]string{}
	publishToAll := func(stream string) {
		t.Helper()
		c := p.Connect(client.WithDeliveryTimeout(patience))
		defer c.Close()
		publisher, n := c.Publisher(stream), shards[stream]
		var pending []client.Future
		for i := range n {
			value := fmt.Sprintf("%05d %s", len(acked[stream]), strings.Repeat("x", 3000))
			pending = append(pending, publisher.PublishAsync(within(t), record(keyOf(i, int(n)), value)))
			acked[stream] = append(acked[stream], value)
		}
		for _, future := range pending {
			if _, err := future.Wait(within(t)); err != nil {
				t.Fatalf("publish to %s: %v", stream, err)
			}
		}
	}
	for _, stream := range []string{"old", "new"} {
		create(t, p, control.StreamSpec{Name: stream, Shards: new(int(shards[stream])), SegmentBytes: new(int64(4 << 10))})
		publishToAll(stream)
	}
	m, err := p.Metrics()
	if share := m["margay_open_logs_limit"]; err != nil || m["process_max_fds"] != limit || share == 0 || m["margay_open_logs"] <= share {
		t.Errorf("metrics show %v logs on %v of %v descriptors (%v)", m["margay_open_logs"], share, m["process_max_fds"], err)
	}
	publishToAll("new")
	p.Kill()

	p = process.Start(t, process.Config{Data: p.Data(), Wrap: process.Ulimit("-n", limit)})
	c := p.Connect()
	for stream := range shards {
		publishToAll(stream)
	}
	holdConnections(t, p, 200) // these use descriptors too, without authentication
	for stream, want := range acked {
		got := values(readAll(t, c, stream))
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("the %d records of %s differ from the %d acknowledged", len(got), stream, len(want))
		}
	}
}
