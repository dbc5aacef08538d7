// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"fmt"
	"runtime"
	"slices"
	"testing"

	"margay.dev/client"
	"margay.dev/client/internal/fakebroker"
)

func TestEverNewNamesExhaustNothing(t *testing.T) {
	const names = 4400 // above a connection's limit on lanes
	b := fakebroker.New(t)
	c := connect(t, b)
	log, kept := b.AddLog("default/default/kept", 1), c.Queue("kept")
	if _, err := kept.Push(within(t), client.Record{Value: []byte("first")}); err != nil {
		t.Fatal(err)
	}
	for i := range names {
		name, rec := fmt.Sprint("n", i), client.Record{Value: []byte("v")}
		b.AddLog("default/default/"+name, 1)
		var err error
		switch i % 3 {
		case 0:
			_, err = c.Queue(name).Push(within(t), rec)
		case 1:
			_, err = c.Cache(name).Put(within(t), "k", rec.Value)
		default:
			_, err = c.Publisher(name).Publish(within(t), rec)
		}
		if err != nil {
			t.Fatalf("write to name %d: %v", i, err)
		}
	}
	runtime.GC()
	if publishers, handles := client.Remembered(c); publishers > 2400 || handles > 1600 {
		t.Errorf("after %d names the client remembers %d publishers, and %d queues and caches", names, publishers, handles)
	}

	if c.Queue("kept") != kept {
		t.Error("a queue that the program refers to was replaced")
	}
	kept.PushAsync(within(t), client.Record{Value: []byte("second")})
	if err := c.Drain(within(t)); err != nil {
		t.Fatal(err)
	}
	if got := b.Values(log, 0); !slices.Equal(got, []string{"first", "second"}) {
		t.Errorf("the released queue holds %q", got)
	}
}
