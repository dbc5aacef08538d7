// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/node"
	"margay.dev/wire/control"
)

// sampleOf returns the value of a node's first series that begins with prefix, or NaN.
func sampleOf(t *testing.T, n *Node, prefix string) float64 {
	t.Helper()
	web := &http.Client{Transport: &http.Transport{DialContext: brokerDialer{Network: n.b.Network}.DialContext, DisableKeepAlives: true}}
	req := must(http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.cfg.HTTP+"/metrics", nil))(t)
	req.Header.Set("Authorization", "Bearer "+must(n.API().Token(t.Context()))(t).Token)
	resp, err := web.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	page := must(io.ReadAll(resp.Body))(t)
	must(0, resp.Body.Close())(t)
	for line := range strings.Lines(string(page)) {
		if fields := strings.Fields(line); strings.HasPrefix(line, prefix) {
			return must(strconv.ParseFloat(fields[len(fields)-1], 64))(t)
		}
	}
	return math.NaN()
}

// wantAge compares a gauge of the group g with an age.
func wantAge(t *testing.T, n *Node, metric string, want time.Duration) {
	t.Helper()
	if got := sampleOf(t, n, "margay_group_"+metric+`{group="g"`); math.IsNaN(got) || math.Abs(got-want.Seconds()) > 2 {
		t.Errorf("%s is %v, want %v", metric, got, want.Seconds())
	}
}

func startQueueNode(t *testing.T, b *Bubble, spec control.LogSpec) (*Node, *client.Queue) {
	n := b.Start()
	spec.Name = "s"
	must(n.API().Logs(control.PresetQueue).Create(t.Context(), "default", "default", spec))(t)
	return n, n.Connect().Queue("s")
}

func TestStatusWarnsOfFullKeyMemory(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n, ctx := b.Start(func(c *node.Config) { c.KeyBytes = 64 << 10 }), t.Context()
		must(n.API().Logs(control.PresetCache).Create(ctx, "default", "default", control.LogSpec{Name: "s"}))(t)
		if w := must(n.API().Status(ctx))(t).Warnings; len(w) > 0 {
			t.Errorf("an empty node has the warnings %+v", w)
		}
		p := n.Connect().Publisher("s")
		for i, err := 0, error(nil); err == nil; i++ {
			brief, cancel := context.WithTimeout(ctx, 3*time.Second)
			_, err = p.Publish(brief, client.Record{Key: fmt.Appendf(nil, "%0200d", i), Value: []byte("v")})
			cancel()
		}
		s := must(n.API().Status(ctx))(t)
		named := slices.ContainsFunc(s.Warnings, func(w control.StatusWarning) bool {
			return strings.Contains(w.Reason, s.Node+" refuses") && strings.Contains(w.Reason, "storage.key_memory")
		})
		if !named || s.Verdict != control.Healthy {
			t.Errorf("the verdict is %s, and the warnings are %+v", s.Verdict, s.Warnings)
		}
	})
}

func TestAgeOfARelocatedMessage(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n, q := startQueueNode(t, b, control.LogSpec{SegmentBytes: new(int64(1 << 20))})
		ctx := t.Context()
		for _, name := range []string{"g", "busy"} {
			must(0, q.Group(name).Ensure(ctx, client.GroupConfig{Filter: &client.KeyFilter{Keys: []string{name}}}))(t)
		}
		must(q.Push(ctx, client.Record{Key: []byte("g"), Value: []byte("x")}))(t)
		pushed := time.Now()
		time.Sleep(time.Minute)
		busy, value := must(q.Consume(ctx, "busy"))(t), make([]byte, 256<<10)
		defer busy.Close()
		for i, rng := 0, b.Rand("value"); i < len(value); i++ {
			value[i] = byte(rng.Uint32())
		}
		for range 40 {
			must(q.Push(ctx, client.Record{Key: []byte("busy"), Value: value}))(t)
			must(0, must(nextMessage(soon(t), busy))(t).Ack(ctx))(t)
		}
		time.Sleep(5 * time.Minute)
		if sampleOf(t, n, `margay_log_start_records_total{cause="liveness"`) == 0 {
			t.Fatal("the queue was not compacted")
		}
		wantAge(t, n, "oldest_seconds", time.Since(pushed))
		wantAge(t, n, "oldest_ready_seconds", time.Since(pushed))
		if oldest := must(q.Group("g").Info(ctx))(t).Oldest; oldest.Sub(pushed).Abs() > time.Second {
			t.Errorf("the oldest message is from %v, want %v", oldest, pushed)
		}
	})
}

func TestOldestReadyAgeCountsOnlyTheWaitForAWorker(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n, q := startQueueNode(t, b, control.LogSpec{})
		ctx := t.Context()
		must(0, q.Group("g").Ensure(ctx, client.GroupConfig{AckWait: time.Hour}))(t)
		after := func(pause, want time.Duration) {
			t.Helper()
			time.Sleep(pause)
			wantAge(t, n, "oldest_ready_seconds", want)
		}
		for i := range 100 {
			must(q.Push(ctx, client.Record{Value: []byte("late"), Delay: 24*time.Hour + time.Duration(i)*time.Second}))(t)
		}
		after(time.Minute, 0)
		wantAge(t, n, "oldest_seconds", time.Minute)

		must(q.Push(ctx, client.Record{Value: []byte("soon"), Delay: time.Minute}))(t)
		after(90*time.Second, 30*time.Second)
		consumer := must(q.Consume(ctx, "g"))(t)
		m := must(nextMessage(soon(t), consumer))(t)
		after(time.Minute, 0) // in flight
		if got := sampleOf(t, n, `margay_group_consumers{group="g"`); got != 1 {
			t.Errorf("the group has %v consumers", got)
		}
		must(0, m.Nack(ctx, time.Minute))(t)
		consumer.Close()
		after(50*time.Second, 0)
		after(20*time.Second, 10*time.Second)

		// The message with the lower offset has waited less.
		must(0, q.Group("g").Seek(ctx, client.PlaceLatest()))(t)
		must(q.Push(ctx, client.Record{Value: []byte("soon"), Delay: time.Minute}))(t)
		must(q.Push(ctx, client.Record{Value: []byte("now")}))(t)
		after(2*time.Minute, 2*time.Minute)
	})
}

func TestMetricCountsTheMessagesOfAQueueWithoutAGroup(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n, q := startQueueNode(t, b, control.LogSpec{})
		const series = `margay_queue_without_group{log="default/default/s"`
		must(q.Push(t.Context(), client.Record{Value: []byte("x")}))(t)
		before := sampleOf(t, n, series)
		must(0, q.Group("g").Ensure(t.Context(), client.GroupConfig{}))(t)
		if after := sampleOf(t, n, series); before != 1 || after != 0 {
			t.Errorf("the gauge is %v without a group, and %v with one", before, after)
		}
	})
}
