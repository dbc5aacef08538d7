// SPDX-License-Identifier: Apache-2.0

package margaytest_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/control"
)

func Test(t *testing.T) {
	n := margaytest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	cc := n.Context()
	api, err := control.NewClient(cc.Client())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := api.CreateStream(ctx, "default", "default", control.StreamSpec{Name: "orders", Shards: new(4)}); err != nil {
		t.Fatal(err)
	}
	c := n.Connect()
	p := c.Publisher("orders")
	for i := range 100 {
		ack, err := p.Publish(ctx, client.Record{Key: fmt.Appendf(nil, "k%d", i), Value: fmt.Appendf(nil, "v%d", i)})
		if err != nil {
			t.Fatal(err)
		}
		if !ack.Flushed {
			t.Fatalf("%+v", ack)
		}
	}
	n.Restart()
	s, err := c.Subscribe(ctx, "orders", client.FromEarliest())
	if err != nil {
		t.Fatal(err)
	}
	got := 0
	for r, err := range s.Records(ctx) {
		if err != nil {
			t.Fatal(err)
		}
		_ = r
		if got++; got == 100 {
			break
		}
	}
}

//go:fix inline

func TestNodeRunsInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := margaytest.Start(t)
		if len(n.ClientOptions()) == 0 {
			t.Fatal("the node has real sockets, which would stop the clock")
		}
		if _, err := n.Admin().EnsureCache(t.Context(), control.CacheSpec{Name: "c"}); err != nil {
			t.Fatal(err)
		}
		cache := n.Connect().Cache("c")
		if _, err := cache.Put(t.Context(), "k", []byte("v"), client.TTL(time.Hour)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(59 * time.Minute) // the client renews its token meanwhile
		n.Restart()
		if e, err := cache.Get(t.Context(), "k"); err != nil || string(e.Value) != "v" {
			t.Errorf("before the TTL: got %q, %v", e.Value, err)
		}
		time.Sleep(2 * time.Minute)
		if _, err := cache.Get(t.Context(), "k"); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("after the TTL: got %v, want ErrNotFound", err)
		}
	})
}

// fatal records how a test would have ended.
type fatal struct {
	testing.TB
	message string
}

func (f *fatal) Fatal(args ...any) {
	f.message = fmt.Sprint(args...)
	runtime.Goexit()
}

func TestParallelTestInVirtualTimeIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := &fatal{TB: t}
		var started sync.WaitGroup
		started.Go(func() { margaytest.Start(f) })
		started.Wait()
		if !strings.Contains(f.message, "t.Parallel") {
			t.Errorf("got %q, want a refusal that names t.Parallel", f.message)
		}
	})
}
