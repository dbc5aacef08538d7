// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"time"
)

// queuePackets bounds the packets in flight: 1 GB/s at a delay of 20 ms.
const queuePackets = 16 << 10

// link reflects IPv4 packets after a delay, and drops a random share of them.
type link struct {
	delay time.Duration
	loss  float64

	packets, dropped int // valid once relay has returned
}

// relay serves a device until it is closed.
func (l *link) relay(tun io.ReadWriter) error {
	type packet struct {
		data []byte
		due  time.Time
	}
	queue, written := make(chan packet, queuePackets), make(chan error, 1)
	go func() {
		var err error
		for p := range queue {
			if err == nil {
				time.Sleep(time.Until(p.due))
				_, err = tun.Write(p.data)
			}
		}
		written <- err
	}()
	random := rand.New(rand.NewPCG(1, 1))
	for buf := make([]byte, 64<<10); ; {
		n, err := tun.Read(buf)
		if err != nil {
			close(queue)
			if err = cmp.Or(<-written, err); errors.Is(err, os.ErrClosed) {
				return nil
			}
			return fmt.Errorf("relay packets: %w", err)
		}
		if n < 20 || buf[0]>>4 != 4 {
			continue
		}
		if l.packets++; random.Float64() < l.loss {
			l.dropped++
			continue
		}
		// Swapping source and destination leaves the IP, TCP and UDP checksums valid.
		queue <- packet{slices.Concat(buf[:12], buf[16:20], buf[12:16], buf[20:n]), time.Now().Add(l.delay)}
	}
}
