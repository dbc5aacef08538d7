// SPDX-License-Identifier: Apache-2.0

package hosttest

import (
	"context"
	"time"

	"margay.dev/broker/internal/reading/historypool"
)

// FillHistory occupies the host's history pool until free is called, or the test ends. It must run in a
// synctest bubble, because it waits for the pool to stop replacing the permits of overdue jobs.
func (r *Rig) FillHistory() (free func()) {
	var jobs []*historypool.Job
	for admitted := true; admitted; {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		job := r.Host.History().Blocking("filler", historypool.Reading, ctx.Done())
		job.Wait()
		jobs, admitted = append(jobs, job), ctx.Err() == nil
		cancel()
	}
	free = func() {
		for _, job := range jobs {
			job.End()
		}
	}
	r.T.Cleanup(free)
	return free
}
