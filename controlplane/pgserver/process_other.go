// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package pgserver

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

func attributes(bool) *syscall.SysProcAttr { return nil }

func chown(string) error { return nil }

func alive(pid int) bool {
	p, err := os.FindProcess(pid)
	return err == nil && !errors.Is(p.Signal(syscall.Signal(0)), os.ErrProcessDone)
}

func suspend(int, bool) error {
	return fmt.Errorf("freezing postgres requires Linux: %w", errors.ErrUnsupported)
}
