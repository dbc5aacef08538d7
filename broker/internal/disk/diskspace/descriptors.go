// SPDX-License-Identifier: Apache-2.0

package diskspace

import (
	"errors"
	"fmt"
	"sync/atomic"
)

// ErrNoDescriptor means that no file descriptor is left for another log. Some are held back so that
// open logs can still roll their segments.
var ErrNoDescriptor = errors.New("no file descriptor is left to open another log")

// Descriptors counts the logs that hold a descriptor, each for its newest segment.
type Descriptors struct {
	limit int64
	used  atomic.Int64
}

// NewDescriptors returns a budget for limit logs. Zero means no limit.
func NewDescriptors(limit int) *Descriptors { return &Descriptors{limit: int64(limit)} }

// Take counts a log that is about to open, or returns [ErrNoDescriptor].
func (d *Descriptors) Take() error {
	// Counting before checking keeps concurrent openings from passing the limit together.
	used := d.used.Add(1)
	if d.limit > 0 && used > d.limit {
		d.used.Add(-1)
		return fmt.Errorf("%w: %d logs are open; raise the limit on open files", ErrNoDescriptor, d.limit)
	}
	return nil
}

// Release undoes a successful Take.
func (d *Descriptors) Release() { d.used.Add(-1) }

// Used returns the number of open logs.
func (d *Descriptors) Used() int64 { return d.used.Load() }
