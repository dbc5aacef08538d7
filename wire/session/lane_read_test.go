// SPDX-License-Identifier: Apache-2.0

package session

import (
	"testing"

	"margay.dev/wire"
)

// countedReads counts the reads of a stream.
type countedReads struct {
	stream
	n int
}

func (c *countedReads) Read(p []byte) (int, error) {
	c.n++
	return c.stream.Read(p)
}

func TestReadBufferGrowsOnlyToFitTheFrames(t *testing.T) {
	inMemory(t, Config{}, func(t *testing.T, p *memoryPair) {
		t.Helper()
		reads := &countedReads{stream: p.far.stream}
		p.far.stream = reads
		receive := func(size int) {
			frame := append(wire.AppendHeader(nil, wire.Header{Type: wire.TypePing, Size: uint32(size)}), make([]byte, size)...)
			if err := p.near.Send(frame); err != nil {
				t.Fatal(err)
			}
			if _, err := p.far.ReadHeader(); err != nil {
				t.Fatal(err)
			}
			if body, err := p.far.AppendBody(nil); err != nil || len(body) != size {
				t.Fatalf("frame of %d bytes: got %d, %v", size, len(body), err)
			}
		}
		for _, c := range []struct{ frame, buffer int }{{64, 128}, {200, 256}, {1024, 2048}} {
			for range 3 {
				receive(c.frame)
			}
			reads.n = 0
			receive(c.frame)
			if in := &p.far.in; reads.n != 1 || len(in.small) != c.buffer || in.big != nil {
				t.Errorf("a frame of %d bytes took %d reads and a buffer of %d (borrowed: %t), want one read and %d",
					c.frame, reads.n, len(in.small), in.big != nil, c.buffer)
			}
		}
	})
}
