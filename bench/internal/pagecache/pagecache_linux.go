// SPDX-License-Identifier: Apache-2.0

package pagecache

import (
	"os"

	"golang.org/x/sys/unix"
)

func dropPages(f *os.File) error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }
