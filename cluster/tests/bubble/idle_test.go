// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"fmt"
	"iter"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// service is an ordinary client: it publishes, gets, subscribes, watches and consumes.
type service struct {
	t        *testing.T
	c        *client.Client
	sub      *client.Subscription
	watch    *client.Watch
	mirror   *client.Mirror
	consumer *client.Consumer
	rounds   int
}

// serviceKeys is enough keys to reach each of three shards.
const serviceKeys = 12

// startService creates logs of three shards, and connects a client that uses all of them.
func startService(x *brokers, opts ...client.Option) *service {
	t, ctx := x.t, x.t.Context()
	for _, preset := range []string{control.PresetStream, control.PresetCache, control.PresetQueue} {
		must(x.api.Logs(preset).Create(ctx, "default", "default", control.LogSpec{Name: preset, Shards: new(3)}))(t)
	}
	time.Sleep(3 * time.Second) // for the elections
	s := &service{t: t, c: x.Connect(opts...)}
	s.sub = must(s.c.Subscribe(ctx, "stream", client.Durable("service")))(t)
	s.watch = must(s.c.Cache("cache").Watch(ctx))(t)
	s.mirror = must(s.c.Cache("cache").Mirror(ctx))(t)
	s.consumer = must(s.c.Queue("queue").Consume(ctx, "workers"))(t)
	s.work()
	return s
}

// work writes to every shard, and waits until each reader has received that.
func (s *service) work() {
	t := s.t
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	s.rounds++
	value := fmt.Append(nil, "round ", s.rounds)
	for i := range serviceKeys {
		key := fmt.Sprint("key", i)
		rec := client.Record{Key: []byte(key), Value: value}
		must(s.c.Publisher("stream").Publish(ctx, rec))(t)
		must(s.c.Queue("queue").Push(ctx, rec))(t)
		version := must(s.c.Cache("cache").Put(ctx, key, value))(t)
		must(s.c.Cache("cache").Get(ctx, key))(t)
		if err := s.mirror.WaitFor(ctx, key, version); err != nil {
			t.Fatal(err)
		}
	}
	receiveRound(t, s.sub.Records(ctx), func(r client.Record) bool { return string(r.Value) == string(value) })
	receiveRound(t, s.watch.Changes(ctx), func(c client.Change) bool { return string(c.Entry.Value) == string(value) })
	receiveRound(t, s.consumer.Messages(ctx), func(m *client.Message) bool { return m.Ack(ctx) == nil })
}

// receiveRound reads until it has counted one item for each key.
func receiveRound[T any](t *testing.T, items iter.Seq2[T, error], counts func(T) bool) {
	t.Helper()
	n := 0
	for item, err := range items {
		if err != nil {
			t.Fatalf("after %d of %d items of type %T: %v", n, serviceKeys, item, err)
		}
		if counts(item) {
			n++
		}
		if n == serviceKeys {
			return
		}
	}
	t.Fatalf("the reader ended after %d of %d items", n, serviceKeys)
}

// An idle lane carries no frame, so nothing on it shows that its leader is gone.
func TestIdleReadersFollowANewLeader(t *testing.T) {
	for name, fail := range map[string]func(x *brokers, n *Node){
		"silent": func(x *brokers, n *Node) { x.b.Network.CutOff(n.host()) },
		"without peers": func(x *brokers, n *Node) {
			for _, peer := range x.nodes {
				x.b.Network.Cut(n.host(), peer.host())
				x.b.Network.Cut(peer.host(), n.host())
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x := startBrokers(t, b)
				s := startService(x)
				time.Sleep(40 * time.Second) // longer than any timeout of a lane or connection
				fail(x, x.nodes["b1"])
				s.work()
				b.Network.Heal()
			})
		})
	}
}
