// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"fmt"
	"sync/atomic"
)

// errNoDescriptor means that no file descriptor is left for another log. Some are held back so that open
// logs can still roll their segments.
var errNoDescriptor = errors.New("no file descriptor is left to open another log")

// budget counts the logs that hold a descriptor, each for its newest segment.
type budget struct {
	limit int64 // 0 for no limit
	used  atomic.Int64
}

func (b *budget) take() error {
	if n := b.used.Add(1); b.limit > 0 && n > b.limit {
		b.used.Add(-1)
		return fmt.Errorf("%w: %d logs are open; raise the limit on open files", errNoDescriptor, b.limit)
	}
	return nil
}

func (b *budget) release() { b.used.Add(-1) }
