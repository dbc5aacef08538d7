// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"fmt"
	"io"
	"math"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
)

func usageOf(t *testing.T, api *control.Client) *control.LogUsage {
	t.Helper()
	for l, err := range api.LogUsage(t.Context(), control.UsageQuery{Log: "default/default/s"}) {
		return must(l, err)(t).Usage
	}
	t.Fatal("the log is not listed")
	return nil
}

func consumersOf(t *testing.T, api *control.Client) control.ConsumerPage {
	t.Helper()
	return must(api.Consumers(t.Context(), control.UsageQuery{Prefix: "default/default/"}, ""))(t)
}

// publishSized publishes n records of 1,000 bytes, one per batch.
func publishSized(t *testing.T, c *client.Client, n int) {
	t.Helper()
	p := c.Publisher("s")
	for i := range n {
		must(p.Publish(t.Context(), client.Record{Key: fmt.Append(nil, i), Value: make([]byte, 1000)}))(t)
	}
	must(0, p.Close(t.Context()))(t)
}

// metricSum sums the samples that start with prefix over all brokers.
func (x *brokers) metricSum(prefix string) (sum float64) {
	t := x.t
	web := &http.Client{Transport: &http.Transport{DialContext: brokerDialer{Network: x.b.Network}.DialContext, DisableKeepAlives: true}}
	for _, n := range x.nodes {
		req := must(http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.cfg.HTTP+"/metrics", nil))(t)
		req.Header.Set("Authorization", "Bearer "+must(x.api.Token(t.Context()))(t).Token)
		resp, err := web.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		page := must(io.ReadAll(resp.Body))(t)
		must(0, resp.Body.Close())(t)
		if m := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(prefix) + `.* (\S+)$`).FindSubmatch(page); m != nil {
			sum += must(strconv.ParseFloat(string(m[1]), 64))(t)
		}
	}
	return sum
}

func TestUsageCountsOneCopyAndFollowsTheLeader(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetStream, control.LogSpec{Shards: new(3)})
		c := x.Connect()
		sub := must(c.Subscribe(t.Context(), "s", client.Durable("reports"), client.FromEarliest()))(t)
		defer sub.Close()
		publishSized(t, c, 100)

		u := usageOf(t, x.api)
		if u.State != control.UsageCurrent || *u.Records != 100 || *u.Bytes < 100_000 || *u.Bytes > 130_000 || u.Keys != nil || u.Depth != nil {
			t.Fatalf("usage is %+v with %d records and %d bytes", u, *u.Records, *u.Bytes)
		}
		if r := u.Rates; r.RecordsIn < 100.0/12 || r.RecordsIn > 10 || r.BytesIn < 1000*r.RecordsIn {
			t.Errorf("rates are %+v, want 100 records in 10 to 12 s", r)
		}
		if all := consumersOf(t, x.api).Items; len(all) != 1 || all[0].Lag != 100 || !all[0].Active || all[0].Kind != control.ConsumerSubscription {
			t.Errorf("consumers are %+v, want one active subscription with a lag of 100", all)
		}
		must(x.api.Tenancy().SetQuota(t.Context(), "default", 0, control.Quota{Logs: 4, StoredBytes: 2 * *u.LiveBytes}))(t)
		time.Sleep(15 * time.Second)
		for limit, want := range map[string]float64{"logs": 0.25, "stored_bytes": 0.5} {
			if got := x.metricSum(`margay_quota_used_ratio{quota="` + limit + `",scope="default"`); math.Abs(got-want) > 0.001 {
				t.Errorf("%v of the %s quota is used, want %v", got, limit, want)
			}
		}
		const log = `log="default/default/s"`
		for series, want := range map[string]int64{
			"margay_log_bytes{" + log: *u.Bytes, "margay_log_disk_bytes{" + log: 3 * *u.Bytes, "margay_log_records{" + log: 100,
			"margay_log_in_records_total{" + log: 100, "margay_log_out_records_total{" + log: 100,
			`margay_cursor_lag_records{cursor="reports",` + log: 100,
		} {
			if got := x.metricSum(series); got != float64(want) {
				t.Errorf("%s} adds up to %v, want %d", series, got, want)
			}
		}
		if r := usageOf(t, x.api).Rates; *r != (control.LogRates{}) {
			t.Errorf("rates of an idle log are %+v", r)
		}

		read := 0
		for _, err := range sub.Records(t.Context()) {
			if read += must(1, err)(t); read == 70 {
				break
			}
		}
		must(0, sub.Commit(t.Context()))(t)
		sub.Close()
		generation := x.shard().Generation
		x.leader().Kill()
		x.awaitLeaderAfter(generation)
		waitUntil(t, "usage is current", func() bool { return usageOf(t, x.api).State == control.UsageCurrent })
		if n := *usageOf(t, x.api).Records; n != 100 {
			t.Errorf("%d records after the failover, want 100", n)
		}
		if all := consumersOf(t, x.api).Items; len(all) != 1 || all[0].Lag != 30 {
			t.Errorf("consumers are %+v, want a lag of 30", all)
		}
	})
}

func TestUsageOfALostShardIsNeverZero(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.createSpread(control.PresetStream)
		publishSized(t, x.Connect(), 90)
		before := usageOf(t, x.api)

		// These logs are created after the last report, so the control plane never learns their size.
		for name, shards := range map[string]int{"wide": 3, "x1": 1, "x2": 1, "x3": 1} {
			must(x.api.Logs(control.PresetStream).Create(t.Context(), "default", "default", control.LogSpec{Name: name, Shards: &shards, Replicas: new(1)}))(t)
		}
		x.leaderOf(1).Kill()
		time.Sleep(5 * time.Second)

		began, states := time.Now(), map[string]int{}
		for l, err := range x.api.LogUsage(t.Context(), control.UsageQuery{}) {
			u := must(l, err)(t).Usage
			states[u.State]++
			if unknown := u.State == control.UsageUnknown; unknown != (u.Bytes == nil) || unknown != (u.Records == nil) || unknown != (u.Rates == nil) {
				t.Errorf("%s has %+v", l.Log, u)
			}
		}
		if got, want := fmt.Sprint(states), "map[current:2 partial:1 stale:1 unknown:1]"; got != want || time.Since(began) > time.Second {
			t.Errorf("states are %s after %v, want %s without a wait", got, time.Since(began), want)
		}
		u := usageOf(t, x.api)
		if u.State != control.UsageStale || *u.Records != 90 || *u.Bytes != *before.Bytes || time.Since(u.MeasuredAt) < 5*time.Second ||
			!strings.Contains(u.Reason, "shard 1 of default/default/s is unavailable") {
			t.Errorf("usage is %+v, want the last known figures", u)
		}
		if names := consumersOf(t, x.api).Incomplete; len(names) != 3 {
			t.Errorf("the consumers of %v are incomplete, want three logs", names)
		}
		if q := must(x.api.Tenancy().QuotaUsage(t.Context(), "default"))(t); q.State != control.UsagePartial || *q.Used.Logs != 5 {
			t.Errorf("the tenant's usage is %+v", q)
		}
	})
}

func TestQueueDepthCountsEachMessageOnce(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n, ctx := b.Start(), t.Context()
		api := n.API()
		must(api.Logs(control.PresetQueue).Create(ctx, "default", "default", control.LogSpec{Name: "s"}))(t)
		q := n.Connect().Queue("s")
		want := func(when string, depth, dead int64) {
			t.Helper()
			if u := usageOf(t, api); *u.Depth != depth || *u.Dead != dead {
				t.Errorf("%s: depth is %d with %d dead letters, want %d and %d", when, *u.Depth, *u.Dead, depth, dead)
			}
		}
		take := func(group string) (all []*client.Message) {
			g := must(q.Consume(ctx, group))(t)
			t.Cleanup(func() { g.Close() })
			for range 10 {
				all = append(all, must(nextMessage(soon(t), g))(t))
			}
			return all
		}
		want("empty", 0, 0)
		for range 10 {
			must(q.Push(ctx, client.Record{Value: []byte("x")}))(t)
		}
		want("without groups", 10, 0)
		a := take("a")
		want("with one group", 10, 0)
		z := take("z")
		want("with two groups", 10, 0)
		for i := range 6 {
			must(0, a[i].Ack(ctx))(t)
			must(0, z[9-i].Ack(ctx))(t)
		}
		want("after both have acked messages 4 and 5", 8, 0)
		must(0, z[0].Reject(ctx, "bad"))(t)
		want("after a rejection", 7, 1)
		all := consumersOf(t, api).Items
		if len(all) != 2 || all[0].Lag != 4 || all[0].InFlight != 4 || !all[0].Active || all[1].Lag != 3 || all[1].Dead != 1 {
			t.Errorf("consumers are %+v", all)
		}
	})
}

func TestUsageDoesNotWaitForAHungDisk(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n, ctx := b.Start(), t.Context()
		api := n.API()
		must(api.Logs(control.PresetQueue).Create(ctx, "default", "default", control.LogSpec{Name: "s"}))(t)
		n.Create(control.StreamSpec{Name: "t"})
		q := n.Connect().Queue("s")
		must(q.Push(ctx, client.Record{Value: []byte("x")}))(t)
		usageOf(t, api)

		n.Faults().Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Path: inShards, Max: 1, Hook: func(faultfs.Call) { time.Sleep(4 * time.Second) }})
		pushed := make(chan error, 1)
		go func() {
			_, err := q.Push(ctx, client.Record{Value: []byte("y")})
			pushed <- err
		}()
		time.Sleep(time.Second)
		var got []string
		for l, err := range api.LogUsage(ctx, control.UsageQuery{}) {
			got = append(got, fmt.Sprint(must(l, err)(t).Usage.State, " ", *l.Usage.Records))
		}
		if want := "[stale 1 current 0]"; fmt.Sprint(got) != want {
			t.Errorf("during the flush, the logs are %v, want %s", got, want)
		}
		must(0, <-pushed)(t)
		if u := usageOf(t, api); u.State != control.UsageCurrent || *u.Depth != 2 {
			t.Errorf("after the flush, usage is %+v with a depth of %d", u, *u.Depth)
		}
	})
}
