// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"sync"
)

// A message that counts as started loses an attempt if its claim expires, although the worker may never
// have begun it. A lease therefore releases a message if it knows that the worker cannot have:
//
//   - The response could not be sent.
//   - The worker repeats the receive, so it has not got the response.

// Retrying holds the parameters by which a receive replaces those whose responses were lost.
type Retrying struct {
	RetryKey string `query:"retry_key" minLength:"16" maxLength:"64" doc:"A random text. Keep it until a receive succeeds, and then choose a new one"`
	Retry    uint64 `query:"retry" doc:"With retry_key: a rising number. The messages of a receive with a lower one are released"`
}

// retryKey names a receive and its retries.
type retryKey struct{ log, group, secret string }

// retries holds the latest lease of each key. It is safe for concurrent use.
type retries struct {
	mu     sync.Mutex
	latest map[retryKey]*lease
}

// add abandons the earlier of l and the lease that has its key. A proxy can reorder requests, so
// that may be l.
func (r *retries) add(l *lease) {
	if l.key.secret == "" {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch other := r.latest[l.key]; {
	case other == nil:
	case other.retry < l.retry:
		other.abandon()
	case other.retry > l.retry:
		l.abandon()
		return
	default: // a proxy has sent the request twice, and the worker may get either response
	}
	if r.latest == nil {
		r.latest = map[retryKey]*lease{}
	}
	r.latest[l.key] = l
}

func (r *retries) remove(l *lease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.latest[l.key] == l {
		delete(r.latest, l.key)
	}
}
