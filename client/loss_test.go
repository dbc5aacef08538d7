// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/internal/fakebroker"
	"margay.dev/wire"
	"margay.dev/wire/await"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

func TestLagAfterARefusedRequestForHoles(t *testing.T) {
	const records, reserved = 3, 1 << 31
	b := fakebroker.New(t)
	l := b.AddLog(stream, 1)
	feed(t, b, l, 0, records, 1)
	b.Change(func() { l.Shards[0].Reserve(reserved) })
	refused := false
	b.Script(func(s *fakebroker.Script) {
		s.Holes = func() wire.Frame {
			if !refused {
				refused = true
				return wire.NewError(code.New(code.Unavailable, "no holes"))
			}
			return &wire.Holes{Ranges: []batch.OffsetRange{{From: records, To: records + reserved}}}
		}
	})
	s := subscribe(t, connect(t, b), client.FromEarliest())
	if lag := s.Lag(); lag != records {
		t.Errorf("the lag is %d, want %d", lag, records)
	}
}

func TestLagRecoversFromLastingRefusalsOfHoles(t *testing.T) {
	const records, reserved = 3, 1 << 31
	b := fakebroker.New(t)
	l := b.AddLog(stream, 1)
	feed(t, b, l, 0, records, 1)
	b.Change(func() { l.Shards[0].Reserve(reserved) })
	respond := func(f wire.Frame) {
		b.Script(func(s *fakebroker.Script) { s.Holes = func() wire.Frame { return f } })
	}
	respond(wire.NewError(code.New(code.Unavailable, "no holes")))
	c := connect(t, b)
	subscribe(t, c, client.FromEarliest()).Close() // must end the retries
	s := subscribe(t, c, client.FromEarliest())
	respond(&wire.Holes{Ranges: []batch.OffsetRange{{From: records, To: records + reserved}}})
	await.True(t, "a lag without the reserved offsets", func() bool { return s.Lag() == records })
}

// silentAboutHoles returns a broker with reserved offsets and then one record. It responds only to
// the requests for holes that arrive after respond is called.
func silentAboutHoles(t *testing.T) (b *fakebroker.Broker, respond func()) {
	t.Helper()
	const reserved = 1 << 31
	b = fakebroker.New(t)
	l := b.AddLog(stream, 1)
	b.Change(func() { l.Shards[0].Reserve(reserved) })
	feed(t, b, l, 0, 1, 1)
	b.Script(func(s *fakebroker.Script) {
		s.Noise = wire.AppendFrame(nil, 0, &wire.Gap{To: reserved, Reason: wire.GapAcceptedLoss})
		s.Holes = func() wire.Frame { return nil }
	})
	return b, func() {
		holes := &wire.Holes{Ranges: []batch.OffsetRange{{To: reserved}}}
		b.Script(func(s *fakebroker.Script) { s.Holes = func() wire.Frame { return holes } })
	}
}

func TestSilenceAboutHolesLeavesTimeForOtherLeaders(t *testing.T) {
	b, _ := silentAboutHoles(t)
	c := connect(t, b)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	s, err := c.Subscribe(ctx, stream, client.FromEarliest())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if ctx.Err() != nil {
		t.Error("Subscribe waited for the holes until its deadline")
	}
}

func TestRequestForHolesIsRepeatedWithoutAResponse(t *testing.T) {
	b, respond := silentAboutHoles(t)
	s := subscribe(t, connect(t, b, client.SubscribeTimeout(500*time.Millisecond)), client.FromEarliest())
	respond()
	await.True(t, "a lag without the reserved offsets", func() bool { return s.Lag() == 1 })
}

func TestRequestForHolesOutlastsAReconnect(t *testing.T) {
	b, respond := silentAboutHoles(t)
	s := subscribe(t, connect(t, b, client.SubscribeTimeout(500*time.Millisecond)), client.FromEarliest())
	afterHole := func(f wire.Subscribe) bool { return f.Shards[0].At > 0 }
	for pause := 50 * time.Millisecond; !slices.ContainsFunc(b.Subscribes(), afterHole); pause *= 2 {
		if pause > time.Minute {
			t.Fatal("the subscription did not resume after the hole")
		}
		b.KillConnections()
		time.Sleep(pause)
	}
	respond()
	await.True(t, "a lag without the reserved offsets", func() bool { return s.Lag() == 1 })
}
