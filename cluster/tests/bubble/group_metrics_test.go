// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"io"
	"net/http"
	"regexp"
	"strconv"
	"testing"

	"margay.dev/client"
	"margay.dev/wire/control"
)

func TestGroupCountersOnlyRiseWhenTheLeaderMoves(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startBrokers(t, b), t.Context()
		x.create(control.PresetQueue, control.LogSpec{})
		web := &http.Client{Transport: &http.Transport{DialContext: brokerDialer{Network: b.Network}.DialContext, DisableKeepAlives: true}}
		series, last := regexp.MustCompile(`margay_group_acked_total\{group="g".*\} (\d+)`), map[string]int{}
		wantAcked := func(want int) {
			t.Helper()
			sum := 0
			for name, n := range x.nodes {
				req := must(http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.cfg.HTTP+"/metrics", nil))(t)
				req.Header.Set("Authorization", "Bearer "+must(x.api.Token(ctx))(t).Token)
				resp, err := web.Do(req)
				if err != nil {
					t.Fatal(err)
				}
				page, acked := must(io.ReadAll(resp.Body))(t), 0
				must(0, resp.Body.Close())(t)
				if resp.StatusCode != http.StatusOK {
					t.Fatalf("%s: %.200s", resp.Status, page)
				}
				if m := series.FindSubmatch(page); m != nil {
					acked = must(strconv.Atoi(string(m[1])))(t)
				}
				if acked < last[name] {
					t.Errorf("the counter of %s fell from %d to %d", name, last[name], acked)
				}
				last[name], sum = acked, sum+acked
			}
			if sum != want {
				t.Errorf("the counters are %v, want a sum of %d", last, want)
			}
		}
		q := x.Connect().Queue("s")
		g := must(q.Consume(ctx, "g"))(t)
		defer g.Close()
		for i, leader := range []string{"b1", "b2", "b1"} {
			if x.shard().Leader != leader {
				must(x.api.MoveShard(ctx, "default", "default", "s", 0, control.MoveRequest{Leader: leader}))(t)
			}
			waitUntil(t, leader+" leads", func() bool { return x.shard().Leader == leader })
			x.awaitOnline()
			wantAcked(i)
			must(q.Push(ctx, client.Record{Value: []byte("x")}))(t)
			must(0, must(nextMessage(soon(t), g))(t).Ack(ctx))(t)
			wantAcked(i + 1)
		}
	})
}
