// SPDX-License-Identifier: Apache-2.0

package vfs

import (
	"errors"
	"fmt"
)

// Storage relies on flushing directories and on removing open files. Neither is implemented for
// Windows, so writes fail instead of giving weaker guarantees.
var errWindows = fmt.Errorf("writing logs needs Linux or macOS: %w", errors.ErrUnsupported)

func tryLock(int) error                      { return errWindows }
func pwrite(int, []byte, int64) (int, error) { return 0, errWindows }
func datasync(int) error                     { return errWindows }
func preallocate(int, int64) error           { return errWindows }
func freeBytes(string) (uint64, error)       { return 0, errWindows }
