// SPDX-License-Identifier: Apache-2.0

package agent

import "margay.dev/internal/brokerapi"

// runStoreJobs starts those of an instance's jobs that are new, and returns the results of those that have
// ended. A result may be large, so it goes only to the instance that asks for it.
func (a *Agent) runStoreJobs(jobs []brokerapi.StoreJob) (results []brokerapi.StoreResult) {
	if a.cfg.StoreJobs == nil {
		return nil
	}
	for _, job := range jobs {
		if result, done := a.cfg.StoreJobs(job, a.wakeHeartbeats); done {
			results = append(results, result)
		}
	}
	return results
}
