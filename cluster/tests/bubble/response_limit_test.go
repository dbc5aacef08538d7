// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/internal/netem"
	"margay.dev/node"
)

func TestFastLinkSoonStopsRepeatingLargeGets(t *testing.T) {
	overLink(t, longLink, func(t *testing.T, x *farNode) {
		values := x.storeValues(map[string]int{"k": 80 << 10})
		far := x.connect().Cache("c")
		get := func() (trips float64) {
			start := time.Now()
			e, err := far.Get(t.Context(), "k")
			if err := sameValue(e.Value, values["k"], err); err != nil {
				t.Fatal(err)
			}
			return x.tripsSince(start)
		}
		for range 8 { // the congestion window grows too
			get()
		}
		if trips := get(); trips >= 2 {
			t.Errorf("a get among others took %.2f round trips", trips)
		}
		time.Sleep(5 * time.Second)
		if trips := get(); trips < 2 {
			t.Errorf("a get took %.2f round trips after a pause, in which the link may have become slow", trips)
		}
	})
}

// The outcome would be gone before the client could ask again.
func TestLargeReplyThatIsKeptBrieflyArrives(t *testing.T) {
	overLink(t, shortLink, func(t *testing.T, x *farNode) {
		replies := map[string][]byte{"large": noiseRecord(0, 100<<10).Value}
		defer x.answerCalls(replies)()
		far := x.connect().Queue("q")
		must(far.Call(t.Context(), client.Record{}))(t) // it opens the lanes
		ack := must(far.Push(t.Context(), client.Record{Value: []byte("large"), Delay: 3 * time.Second}, client.KeepReply(time.Second)))(t)
		time.AfterFunc(time.Second, func() { x.setLink(netem.Link{Delay: 1100 * time.Millisecond}) })
		reply, err := far.Reply(t.Context(), ack.Ticket())
		if err := sameValue(reply.Value, replies["large"], err); err != nil {
			t.Error(err)
		}
		x.setLink(shortLink)
	})
}

func TestLargeReadsShareTheLaneAtTheLaneLimit(t *testing.T) {
	overLink(t, shortLink, func(t *testing.T, x *farNode) {
		values := x.storeValues(map[string]int{"k": 100 << 10})
		far := x.connect().Cache("c")
		for range 2 {
			e, err := far.Get(t.Context(), "k")
			if err := sameValue(e.Value, values["k"], err); err != nil {
				t.Errorf("get: %v", err)
			}
			found, err := far.GetMany(t.Context(), "k")
			if err := sameValue(found["k"].Value, values["k"], err); err != nil {
				t.Errorf("get many: %v", err)
			}
			time.Sleep(5 * time.Second) // the response limit returns
		}
	}, func(c *node.Config) { c.Session.MaxLanes = 3 }) // for control, requests and gets
}
