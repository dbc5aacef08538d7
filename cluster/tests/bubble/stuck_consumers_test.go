// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

func TestStuckConsumersOfASingleNode(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		testStuckConsumers(t, n, n)
	})
}

func TestStuckConsumersOfJoinedNodes(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		entry, nodes := b.StartJoined()
		testStuckConsumers(t, entry, nodes["n1"], nodes["n2"], nodes["n3"])
	})
}

func TestNoHistoryMarksNoConsumer(t *testing.T) {
	check := func(t *testing.T, n *Node) {
		ctx := t.Context()
		must(n.API().Logs(control.PresetQueue).Create(ctx, "default", "default", control.LogSpec{Name: "s"}))(t)
		q := n.Connect().Queue("s")
		must(0, q.Group("abandoned").Ensure(ctx, client.GroupConfig{}))(t)
		must(q.Push(ctx, client.Record{Value: []byte("x")}))(t)
		time.Sleep(2 * time.Minute)

		page := must(n.API().Consumers(ctx, control.UsageQuery{}, ""))(t)
		if len(page.Items) != 1 || page.Items[0].Lag != 1 || page.Items[0].Stuck != nil {
			t.Errorf("got %+v, want one consumer with a lag of 1 and no mark", page.Items)
		}
	}
	Run(t, 1, func(t *testing.T, b *Bubble) { check(t, b.Start(withoutHistory)) })
	Run(t, 1, func(t *testing.T, b *Bubble) {
		entry, _ := b.StartJoined(withoutHistory)
		check(t, entry)
	})
}

// testStuckConsumers asks no control plane for figures until the incidents are over a minute old.
func testStuckConsumers(t *testing.T, entry *Node, planes ...*Node) {
	ctx, c := t.Context(), entry.Connect()
	for _, name := range []string{"s", "later"} {
		must(entry.API().Logs(control.PresetQueue).Create(ctx, "default", "default", control.LogSpec{Name: name}))(t)
	}
	q := c.Queue("s")
	for _, name := range []string{"abandoned", "paused"} {
		must(0, q.Group(name).Ensure(ctx, client.GroupConfig{}))(t)
	}
	must(0, q.Group("paused").Pause(ctx))(t)
	must(0, c.Queue("later").Group("delayed").Ensure(ctx, client.GroupConfig{}))(t)
	must(c.Queue("later").Push(ctx, client.Record{Value: []byte("x"), Delay: time.Hour}))(t)
	unread := must(c.Subscribe(ctx, "s", client.Durable("unread"), client.FromEarliest(), client.ManualCommit()))(t)
	defer unread.Close()
	filtered := must(c.Subscribe(ctx, "s", client.Durable("filtered"), client.FromEarliest(), client.KeyExact("other")))(t)
	defer filtered.Close()
	go func() {
		for _, err := range filtered.Records(ctx) { // it ends with the subscription
			if err == nil {
				t.Error("the filter has selected a record")
			}
		}
	}()
	hourly := &client.Throttle{Rate: client.Rate{Count: 1, Per: time.Hour}}
	must(0, q.Group("throttled").Ensure(ctx, client.GroupConfig{Throttle: hourly}))(t)
	throttled := must(q.Consume(ctx, "throttled"))(t)
	defer throttled.Close()
	healthy, hanging := must(q.Consume(ctx, "healthy"))(t), must(q.Consume(ctx, "hanging"))(t)
	defer healthy.Close()
	defer hanging.Close()
	time.Sleep(20 * time.Second)

	began := time.Now()
	for i := range 16 {
		must(q.Push(ctx, client.Record{Key: []byte("k"), Value: []byte("x")}))(t)
		must(0, must(nextMessage(soon(t), healthy))(t).Ack(ctx))(t)
		if m := must(nextMessage(soon(t), hanging))(t); i == 0 {
			must(0, m.Extend(ctx, time.Hour))(t)
			must(0, must(nextMessage(soon(t), throttled))(t).Ack(ctx))(t)
		} else {
			must(0, m.Ack(ctx))(t)
		}
		time.Sleep(5 * time.Second)
	}

	want := map[string]string{"abandoned": control.StuckNoConsumer, "hanging": control.StuckHungJob, "unread": control.StuckNoProgress}
	for _, n := range planes {
		page := must(n.API().Consumers(ctx, control.UsageQuery{Sort: "stuck", History: time.Hour}, ""))(t)
		got := map[string]string{}
		for i, x := range page.Items {
			if x.Stuck != nil {
				got[x.Name] = x.Stuck.Reason
				if after := x.Stuck.Since.Sub(began); after < -time.Second || after > 10*time.Second || x.Stuck.MayBeEarlier || i >= len(want) {
					t.Errorf("%s is at position %d with %+v, %v after the start", x.Name, i, x.Stuck, after)
				}
			}
			if lag := x.History.Series["lag"]; x.Name == "abandoned" && (len(lag) < 9 || *lag[0] != 0 || *lag[len(lag)-1] < 14) {
				t.Errorf("the abandoned group has the lag %s", seriesText(lag))
			}
			if done := x.History.Series["done"]; x.Name == "healthy" && *done[len(done)-2] != 0.2 {
				t.Errorf("the healthy group has the rates %s", seriesText(done))
			}
		}
		if !maps.Equal(got, want) || page.Totals.Stuck != len(want) {
			t.Errorf("%d consumers are stuck: %v, want %v", page.Totals.Stuck, got, want)
		}
		for l, err := range n.API().LogUsage(ctx, control.UsageQuery{Log: "default/default/s", History: time.Minute}) {
			if depth := must(l, err)(t).History.Series["depth"]; len(depth) != 6 || *depth[5]-*depth[0] != 10 {
				t.Errorf("the queue has the depths %s", seriesText(depth))
			}
		}
	}
}

func seriesText(series []*float32) (text string) {
	for _, v := range series {
		if v == nil {
			text += " -"
		} else {
			text += fmt.Sprint(" ", *v)
		}
	}
	return text
}
