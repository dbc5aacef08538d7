// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/internal/netem"
)

// fakeDevice sends a packet each millisecond, with the time of sending as its payload.
type fakeDevice struct {
	unsent, received int
}

func (d *fakeDevice) Read(p []byte) (int, error) {
	if d.unsent--; d.unsent < 0 {
		return 0, os.ErrClosed
	}
	time.Sleep(time.Millisecond)
	return copy(p, fmt.Sprint("\x45...........fromdest", time.Now().UnixMilli())), nil
}

func (d *fakeDevice) Write(p []byte) (int, error) {
	d.received++
	if want := fmt.Sprint("\x45...........destfrom", time.Now().UnixMilli()-20); string(p) != want {
		return 0, fmt.Errorf("received %q: want %q", p, want)
	}
	return len(p), nil
}

func TestLinkReflectsDelaysAndDrops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &fakeDevice{unsent: 10_000}
		l, err := newLink(netem.Link{Delay: 20 * time.Millisecond, Loss: 0.01})
		if err != nil {
			t.Fatal(err)
		}
		if err := l.relay(t.Context(), d); err != nil {
			t.Fatal(err)
		}
		if l.packets != 10_000 || l.dropped < 70 || l.dropped > 130 || d.received != l.packets-l.dropped {
			t.Errorf("%+v, %d received", l, d.received)
		}
	})
}
