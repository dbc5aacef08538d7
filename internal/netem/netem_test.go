// SPDX-License-Identifier: Apache-2.0

package netem

import (
	"bytes"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const ms = time.Millisecond

func pathWith(t *testing.T, l Link) *Path {
	p := NewPath(1)
	if err := p.Set(l); err != nil {
		t.Fatal(err)
	}
	return p
}

// Each case sends a packet of 1,000 bytes every millisecond for a second, which is 8 Mbit/s.
func TestPackets(t *testing.T) {
	for _, c := range []struct {
		link        Link
		least, most int // packets that arrive
		took        time.Duration
	}{
		{Link{}, 1000, 1000, 1000 * ms},
		{Link{Delay: 40 * ms, MTU: 1000}, 1000, 1000, 1040 * ms},
		{Link{MTU: 999}, 0, 0, 1000 * ms},
		{Link{Loss: 0.1}, 870, 930, 1000 * ms},
		{Link{Rate: 8e6}, 1000, 1000, 1001 * ms},
		{Link{Rate: 4e6}, 550, 550, 1101 * ms}, // half, and the queue
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			var sent, arrived int
			dropped, err := pathWith(t, c.link).Packets(t.Context(), UDPHeaders, func() ([]byte, error) {
				if sent == 1000 {
					return nil, io.EOF
				}
				sent++
				time.Sleep(ms)
				return make([]byte, 1000-UDPHeaders), nil
			}, func([]byte) error {
				arrived++
				return nil
			})
			if !errors.Is(err, io.EOF) || arrived < c.least || arrived > c.most || dropped != sent-arrived || time.Since(start) != c.took {
				t.Errorf("%v: %d arrived and %d dropped in %v: %v", c.link, arrived, dropped, time.Since(start), err)
			}
		})
	}
}

func TestLatePacketsAreOvertakenAndRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const total = 250
		var sent byte
		arrivals := make(chan byte, 2*total)
		pathWith(t, Link{Late: 0.4}).Packets(t.Context(), UDPHeaders, func() ([]byte, error) {
			if sent == total {
				return nil, io.EOF
			}
			sent++
			return []byte{sent}, nil
		}, func(data []byte) error {
			arrivals <- data[0]
			return nil
		})
		close(arrivals)
		seen := map[byte]bool{}
		var highest, repeated, overtaken byte
		for n := range arrivals {
			if seen[n] {
				repeated++
			} else if n < highest {
				overtaken++
			}
			seen[n], highest = true, max(highest, n)
		}
		if len(seen) != total || min(repeated, overtaken) < 30 || max(repeated, overtaken) > 70 {
			t.Errorf("%d arrived, %d twice and %d overtaken; want all, and about 50 of each", len(seen), repeated, overtaken)
		}
	})
}

func TestStreams(t *testing.T) {
	data := make([]byte, 1000*(1500-tcpHeaders)) // a second at 12 Mbit/s
	rand.NewChaCha8([32]byte{}).Read(data)
	for _, c := range []struct {
		link        Link
		streams     int
		least, most time.Duration
	}{
		{Link{}, 1, 0, 0},
		{Link{Delay: 40 * ms}, 1, 40 * ms, 40 * ms},
		{Link{Delay: 40 * ms, Rate: 12e6}, 1, 1040 * ms, 1040 * ms},
		{Link{Rate: 12e6}, 3, 2950 * ms, 3000 * ms},
		{Link{Rate: 12e6, MTU: 576}, 1, 1060 * ms, 1062 * ms},
		{Link{Delay: 40 * ms, Loss: 0.01}, 1, 120 * ms, 200 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, start := pathWith(t, c.link), time.Now()
			var running sync.WaitGroup
			for range c.streams {
				running.Go(func() {
					var got bytes.Buffer
					err := p.Stream(t.Context(), &got, bytes.NewReader(data))
					took := time.Since(start)
					if !errors.Is(err, io.EOF) || !bytes.Equal(got.Bytes(), data) || took < c.least || took > c.most {
						t.Errorf("%v: %d bytes in %v: %v", c.link, got.Len(), took, err)
					}
				})
			}
			running.Wait()
		})
	}
}

func TestUnclampedStreamStopsAtALargeSegmentUntilItFits(t *testing.T) {
	for _, link := range []Link{{MTU: 1400}, {MTU: 1400, Rate: 1e6}} {
		synctest.Test(t, func(t *testing.T) {
			const fits = 1400 - tcpHeaders
			p := pathWith(t, link)
			receiver, dst := io.Pipe()
			src := io.MultiReader(bytes.NewReader(make([]byte, fits)), bytes.NewReader(make([]byte, fits+1)))
			go func() { _ = p.UnclampedStream(t.Context(), dst, src) }()
			time.AfterFunc(time.Minute, func() { _ = p.Set(Link{MTU: 1401}) })
			start := time.Now()
			for i, want := range []time.Duration{0, time.Minute} {
				_, err := io.ReadFull(receiver, make([]byte, fits+i))
				if took := time.Since(start).Round(time.Second); err != nil || took != want {
					t.Errorf("%v: segment %d arrived after %v: %v", link, i, took, err)
				}
			}
		})
	}
}

func TestStreamStopsReadingForAStalledReceiver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		src := bytes.NewReader(make([]byte, 2*window))
		receiver, dst := io.Pipe()
		time.AfterFunc(time.Hour, func() { receiver.Close() })
		err := NewPath(1).Stream(t.Context(), dst, src)
		if !errors.Is(err, io.ErrClosedPipe) || src.Len() < window-2*maxChunk {
			t.Errorf("%d bytes are unread: %v", src.Len(), err)
		}
	})
}

func TestInvalidLinksAreRefused(t *testing.T) {
	for _, l := range []Link{{Delay: -1}, {Rate: -1}, {Loss: 1}, {Loss: math.NaN()}, {MTU: 52}} {
		if NewPath(1).Set(l) == nil {
			t.Errorf("%v was accepted", l)
		}
	}
}
