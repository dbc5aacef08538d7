// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
)

var errNotRunning = errors.New("the outbox relay is not running")

// State reports whether a [Relay] works, as for a health check. Pass it as [Config.State] to one relay
// at a time. The zero value is ready, and it is safe for concurrent use.
type State struct {
	mu      sync.Mutex
	running bool             // the relay has finished a poll, and has not returned
	poll    error            // failure of the latest poll
	logs    map[string]error // latest failure of each log whose rows still wait
}

// Err returns nil if the relay runs, can read the table, and is retrying no log. Otherwise it returns
// the failures, each with its log. It does not block.
//
// A failure ends with the relay's next success, or once its log has no waiting row. A row that can never be
// published does not count: its reason is in the column error.
func (s *State) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.running {
		return errNotRunning
	}
	var failures []error
	if s.poll != nil {
		failures = append(failures, fmt.Errorf("read the table margay_outbox: %w", s.poll))
	}
	for _, log := range slices.Sorted(maps.Keys(s.logs)) {
		failures = append(failures, fmt.Errorf("outbox rows for %s wait: %w", log, s.logs[log]))
	}
	return errors.Join(failures...)
}

// polled records a poll's failure, or the logs that have waiting rows.
func (s *State) polled(waiting []string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running, s.poll = true, err
	if err != nil {
		return
	}
	// Another relay or an operator may have removed the rows.
	maps.DeleteFunc(s.logs, func(log string, _ error) bool { return !slices.Contains(waiting, log) })
}

// finished records a log's round, and the failure for which rows of the log still wait.
func (s *State) finished(log string, settled int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err != nil:
		if s.logs == nil {
			s.logs = map[string]error{}
		}
		s.logs[log] = err
	case settled > 0: // a round that left the log to another relay proves nothing
		delete(s.logs, log)
	}
}

func (s *State) stopped() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running, s.poll, s.logs = false, nil, nil
}
