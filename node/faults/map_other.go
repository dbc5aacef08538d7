// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package faults

import (
	"errors"
	"os"
)

func mapTable(*os.File) (Table, error) { return nil, errors.New("fault injection needs a Unix system") }
