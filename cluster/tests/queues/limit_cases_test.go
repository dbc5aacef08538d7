// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/shard"
	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func errOf[T any](_ T, err error) error { return err }

// boundary is a case in which try fails with the value bad and then succeeds with good.
func boundary[T any](rows string, c code.Code, names string, bad, good T, try func(*world, T) error) limitCase {
	return limitCase{rows: rows, code: c, names: names, reach: func(w *world) (error, error) { return try(w, bad), try(w, good) }}
}

func (w *world) tryPush(records ...client.Record) error {
	return errOf(w.q.PushBatch(w.promptly(), records...))
}

func (w *world) trySubscribe(o client.SubscribeOption) error {
	return errOf(w.c.Subscribe(w.promptly(), "q", o))
}

func (w *world) tryLastRecord(size int) (*client.LastRecord, error) {
	return w.c.LastRecord(w.promptly(), "q", client.Record{Value: make([]byte, size)}, time.Minute)
}

func requestLimits() []limitCase {
	type record = client.Record
	size := func(rows string, limit, framing int, build func(n int) record) limitCase {
		return boundary(rows, code.TooLarge, strconv.Itoa(limit), limit+1, limit-framing, func(w *world, n int) error { return w.tryPush(build(n)) })
	}
	return []limitCase{
		size("MaxRecord", batch.MaxRecord, batch.MaxRecord-1, func(n int) record { return record{Value: make([]byte, n)} }),
		size("MaxKey", batch.MaxKey, 0, func(n int) record { return record{Key: make([]byte, n)} }),
		size("MaxDedupID", batch.MaxDedupID, 0, func(n int) record { return record{DedupID: strings.Repeat("x", n)} }),
		size("MaxHeaders", batch.MaxHeaders, 0, func(n int) record { return record{Headers: slices.Repeat([]client.Header{{Key: "h"}}, n)} }),
		size("MaxHeaderBytes", batch.MaxHeaderBytes, 16, func(n int) record {
			return record{Headers: []client.Header{{Key: "h", Value: make([]byte, n)}}}
		}),
		boundary("MaxBatch", code.TooLarge, "batch", 128, 1, func(w *world, n int) error {
			return w.tryPush(slices.Repeat([]record{{Value: make([]byte, 64<<10)}}, n)...)
		}),
		boundary("MaxRecords", code.TooLarge, "batch", batch.MaxRecords+1, batch.MaxRecords, func(w *world, n int) error {
			return w.tryPush(make([]record, n)...)
		}),
		boundary("MaxLast", code.TooLarge, "last", batch.MaxLast, batch.MaxLast-256, func(w *world, n int) error { return errOf(w.tryLastRecord(n)) }),
		boundary("maxQueueRecords", code.TooLarge, "1048576", client.QueueLimits(1<<20+1, 0), client.QueueLimits(1<<20, 0), (*world).trySubscribe),
		boundary("maxQueueBytes", code.TooLarge, "67108864", client.QueueLimits(0, 64<<20+1), client.QueueLimits(0, 64<<20), (*world).trySubscribe),
		boundary("minLockTTL", code.BadRequest, "2s", 2*time.Second-1, 2*time.Second, func(w *world, ttl time.Duration) error {
			name := fmt.Sprint("locks-", ttl.Milliseconds())
			w.must(errOf(w.n.API().CreateCache(w.promptly(), "default", "default", control.CacheSpec{Name: name})))
			idle := func(context.Context, client.LockFence) error { return nil }
			return w.c.Cache(name).WithLock(w.promptly(), "k", idle, client.LockTTL(ttl))
		}),
		boundary("maxAhead", code.BadRequest, "time", 25*time.Hour, 23*time.Hour, func(w *world, d time.Duration) error {
			return w.trySubscribe(client.FromTime(time.Now().Add(d)))
		}),
		boundary("MaxFilters", code.BadRequest, "1024", wire.MaxFilters+1, wire.MaxFilters, func(w *world, n int) error {
			return w.trySubscribe(client.KeyExact(numbers(1, n)...))
		}),
		boundary("MaxInFlight", code.BadRequest, "100000", wire.MaxInFlight+1, wire.MaxInFlight, func(w *world, n int) error {
			return errOf(w.q.Consume(w.promptly(), "g", client.MaxInFlight(n)))
		}),
		boundary("MaxDeliveryTimeout", code.BadRequest, "5m", client.MaxDeliveryTimeout+1, client.MaxDeliveryTimeout, func(w *world, d time.Duration) error {
			return errOf(w.c.Publisher("q", client.WithDeliveryTimeout(d)).Publish(w.promptly(), record{}))
		}),
	}
}

func (w *world) tryCreate(s control.StreamSpec) error {
	if s.Name == "" {
		s.Name = "s"
	}
	return errOf(w.n.API().CreateStream(w.promptly(), control.DefaultTenant, control.DefaultNamespace, s))
}

func settingLimits() []limitCase {
	type (
		spec   = control.StreamSpec
		config = client.GroupConfig
	)
	const us = int64(time.Microsecond)
	d := func(n int64) *control.Duration { return new(control.Duration(n)) }
	logs := map[string]func(n int64) spec{
		"name":           func(n int64) spec { return spec{Name: strings.Repeat("x", int(n))} },
		"segment_bytes":  func(n int64) spec { return spec{SegmentBytes: &n} },
		"max_keys":       func(n int64) spec { return spec{Keep: new(control.KeepNewest), MaxKeys: &n} },
		"ttl":            func(n int64) spec { return spec{Keep: new(control.KeepNewest), TTL: d(n)} },
		"max_bytes":      func(n int64) spec { return spec{MaxBytes: &n} },
		"max_age":        func(n int64) spec { return spec{MaxAge: d(n)} },
		"segment_age":    func(n int64) spec { return spec{SegmentAge: d(n)} },
		"fsync_interval": func(n int64) spec { return spec{Fsync: new(control.FsyncInterval), FsyncInterval: d(n)} },
		"dedup_window":   func(n int64) spec { return spec{DedupWindow: d(n)} },
	}
	log := func(row, setting string, limit, beyond int64) limitCase {
		return boundary(row, code.BadRequest, setting, logs[setting](limit+beyond), logs[setting](limit), (*world).tryCreate)
	}
	ofGroup := func(row, names string, bad, good config) limitCase {
		return boundary(row, code.BadRequest, names, bad, good, func(w *world, c config) error { return w.g.Update(w.promptly(), c) })
	}
	backoff := func(n int, d time.Duration) config { return config{Backoff: slices.Repeat([]time.Duration{d}, n)} }
	return []limitCase{
		boundary("MaxShards", code.BadRequest, "shards", spec{Shards: new(control.MaxShards + 1)}, spec{Shards: new(2)}, (*world).tryCreate),
		log("MaxName", "name", control.MaxName, 1),
		log("MinSegmentBytes", "segment_bytes", control.MinSegmentBytes, -1),
		log("MaxSegmentBytes", "segment_bytes", control.MaxSegmentBytes, 1),
		log("MaxMaxKeys", "max_keys", control.MaxMaxKeys, 1),
		log("MinTTL", "ttl", int64(control.MinTTL), -us),
		log("MaxTTL", "ttl", int64(control.MaxTTL), int64(time.Second)),
		log("MinMaxBytes", "max_bytes", control.MinMaxBytes, -1),
		log("MinMaxAge", "max_age", int64(control.MinMaxAge), -us),
		log("MinSegmentAge", "segment_age", int64(control.MinSegmentAge), -us),
		log("MinFsyncInterval", "fsync_interval", int64(control.MinFsyncInterval), -us),
		log("MaxFsyncInterval", "fsync_interval", int64(control.MaxFsyncInterval), us),
		log("MinDedupWindow", "dedup_window", int64(control.MinDedupWindow), -us),
		log("MaxDedupWindow", "dedup_window", int64(control.MaxDedupWindow), us),
		ofGroup("MinAckWait", "100ms", config{AckWait: batch.MinAckWait / 2}, config{AckWait: batch.MinAckWait}),
		ofGroup("MaxAckWait", "12h", config{AckWait: batch.MaxAckWait * 2}, config{AckWait: batch.MaxAckWait}),
		ofGroup("MaxDead", "100000", config{MaxDeadLetters: batch.MaxDead + 1}, config{MaxDeadLetters: batch.MaxDead}),
		ofGroup("MaxBackoff", "24h", backoff(1, batch.MaxBackoff*2), backoff(1, batch.MaxBackoff)),
		ofGroup("MaxBackoffs", "16", backoff(batch.MaxBackoffs+1, time.Second), backoff(batch.MaxBackoffs, time.Second)),
	}
}

// exhaust returns a reach function that calls take until it fails, then frees the first few of the
// resources taken and calls take once more.
func exhaust(take func(w *world, name string) (free func(), err error)) func(*world) (error, error) {
	return func(w *world) (refused, resumed error) {
		var taken []func()
		for len(taken) < 1000 {
			var free func()
			if free, refused = take(w, fmt.Sprint("n", len(taken))); refused != nil {
				break
			}
			taken = append(taken, free)
		}
		for _, free := range taken[:min(len(taken), 3)] {
			free()
		}
		time.Sleep(soon)
		return refused, errOf(take(w, "again"))
	}
}

func resourceLimits() []limitCase {
	small := func(l shard.Limits) func(*node.Config) { return func(c *node.Config) { c.ShardLimits = l } }
	groups := func(l group.Limits) func(*node.Config) { return small(shard.Limits{Groups: l}) }
	wait := func(d time.Duration) func() { return func() { time.Sleep(d) } }
	producers := small(shard.Limits{Producers: 2})
	lastRecords := func(size int) func(*world) (error, error) {
		return exhaust(func(w *world, _ string) (func(), error) {
			l, err := w.tryLastRecord(size)
			return func() { w.must(l.Clear(w.promptly())) }, err
		})
	}
	keys := func(maxKeys int64) func(*world) (error, error) {
		return func(w *world) (error, error) {
			w.must(w.tryCreate(control.StreamSpec{Keep: new(control.KeepNewest), MaxKeys: &maxKeys}))
			return exhaust(func(w *world, name string) (func(), error) {
				c, key := w.c.Cache("s"), fmt.Sprintf("%4000s", name)
				return func() { w.must(errOf(c.Delete(w.promptly(), key))) }, errOf(c.Put(w.promptly(), key, []byte("v")))
			})(w)
		}
	}
	return []limitCase{
		{"MaxProducers", code.ProducersFull, "2 producers", producers, exhaust(func(w *world, _ string) (func(), error) {
			p := w.c.Publisher("q")
			return func() { w.must(p.Close(w.promptly())) }, errOf(p.Publish(w.promptly(), client.Record{}))
		})},
		{"MaxProducers", code.ProducersFull, "2 producers", producers, exhaust(func(w *world, _ string) (func(), error) {
			c := w.n.Connect()
			return c.Close, errOf(c.Queue("q").Push(w.promptly(), client.Record{}))
		})},
		{"ProducerIdle", code.ProducersFull, "15m", producers, exhaust(func(w *world, _ string) (func(), error) {
			return wait(shard.ProducerIdle / 2), errOf(w.c.Publisher("q").Publish(w.promptly(), client.Record{}))
		})},
		{"MaxDedupIDs DefaultDedupWindow", code.TooMany, "2 dedup ids", small(shard.Limits{DedupIDs: 2}), exhaust(func(w *world, name string) (func(), error) {
			return wait(shard.DefaultDedupWindow / 2), w.tryPush(client.Record{DedupID: name})
		})},
		{"MaxKeys", code.TooMany, "2 keys", small(shard.Limits{Keys: 2}), exhaust(func(w *world, name string) (func(), error) {
			return wait(time.Minute), errOf(w.q.Push(w.promptly(), client.Record{Key: []byte(name), Value: []byte("v")}, client.IfAbsent(), client.TTL(time.Minute)))
		})},
		{"DefaultMaxKeys", code.TooMany, "max_keys", nil, keys(2)},
		{"defaultKeyBytes", code.TooMany, "memory", func(c *node.Config) { c.KeyBytes = 64 << 10 }, keys(10_000)},
		{"MaxCursors", code.TooMany, "2 cursors", small(shard.Limits{Cursors: 2}), exhaust(func(w *world, name string) (func(), error) {
			s, err := w.c.Subscribe(w.promptly(), "q", client.Durable(name))
			return func() { s.Close(); w.must(w.c.DeleteCursor(w.promptly(), "q", name)) }, err
		})},
		{"MaxLasts", code.TooMany, "2 last wills", small(shard.Limits{LastRecords: 2}), lastRecords(1)},
		{"MaxLastBytes", code.TooMany, "bytes of last wills", nil, lastRecords(batch.MaxLast - 256)},
		{"DefaultSubscriptions", code.TooMany, "2 subscriptions", func(c *node.Config) { c.Limits.Subscriptions = 2 }, exhaust(func(w *world, _ string) (func(), error) {
			s, err := w.c.Subscribe(w.promptly(), "q")
			return s.Close, err
		})},
		{"MaxGroups", code.TooMany, "2 groups", groups(group.Limits{Groups: 2}), exhaust(func(w *world, name string) (func(), error) {
			g := w.q.Group(name)
			return func() { w.must(g.Delete(w.promptly())) }, g.Ensure(w.promptly(), client.GroupConfig{})
		})},
		{"MaxConsumers", code.TooMany, "2 consumers", groups(group.Limits{Consumers: 2}), exhaust(func(w *world, _ string) (func(), error) {
			g, err := w.q.Consume(w.promptly(), "g")
			return g.Close, err
		})},
		{"MaxCommands", code.TooMany, "3 group commands", groups(group.Limits{Commands: 3}), exhaust(func(w *world, _ string) (func(), error) {
			return wait(time.Minute), w.g.Pause(w.promptly())
		})},
	}
}

// frameLimit is a limit of the protocol that the Go client avoids by splitting its requests.
type frameLimit struct {
	row      string
	limit    int
	response wire.Frame
	request  func(n int) wire.Frame
}

func frameLimits(p *peer) []frameLimit {
	settle := func(runs int, r wire.SettleRun) wire.Frame {
		return &wire.Settle{GroupID: limitsGroup, Generation: 1, Runs: slices.Repeat([]wire.SettleRun{r}, runs)}
	}
	return []frameLimit{
		{"MaxGetKeys", wire.MaxGetKeys, &wire.Got{}, func(n int) wire.Frame { return &wire.Get{Log: p.log.Log, Keys: slices.Repeat([][]byte{{'k'}}, n)} }},
		{"MaxEntries", wire.MaxEntries, &wire.Listed{}, func(n int) wire.Frame { return &wire.List{Log: p.log.Log, Limit: uint32(n)} }},
		{"MaxBrowse", wire.MaxBrowse, &wire.Browsed{}, func(n int) wire.Frame {
			return &wire.Browse{Log: p.log.Log, States: wire.MessageRecord, Limit: uint32(n)}
		}},
		{"MaxCommandOffsets", wire.MaxCommandOffsets, &wire.GroupDone{}, func(n int) wire.Frame {
			f := &wire.GroupCommand{ID: randomID(), Log: p.log.Log, Op: wire.GroupCancel}
			for i := range n {
				f.Offsets = append(f.Offsets, uint64(i))
			}
			return f
		}},
		{"MaxSettleTokens", wire.MaxSettleTokens, &wire.Settled{}, func(n int) wire.Frame {
			return settle(1, wire.SettleRun{Op: wire.SettleAck, HandOut: 1, Count: uint32(n)})
		}},
		{"MaxSettleRuns", wire.MaxSettleRuns, &wire.Settled{}, func(n int) wire.Frame {
			return settle(n, wire.SettleRun{Op: wire.SettleAck, HandOut: 1, Count: 1})
		}},
	}
}

const limitsGroup = 7

func TestLaneSurvivesFrameLimits(t *testing.T) {
	n := margaytest.Start(t)
	hostileQueue(t, n, control.QueueSpec{Name: "q"})
	c := n.Connect()
	if _, err := c.Queue("q").Push(t.Context(), client.Record{Key: []byte("k"), Value: []byte("v")}, client.IfAbsent()); err != nil {
		t.Fatal(err)
	}
	p := newPeer(t, n, "q", "")
	p.want(p.lane(), &wire.GroupCommand{ID: randomID(), Log: p.log.Log, Op: wire.GroupCreate, Group: "g", GroupID: limitsGroup}, &wire.GroupDone{})
	for _, c := range frameLimits(p) {
		l := p.lane()
		if c.response.Type() == wire.TypeSettled {
			p.want(l, &wire.Consume{Log: p.log.Log, Group: "g", Concurrency: 1, Shards: []uint32{0}}, &wire.Consumed{})
		}
		if c.row == "MaxSettleRuns" {
			huge := c.request(1).(*wire.Settle)
			huge.Runs[0].Op, huge.Runs[0].Reason = wire.SettleNack, strings.Repeat("x", 4<<20)
			if err := p.ask(l, huge, c.response); err == nil || err.Code != code.TooLarge {
				t.Errorf("beyond maxSettleFrame: %v", err)
			}
		}
		if err := p.ask(l, c.request(c.limit+1), c.response); err == nil || err.Class != code.ClassFatal {
			t.Errorf("beyond %s: %v, want a final refusal", c.row, err)
		}
		if err := p.ask(l, c.request(c.limit), c.response); err != nil {
			t.Errorf("at %s: %v", c.row, err)
		}
	}

	// Gets that wait for the next record fill the connection's 256 slots.
	l, get := p.lane(), &wire.Get{Log: p.log.Log, Keys: [][]byte{{'k'}}, AtLeast: 2, TimeoutMs: 30_000}
	w := &world{t: t, q: c.Queue("q")}
	for range 256 {
		w.must(l.Write(wire.AppendFrame(nil, 1, get)))
	}
	if err := p.ask(l, get, &wire.Got{}); err == nil || err.Code != code.TooMany {
		t.Errorf("beyond maxAsync: %v", err)
	}
	w.push("next")
	for range 256 {
		p.response(l)
	}
	p.want(l, get, &wire.Got{})
}
