// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"slices"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
)

// shareLoad is what the jobs of share consumers do to a service that they call.
type shareLoad struct {
	mu            sync.Mutex
	running, most int
	starts        []time.Time
}

func (l *shareLoad) add(jobs int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running += jobs
	l.most = max(l.most, l.running)
	for range jobs {
		l.starts = append(l.starts, time.Now())
	}
}

// runShareLoad lets each member run all records of a poll at once, and closes the members after a while.
func runShareLoad(members []*javaMember, each, total time.Duration) *shareLoad {
	load := &shareLoad{}
	var working sync.WaitGroup
	deadline := time.Now().Add(total)
	for _, m := range members {
		working.Go(func() {
			for time.Now().Before(deadline) {
				if n := len(m.poll(time.Second)); n > 0 {
					load.add(n)
					time.Sleep(each)
					load.add(-n)
				}
			}
			m.close()
		})
	}
	working.Wait()
	return load
}

func TestShareMembersRunNoMoreThanMaxRunning(t *testing.T) {
	cfg := client.GroupConfig{Throttle: &client.Throttle{MaxRunning: 6}}
	simulateShareCluster(t, cfg, func(t *testing.T, c shareCluster) {
		members := c.members(4, javaConfig{maxRecords: 500})
		c.fill(20, 0, 1, 2)
		load := runShareLoad(members, 500*time.Millisecond, 15*time.Second)
		if load.most != 6 || len(load.starts) != 60 {
			t.Errorf("%d jobs ran, and %d at once; want 60 and 6", len(load.starts), load.most)
		}
		c.expectGroup("60 acked, 0 failed, 0 held, 0 dead")
	})
}

func TestShareMembersStartJobsAtTheRate(t *testing.T) {
	cfg := client.GroupConfig{Throttle: &client.Throttle{Rate: client.Rate{Count: 12, Per: time.Second}}}
	simulateShareCluster(t, cfg, func(t *testing.T, c shareCluster) {
		members := c.members(3, javaConfig{maxRecords: 500})
		c.fill(20, 0, 1, 2)
		starts := runShareLoad(members, 0, 7*time.Second).starts
		if len(starts) != 60 {
			t.Errorf("%d of 60 jobs ran in 7 s", len(starts))
		}
		for i, first := range starts {
			n, _ := slices.BinarySearchFunc(starts[i:], first.Add(time.Second), time.Time.Compare)
			if n > 12+3 { // each shard has a burst of 1
				t.Fatalf("%d jobs started in the second after job %d", n, i)
			}
		}
	})
}
