// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"errors"
	"fmt"
	"time"
)

// obstaclePoll is how often a move or a cut-over looks whether its obstacles have gone.
const obstaclePoll = time.Second

// obstacleError is a reason to wait.
type obstacleError string

func (e obstacleError) Error() string { return string(e) }

func obstaclef(format string, args ...any) error { return obstacleError(fmt.Sprintf(format, args...)) }

// waiting tracks one group or topic until it has been free of obstacles for long enough.
type waiting struct {
	giveUp     time.Time
	clearSince time.Time // zero while there is an obstacle
	reported   string
}

// step takes the result of a look. same means that nothing has changed since the last one. It returns whether
// the subject has rested, or why to abandon it.
func (w *waiting) step(obstacle error, same bool, rest time.Duration, report func(error)) (rested bool, _ error) {
	if obstacle == nil && !same && !w.clearSince.IsZero() {
		obstacle = obstacleError("the source still changes")
	}
	if obstacle == nil {
		if w.clearSince.IsZero() {
			w.clearSince = time.Now()
		}
		return time.Since(w.clearSince) >= rest, nil
	}
	w.clearSince = time.Time{}
	if _, passes := errors.AsType[obstacleError](obstacle); !passes || time.Now().After(w.giveUp) {
		return false, obstacle
	}
	if obstacle.Error() != w.reported {
		w.reported = obstacle.Error()
		report(obstacle)
	}
	return false, nil
}
