// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package tun

import (
	"errors"
	"os"
)

// Open fails, because the devices need Linux.
func Open(string) (*os.File, error) { return nil, errors.ErrUnsupported }
