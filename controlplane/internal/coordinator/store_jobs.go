// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	// storeJobWait bounds one request's wait for the brokers. It is well below a client's default timeout.
	storeJobWait = 1500 * time.Millisecond
	storeJobPoll = 10 * time.Millisecond
	// storeJobLife is how long an instance keeps a job that no request asks for.
	storeJobLife = 10 * time.Second
	// storeResultLife is how long it trusts a result. Asking again keeps the broker from forgetting its seeds.
	storeResultLife = time.Minute
	maxStoreJobs    = 4096
)

// errPending means that the caller must repeat its request. The brokers keep working meanwhile, and any
// instance can collect their results.
var errPending = errors.New("the request is in progress")

// storeJobs holds the jobs that travel in the receipts of heartbeats. The zero value has none.
type storeJobs struct {
	mu   sync.Mutex
	jobs map[storeJobKey]*storeJob
}

type storeJobKey struct{ node, id string }

type storeJob struct {
	brokerapi.StoreJob
	result          *brokerapi.StoreResult
	asked, received time.Time
}

// ask adds a job unless it is known, and returns its result or nil.
func (s *storeJobs) ask(node string, job brokerapi.StoreJob) *brokerapi.StoreResult {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.jobs == nil {
		s.jobs = map[storeJobKey]*storeJob{}
	}
	key := storeJobKey{node, job.ID}
	if s.jobs[key] == nil && len(s.jobs) < maxStoreJobs {
		s.jobs[key] = &storeJob{StoreJob: job}
	}
	j := s.jobs[key]
	if j == nil {
		return nil
	}
	j.asked = time.Now()
	if j.asked.Sub(j.received) > storeResultLife {
		j.result = nil
	}
	return j.result
}

// exchange takes a broker's results, and returns its remaining jobs.
func (s *storeJobs) exchange(node string, results []brokerapi.StoreResult) (open []brokerapi.StoreJob) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range results {
		if j := s.jobs[storeJobKey{node, r.ID}]; j != nil {
			j.result, j.received = &r, time.Now()
		}
	}
	for key, j := range s.jobs {
		if time.Since(j.asked) > storeJobLife {
			delete(s.jobs, key)
		} else if key.node == node && j.result == nil {
			open = append(open, j.StoreJob)
		}
	}
	return open
}

// runStoreJobs gives each broker its job, and returns all results. At the deadline it returns errPending.
func (c *Coordinator) runStoreJobs(ctx context.Context, deadline time.Time, jobs map[string]brokerapi.StoreJob) ([]brokerapi.StoreResult, error) {
	for node, job := range jobs {
		if err := c.checkStoreJobs(node); err != nil {
			return nil, err
		}
		text, err := json.Marshal(job)
		if err != nil {
			return nil, err
		}
		job.ID = fmt.Sprintf("%x", sha256.Sum256(text))
		jobs[node] = job
	}
	for {
		var results []brokerapi.StoreResult
		for _, node := range slices.Sorted(maps.Keys(jobs)) {
			switch r := c.storeResult(node, jobs[node]); {
			case r == nil:
			case r.Problem != "":
				return nil, code.New(errTierRefused, "read the store on %s: %s", node, r.Problem)
			default:
				results = append(results, *r)
			}
		}
		if len(results) == len(jobs) {
			return results, nil
		}
		if time.Now().After(deadline) || !wait.Sleep(ctx, storeJobPoll) {
			return nil, errPending
		}
	}
}

func (c *Coordinator) checkStoreJobs(node string) error {
	if c.LocalStoreJobs == nil && !c.fleet()[node].RunsStoreJobs {
		return code.New(code.Unsupported, "read the store on %s: its release cannot list or recover streams: finish the upgrade first", node)
	}
	return nil
}

func (c *Coordinator) storeResult(node string, job brokerapi.StoreJob) *brokerapi.StoreResult {
	if c.LocalStoreJobs == nil {
		return c.storeJobs.ask(node, job)
	}
	if result, done := c.LocalStoreJobs(job, func() {}); done {
		return &result
	}
	return nil
}
