// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
	"margay.dev/node"
)

// liveHeap returns the size of the heap, which a node shares with the test.
func liveHeap() int64 {
	var heap runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&heap)
	return int64(heap.HeapAlloc)
}

// In developer mode, as with a certificate, a client may otherwise stay idle before its first request.
func TestSilentClientsAreNotKeptWhileMemoryIsShort(t *testing.T) {
	simulate(t, func(t *testing.T) {
		limit := max(96<<20, 3*liveHeap())
		s := startNode(t, local.KafkaDev, func(c *node.Config) { c.MemoryLimit = limit })
		earlier := s.dial()
		// On a slow link, a dial returns before the node accepts it. The node accepts in order.
		s.dial().call(4, kmsg.NewPtrMetadataRequest())
		ballast := make([]byte, limit*8/10)
		runtime.GC()
		time.Sleep(50 * time.Millisecond)
		later := s.dial()
		time.Sleep(50 * time.Millisecond)
		runtime.KeepAlive(ballast)

		later.expectClosed()
		earlier.call(4, kmsg.NewPtrMetadataRequest())
	})
}

func TestLeakedClientsAreRefusedBeforeProduceRequests(t *testing.T) {
	simulate(t, func(t *testing.T) {
		limit := max(96<<20, 3*liveHeap())
		s := startNode(t, local.KafkaTLS, func(c *node.Config) { c.MemoryLimit = limit })
		s.createTopic("t", 1)
		service := s.franz(kgo.RecordDeliveryTimeout(5 * time.Second))
		var leaked []*kgo.Client
		produce := func() {
			runtime.GC()
			time.Sleep(50 * time.Millisecond) // for the node to measure its memory
			if err := service.ProduceSync(within(t), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
				t.Fatalf("produce after %d leaked clients: %v", len(leaked), err)
			}
		}
		leak := func(timeout time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			c := s.franz()
			leaked = append(leaked, c)
			_, err := c.SeedBrokers()[0].RetriableRequest(ctx, kmsg.NewPtrMetadataRequest())
			return err
		}

		var refusal error
		for refusal == nil && len(leaked) < 3000 {
			if len(leaked)%20 == 0 {
				produce()
			}
			refusal = leak(time.Second)
		}
		if refusal == nil || errors.Is(refusal, kerr.SaslAuthenticationFailed) {
			t.Fatalf("after %d clients: %v; want an error that clients retry", len(leaked), refusal)
		}
		produce()

		for _, c := range leaked {
			c.Close()
		}
		time.Sleep(2 * time.Second)
		must(t, leak(time.Second))
	})
}
