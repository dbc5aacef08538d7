// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestRequestTimesOutOnlyIfItStalls(t *testing.T) {
	withPipeline(t, func(p *pipeline) {
		request := &kmsg.ProduceRequest{Version: 8, Acks: -1, Topics: []kmsg.ProduceRequestTopic{
			{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: make([]byte, 1<<20)}}},
		}}
		frame := kmsg.NewRequestFormatter().AppendRequest(nil, request, 0)
		send := func(b []byte, pause time.Duration) error {
			for part := range slices.Chunk(b, 16<<10) {
				time.Sleep(pause)
				if _, err := p.client.Write(part); err != nil {
					return err
				}
			}
			return nil
		}
		if err := send(frame, time.Second); err != nil {
			p.t.Fatalf("a slow request: %v", err)
		}
		if send(frame, transferTimeout/4) == nil {
			p.t.Error("a trickle has not timed out")
		}
	})
}

func TestResponseTimesOutOnlyIfItStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, part = 1 << 20, 16 << 10
		client, socket := net.Pipe()
		go func() {
			for range size / part {
				time.Sleep(time.Second)
				io.CopyN(io.Discard, client, part)
			}
		}()
		c := conn{socket: socket}
		if err := c.write(make([]byte, size)); err != nil {
			t.Errorf("to a slow reader: %v", err)
		}
		if c.write(make([]byte, size)) == nil {
			t.Error("a write without a reader has succeeded")
		}
	})
}
