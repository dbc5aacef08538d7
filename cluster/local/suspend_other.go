// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package local

import (
	"errors"
	"os"
)

func suspend(*os.Process, bool) error { return errors.ErrUnsupported }
