// SPDX-License-Identifier: Apache-2.0

//go:build unix

package historypool

import (
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// With one core that never idles, a goroutine that waits for input runs only if the yield has the runtime
// poll. Without that, the runtime's own poll every 10 ms would let a few rounds pass, but not most.
func TestYieldLetsWaitingInputBeRead(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	read := make(chan struct{}, 1)
	go func() {
		defer close(read)
		for {
			if _, err := r.Read(make([]byte, 1)); err != nil {
				return
			}
			read <- struct{}{}
		}
	}()
	var p poller
	defer p.close()
	const rounds = 200
	served := 0
	for range rounds {
		runtime.Gosched() // the reader begins to wait
		if _, err := w.Write([]byte{0}); err != nil {
			t.Fatal(err)
		}
		p.yield(time.Hour)
		served += len(read)
		<-read
	}
	_ = w.Close()
	<-read
	_ = r.Close()
	if served < rounds/2 {
		t.Errorf("the input was read during %d of %d yields", served, rounds)
	}
}

func TestYieldEndsWhileEveryCoreIsBusy(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var stop atomic.Bool
	var busy sync.WaitGroup
	busy.Go(func() {
		for !stop.Load() {
			runtime.Gosched()
		}
	})
	defer busy.Wait()
	defer stop.Store(true)
	var p poller
	defer p.close()
	for range 10 {
		p.yield(maxRest)
		if p.r == nil {
			t.Fatal("the deadline has broken the poller")
		}
	}
}
