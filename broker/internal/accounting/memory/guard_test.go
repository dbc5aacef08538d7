// SPDX-License-Identifier: Apache-2.0

package memory

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/wire/code"
)

func TestGuardRefusesAndRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGuard(100 << 20)
		go g.Run(t.Context())

		first := make([]byte, 60<<20)
		runtime.GC()
		time.Sleep(time.Second)
		if err := g.AdmitPublish(); err == nil || err.Code != code.Overloaded || g.AdmitSubscription() != nil {
			t.Errorf("at 60%%: publish %v, client %v", err, g.AdmitSubscription())
		}
		second := make([]byte, 20<<20)
		time.Sleep(2 * burst)
		if err := g.AdmitSubscription(); err == nil || err.Code != code.TooMany {
			t.Errorf("at 80%%: client %v", err)
		}
		runtime.KeepAlive(first)
		runtime.KeepAlive(second)

		time.Sleep(2 * time.Second)
		if err := g.AdmitPublish(); err != nil {
			t.Errorf("after the memory was freed: %v", err)
		}
	})
}

func TestCrowdIsRefusedBeforePublishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGuard(100 << 20)
		go g.Run(t.Context())
		for _, c := range []struct {
			live, held                        int64 // MiB
			publish, connection, subscription bool  // admitted
		}{
			{live: 50, held: 5, publish: true, connection: true, subscription: true},
			{live: 50, held: 20, publish: true, subscription: true},
			{live: 60, held: 20, publish: true},
			{live: 66, held: 20},
			{live: 66, held: 5, connection: true, subscription: true},
			{live: 72, held: 0},
			{live: 40, held: 30, publish: true, connection: true, subscription: true},
		} {
			heap := make([]byte, c.live<<20)
			g.Hold(c.held << 20)
			runtime.GC()
			time.Sleep(3 * sampleEvery / 2)
			got := [3]bool{g.AdmitPublish() == nil, g.AdmitConnection() == nil, g.AdmitSubscription() == nil}
			if got != [3]bool{c.publish, c.connection, c.subscription} {
				t.Errorf("%+v: admitted %v", c, got)
			}
			g.Hold(-c.held << 20)
			runtime.KeepAlive(heap)
		}
	})
}

func TestConnectionsCountBeforeTheNextCollection(t *testing.T) {
	g, admitted := NewGuard(96<<20), 0
	for ; g.AdmitConnection() == nil && admitted < 1000; admitted++ {
		g.Hold(ConnectionBytes)
	}
	if admitted != 48<<20/ConnectionBytes {
		t.Errorf("%d connections were admitted", admitted)
	}
}

func TestOptionalWorkWaitsBeforePublishesAreRefused(t *testing.T) {
	g := NewGuard(100 << 20)
	g.live.Store(40 << 20)
	if !g.Fits(5<<20) || g.Fits(14<<20) {
		t.Errorf("at 40%%: 5%% more fit: %v, 14%% more fit: %v", g.Fits(5<<20), g.Fits(14<<20))
	}
	if !NewGuard(0).Fits(1 << 40) {
		t.Error("work waits without a limit")
	}
}
