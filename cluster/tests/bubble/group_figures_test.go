// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// metricSums adds up the samples of log "s" over the brokers that respond, by the name of the metric.
func (x *brokers) metricSums() map[string]float64 {
	t := x.t
	token := must(x.api.Token(t.Context()))(t).Token
	web := &http.Client{
		Transport: &http.Transport{DialContext: brokerDialer{Network: x.b.Network}.DialContext, DisableKeepAlives: true},
		Timeout:   5 * time.Second,
	}
	sums := map[string]float64{}
	for _, n := range x.nodes {
		req := must(http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.cfg.HTTP+"/metrics", nil))(t)
		req.Header.Set("Authorization", "Bearer "+token)
		resp, err := web.Do(req)
		if err != nil {
			continue // it has been killed
		}
		page := must(io.ReadAll(resp.Body))(t)
		must(0, resp.Body.Close())(t)
		for line := range strings.Lines(string(page)) {
			name, _, _ := strings.Cut(line, "{")
			if _, value, ok := strings.Cut(line, `log="default/default/s"} `); ok {
				sums[name] += must(strconv.ParseFloat(strings.TrimSpace(value), 64))(t)
			}
		}
	}
	return sums
}

// scalingFigure computes the query of deploy/keda/workers.yaml.
func (x *brokers) scalingFigure() float64 {
	m := x.metricSums()
	if m["margay_group_exact_ratio"] < 0.9999 {
		return m["margay_group_work"] + 1
	}
	return m["margay_group_work"]
}

func TestDelayedMessagesAreNotReadyInAnyFigure(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startBrokers(t, b), t.Context()
		x.create(control.PresetQueue, control.LogSpec{Replicas: new(3)})
		q := x.Connect().Queue("s")
		must(0, q.Group("g").Ensure(soon(t), client.GroupConfig{}))(t)
		for range 50 {
			must(q.Push(ctx, client.Record{Value: []byte("x"), Delay: 100 * time.Second}))(t)
		}
		due := time.Now().Add(100 * time.Second)
		want := func(ready, delayed uint64) {
			t.Helper()
			// Lag comes first, because the other requests step the shard.
			if c := must(x.api.Consumers(ctx, control.UsageQuery{}, ""))(t).Items[0]; c.Lag != 50 || c.Delayed != int64(delayed) {
				t.Errorf("lag: got %+v, want %d delayed", c, delayed)
			}
			if m := x.metricSums(); m["margay_group_ready"] != float64(ready) || m["margay_group_delayed"] != float64(delayed) {
				t.Errorf("metrics: got %v ready and %v delayed, want %d and %d", m["margay_group_ready"], m["margay_group_delayed"], ready, delayed)
			}
			if g := must(q.Groups(ctx))(t)[0]; g.Ready != ready || g.Delayed != delayed || !g.Exact {
				t.Errorf("listing: got %+v, want %d ready and %d delayed", g, ready, delayed)
			}
		}
		want(0, 50)
		generation := x.shard().Generation
		x.leader().Kill()
		x.awaitLeaderAfter(generation)
		time.Sleep(5 * time.Second)
		want(0, 50)
		time.Sleep(time.Until(due) + 100*time.Millisecond)
		want(50, 0)
	})
}

func TestScalingFigureFollowsTheWork(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startBrokers(t, b), t.Context()
		x.create(control.PresetQueue, control.LogSpec{Shards: new(3), Replicas: new(3)})
		want := func(figure float64, when string) {
			t.Helper()
			if got := x.scalingFigure(); got != figure {
				t.Fatalf("%s, the figure is %v, want %v", when, got, figure)
			}
		}
		want(1, "without a group")
		q := x.Connect().Queue("s")
		must(0, q.Group("g").Ensure(soon(t), client.GroupConfig{}))(t)
		must(q.Push(ctx, client.Record{Value: []byte("x"), Delay: 10 * time.Second}))(t)
		want(0, "while a job is delayed")
		time.Sleep(11 * time.Second)
		want(1, "when it is due")
		must(0, q.Group("g").Pause(ctx))(t)
		want(0, "while the group is paused")
		must(0, q.Group("g").Resume(ctx))(t)

		worker := must(q.Consume(ctx, "g"))(t)
		m := must(nextMessage(soon(t), worker))(t)
		want(1, "while it is in flight")
		must(0, m.Nack(ctx, 10*time.Second))(t)
		worker.Close()
		want(0, "while its retry waits")
		time.Sleep(11 * time.Second)
		want(1, "when the retry is due")
	})
}

func TestScalingFigureSurvivesAFailover(t *testing.T) {
	for _, fail := range []func(*brokers){func(x *brokers) { x.leader().Kill() }, (*brokers).isolateLeader} {
		Run(t, 1, func(t *testing.T, b *Bubble) {
			x := startBrokers(t, b)
			x.create(control.PresetQueue, control.LogSpec{Replicas: new(3)})
			q := x.Connect().Queue("s")
			must(0, q.Group("g").Ensure(soon(t), client.GroupConfig{}))(t)
			for range 7 {
				must(q.Push(t.Context(), client.Record{Value: []byte("x")}))(t)
			}
			figure := x.scalingFigure()
			if figure != 7 {
				t.Fatalf("the figure for 7 jobs with 3 replicas is %v", figure)
			}
			fail(x)
			for began := time.Now(); time.Since(began) < 20*time.Second; time.Sleep(370 * time.Millisecond) {
				figure = x.scalingFigure()
				if figure < 1 || figure > 8 {
					t.Fatalf("after %v, the figure for 7 jobs is %v", time.Since(began), figure)
				}
			}
			if figure != 7 {
				t.Errorf("the figure for 7 jobs has settled at %v", figure)
			}
		})
	}
}

func TestUnmatchedMessagesHaveAMetric(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startBrokers(t, b), t.Context()
		x.create(control.PresetQueue, control.LogSpec{Shards: new(3), Replicas: new(3)})
		must(x.api.Logs(control.PresetQueue).Create(ctx, "default", "default", control.LogSpec{Name: "empty"}))(t)
		q := x.Connect().Queue("s")
		must(0, q.Group("eu").Ensure(soon(t), client.GroupConfig{Filter: client.MatchKeys("orders/eu/#")}))(t)
		for i := range 5 {
			must(q.Push(ctx, client.Record{Key: []byte("orders.eu." + strconv.Itoa(i))}))(t)
		}
		if m := x.metricSums(); m["margay_queue_unmatched"] != 5 || m["margay_queue_recounting_shards"] != 0 {
			t.Fatalf("got %v", m)
		}
		var order []string
		for l, err := range x.api.LogUsage(ctx, control.UsageQuery{Sort: "unmatched"}) {
			order = append(order, must(l, err)(t).Log)
		}
		if len(order) != 2 || order[0] != "default/default/s" {
			t.Errorf("by unmatched messages, the order is %q", order)
		}
	})
}

func TestDelayedMessagesInTheStoreAreCountedWithoutAsking(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBilled(t, b, control.LogSpec{})
		x.fill(300, func(i int, r *client.Record) {
			if i < 20 || i == 299 {
				r.Delay = 24 * time.Hour
			}
		})
		g := x.group(client.GroupConfig{})
		time.Sleep(3 * time.Minute)
		if got := x.takeBill(); got.downloaded > x.stored/2 {
			t.Errorf("counting %d stored bytes has cost %+v", x.stored, got)
		}
		for range 5 {
			if info := must(g.Info(t.Context()))(t); info.Ready != 279 || info.Delayed != 21 || !info.Exact {
				t.Fatalf("got %+v", info)
			}
			time.Sleep(45 * time.Second)
		}
		if got := x.takeBill(); got.downloaded >= billedValue {
			t.Errorf("later counts have cost %+v", got)
		}
	})
}
