// SPDX-License-Identifier: Apache-2.0

package work

import (
	"os"
	"syscall"
)

func passedSignals() []os.Signal { return []os.Signal{os.Interrupt, syscall.SIGTERM} }

// RepeatInterrupt does nothing, because no status on Windows stands for a signal.
func RepeatInterrupt(int) {}
