// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// The promise of these tests: a reader's lag is what it gets if it returns now. In a stream, lag and lost together
// are all that it has not read. A group's age is that of the oldest message that it then gets.

// lagModel changes the log "s" at random, while its readers are away.
type lagModel struct {
	*brokers
	rng     *rand.Rand
	c       *client.Client
	preset  string
	shards  int
	written int64
	passed  map[string]int64 // records of a stream that each subscription has read or lost
	jobs    []client.MessageID
}

func startLagModel(t *testing.T, b *Bubble, preset string) *lagModel {
	m := &lagModel{brokers: &brokers{t: t}, rng: b.Rand("steps"), preset: preset, shards: 1, passed: map[string]int64{}}
	m.Node, m.nodes = b.StartBrokers()
	m.api = m.API()
	m.create(preset, control.LogSpec{})
	m.c = m.Connect()
	return m
}

func (m *lagModel) write(key string) {
	p := m.c.Publisher("s")
	ack := must(p.Publish(m.t.Context(), client.Record{Key: []byte(key), Value: []byte("v")}))(m.t)
	must(0, p.Close(m.t.Context()))(m.t)
	m.written++
	m.jobs = append(m.jobs, client.MessageID{Shard: ack.Shard, Offset: ack.Offset})
}

func (m *lagModel) compact() {
	must(m.api.CompactAndWait(m.t.Context(), "default", "default", "s", time.Minute))(m.t)
}

// disturb writes some records, and then deletes or moves others in a way that the preset has.
func (m *lagModel) disturb() {
	t, ctx := m.t, m.t.Context()
	for range 5 + m.rng.IntN(15) {
		m.write(fmt.Sprint("k", m.rng.IntN(40)))
	}
	time.Sleep(time.Duration(m.rng.IntN(4)) * time.Second)
	some := m.jobs[m.rng.IntN(len(m.jobs))]
	switch choice := m.rng.IntN(3); {
	case m.preset == control.PresetCache && choice == 0:
		m.change(m.preset, control.LogPatch{SkipPast: new(some.Offset)})
		time.Sleep(5 * time.Second) // for the shard to skip
	case m.preset == control.PresetCache:
		must(m.c.Cache("s").DeletePrefix(ctx, fmt.Sprint("k", 10+m.rng.IntN(30))))(t)
		m.compact()
	case m.preset == control.PresetQueue && choice > 0:
		if _, err := m.c.Queue("s").Cancel(ctx, some); !errors.Is(err, client.ErrNotFound) { // it may be settled
			must(0, err)(t)
		}
		m.compact()
	case m.preset == control.PresetStream && choice == 0:
		m.shards++
		m.change(m.preset, control.LogPatch{Shards: new(m.shards), MoveKeys: true})
		time.Sleep(10 * time.Second) // for the client to learn of the shard
	default:
		must(m.c.Trim(ctx, "s", client.TrimBeforeOffset(some.Shard, some.Offset)))(t)
	}
}

func (m *lagModel) figures(name string) control.ConsumerLag {
	m.t.Helper()
	for _, x := range consumersOf(m.t, m.api).Items {
		if x.Name == name && x.State == control.UsageCurrent && !x.LagIsUpperBound {
			return x
		}
	}
	m.t.Fatalf("%s has no exact figures in %+v", name, consumersOf(m.t, m.api).Items)
	return control.ConsumerLag{}
}

// read lets a subscription read and commit up to limit records, and returns their number.
func (m *lagModel) read(name string, limit int64) (n int64) {
	sub := must(m.c.Subscribe(m.t.Context(), "s", client.Durable(name), client.FromEarliest(), client.SkipLost(), client.UntilMark()))(m.t)
	defer sub.Close()
	for _, err := range sub.Records(m.t.Context()) {
		if n += must(int64(1), err)(m.t); n == limit {
			break
		}
	}
	must(0, sub.Commit(m.t.Context()))(m.t)
	return n
}

func (m *lagModel) checkSubscription(name string) {
	m.t.Helper()
	shown := m.figures(name)
	var listed control.CursorDocument
	for _, x := range must(client.Internal.CursorsWithLag(m.t.Context(), m.c, "s"))(m.t) {
		if x.Name == name {
			listed.Lag, listed.Lost = listed.Lag+x.Lag, listed.Lost+x.Lost
		}
	}
	countsHoles := m.preset != control.PresetStream && int64(listed.Lag) > shown.Lag // a client cannot see those of a compaction
	if int64(listed.Lost) != shown.Lost || (int64(listed.Lag) != shown.Lag && !countsHoles) {
		m.t.Errorf("the cursors add up to %+v, but the usage is %+v", listed, shown)
	}
	if got := m.read(name, math.MaxInt64); got != shown.Lag {
		m.t.Errorf("%s had a lag of %d, and got %d records", name, shown.Lag, got)
	}
	var lost int64
	if m.preset == control.PresetStream {
		lost = m.written - m.passed[name] - shown.Lag
		m.passed[name] = m.written
	}
	if shown.Lost != lost {
		m.t.Errorf("%s has lost %d records, but %d were shown", name, lost, shown.Lost)
	}
	if after := m.figures(name); after.Lag != 0 || after.Lost != 0 {
		m.t.Errorf("%s has read everything, but has a lag of %d and %d lost records", name, after.Lag, after.Lost)
	}
}

// checkGroup consumes all messages of the group "g".
func (m *lagModel) checkGroup() {
	t := m.t
	t.Helper()
	shown, at := m.figures("g"), time.Now()
	ages := map[string]float64{}
	for _, metric := range []string{"oldest_seconds", "oldest_ready_seconds"} {
		for name, n := range m.nodes {
			one := brokers{Node: m.Node, t: t, api: m.api, nodes: map[string]*Node{name: n}}
			ages[metric] = max(ages[metric], one.metricSum("margay_group_"+metric+`{group="g"`))
		}
	}
	g := must(m.c.Queue("s").Consume(t.Context(), "g"))(t)
	defer g.Close()
	var got int64
	var age time.Duration
	for {
		message, err := nextMessage(soon(t), g)
		if err != nil {
			break
		}
		got, age = got+1, max(age, at.Sub(message.AppendTime))
		must(0, message.Ack(t.Context()))(t)
	}
	if got != shown.Lag {
		t.Errorf("the group had a lag of %d, and got %d messages", shown.Lag, got)
	}
	for metric, seconds := range ages {
		if math.Abs(seconds-age.Seconds()) > 0.5 {
			t.Errorf("%s was %v, but the oldest message had waited for %v", metric, seconds, age)
		}
	}
}

func TestLagIsWhatTheReaderThenGets(t *testing.T) {
	for _, preset := range []string{control.PresetStream, control.PresetCache, control.PresetQueue} {
		for seed := range uint64(2) {
			t.Run(fmt.Sprint(preset, "/", seed), func(t *testing.T) {
				if seed > 0 && testing.Short() {
					t.Skip("skipped with -short")
				}
				Run(t, 2*seed+1, func(t *testing.T, b *Bubble) {
					m := startLagModel(t, b, preset)
					readers := []string{"a", "b", "c"}
					for _, name := range readers {
						m.read(name, math.MaxInt64) // creates the cursor
					}
					hasGroup := preset != control.PresetCache
					if hasGroup {
						must(0, m.c.Queue("s").Group("g").Ensure(t.Context(), client.GroupConfig{}))(t)
					}
					for step := range 12 {
						m.disturb()
						if name := readers[m.rng.IntN(len(readers))]; step%2 == 1 {
							m.checkSubscription(name)
						}
						if hasGroup && step%4 == 3 {
							m.checkGroup()
						}
					}
				})
			})
		}
	}
}

func TestCompactionLeavesTheLagOfUnreadRecords(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		m := startLagModel(t, b, control.PresetCache)
		for i := range 101 {
			m.write(fmt.Sprint("k", i%100))
		}
		m.read("a", 11)
		m.compact()
		time.Sleep(90 * time.Second)
		x := m.figures("a")
		metric := m.metricSum(`margay_cursor_lag_records{cursor="a"`)
		if x.Lag != 90 || metric != 90 || x.Stuck == nil {
			t.Errorf("the lag is %d, its metric %v and the stuck mark %v; want 90 records and a mark", x.Lag, metric, x.Stuck)
		}
	})
}
