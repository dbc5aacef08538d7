// SPDX-License-Identifier: Apache-2.0

package datadir

import (
	"fmt"
	"os"
	"strings"
	"syscall"
)

// Volume names the file system that holds dir, by the kernel's boot id and the device. Containers on
// one host get the same name for one volume. It returns "" if either part is unknown.
func Volume(dir string) string {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	var info syscall.Stat_t
	if err != nil || syscall.Stat(dir, &info) != nil {
		return ""
	}
	return fmt.Sprintf("%s/%x", strings.TrimSpace(string(boot)), info.Dev)
}
