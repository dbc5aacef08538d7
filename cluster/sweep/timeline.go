// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"
)

const (
	// TimelineFile is the name of the timeline in a trial's directory.
	TimelineFile = "timeline.txt"
	// maxTimelineOperations bounds the operations in a timeline. The fault and the other events always appear.
	maxTimelineOperations = 100_000
	// sweepActor is the actor of the events that belong to no command.
	sweepActor = "sweep"
)

// timeline is the file with a trial's events, in order. Its methods are safe for concurrent use.
type timeline struct {
	began time.Time

	mu         sync.Mutex
	file       *os.File
	operations int
}

func createTimeline(dir string) (*timeline, error) {
	file, err := os.OpenFile(filepath.Join(dir, TimelineFile), os.O_CREATE|os.O_WRONLY, 0o600)
	return &timeline{began: time.Now(), file: file}, err
}

// add appends an event. The time of day relates it to the applications' own logs.
func (t *timeline) add(actor, format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	// A lost line changes no verdict.
	_, _ = fmt.Fprintf(t.file, "%s %7.3f  %-5s  %s\n", now.Format("15:04:05.000"), now.Sub(t.began).Seconds(), actor, fmt.Sprintf(format, args...))
}

// addOperation is like add, but omits the operations beyond the limit.
func (t *timeline) addOperation(actor, text string) {
	t.mu.Lock()
	t.operations++
	count := t.operations
	t.mu.Unlock()
	if count <= maxTimelineOperations {
		t.add(actor, "%s", text)
	}
	if count == maxTimelineOperations {
		t.add(sweepActor, "further operations are omitted")
	}
}

func (t *timeline) close() { _ = t.file.Close() } // nothing is buffered
