// SPDX-License-Identifier: Apache-2.0

package child

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// AwaitStopped waits up to 30 seconds for SIGSTOP to take effect. The threads of a process keep
// running until one of them has handled the signal. Without /proc, it returns at once.
func AwaitStopped(pid int) {
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(time.Millisecond) {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid)) // the pattern is valid
		if !slices.ContainsFunc(threads, canRun) {
			return
		}
	}
}

func canRun(statFile string) bool {
	stat, _ := os.ReadFile(statFile) // empty if the thread has exited
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	return len(fields) > 0 && !bytes.ContainsAny(fields[0], "TtZX")
}
