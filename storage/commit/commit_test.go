// SPDX-License-Identifier: Apache-2.0

package commit_test

import (
	"sync"
	"testing"

	"margay.dev/storage/commit"
)

// slow is a log whose flushes block until released. It counts the flushes in progress.
type slow struct {
	mu        *sync.Mutex
	now, most *int
	entered   chan<- struct{}
	release   <-chan struct{}
}

func (s *slow) Flush() (uint64, error) {
	s.mu.Lock()
	*s.now++
	*s.most = max(*s.most, *s.now)
	s.mu.Unlock()
	s.entered <- struct{}{}
	<-s.release
	s.mu.Lock()
	*s.now--
	s.mu.Unlock()
	return 8, nil
}

func TestFlushIsBounded(t *testing.T) {
	const permits, logs = 3, 12
	var (
		mu        sync.Mutex
		now, most int
		wg        sync.WaitGroup
	)
	entered, release := make(chan struct{}, logs), make(chan struct{})
	c := commit.New(permits)
	for range logs {
		wg.Go(func() {
			log := &slow{mu: &mu, now: &now, most: &most, entered: entered, release: release}
			if length, err := c.Flush(log); err != nil || length != 8 {
				t.Errorf("flushed %d, %v", length, err)
			}
		})
	}
	for range logs {
		<-entered // a flush that holds a permit
		release <- struct{}{}
	}
	wg.Wait()
	if most > permits {
		t.Errorf("%d flushes at once with %d permits", most, permits)
	}
}
