// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package pagecache

import (
	"errors"
	"os"
)

func dropPages(*os.File) error { return errors.ErrUnsupported }
