// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package keeper

import (
	"context"
	"errors"
	"io"
	"syscall"
)

func ownGroup() *syscall.SysProcAttr { return nil }

// Keep is not supported on this system.
func Keep(context.Context, []string, []string, io.Reader) error { return errors.ErrUnsupported }
