// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"margay.dev/client"
)

// noNumber is the value of a write that only announces its fence.
const noNumber = 0

// store stands for a database. It is a file to which each write appends one line. A line counts only if
// no earlier line has a higher fence.
type store struct {
	path        string
	ignoreFence bool
}

func (s store) write(fence client.LockFence, number int) error {
	f, err := os.OpenFile(s.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(f, fence, number)
	return errors.Join(err, f.Close())
}

// read returns the numbers that count.
func (s store) read() (issued []int, err error) {
	text, err := os.ReadFile(s.path)
	var highest string
	for line := range strings.Lines(string(text)) {
		var fence string
		var number int
		if _, err := fmt.Sscan(line, &fence, &number); err != nil || !strings.HasSuffix(line, "\n") {
			break // the line is still being written
		}
		if fence < highest && !s.ignoreFence {
			continue
		}
		highest = fence
		if number != noNumber {
			issued = append(issued, number)
		}
	}
	return issued, err
}

// check returns an error unless the numbers are 1, 2, 3 and so on.
func (s store) check() error {
	issued, err := s.read()
	if err == nil && len(issued) == 0 {
		return errors.New("no number was issued")
	}
	for i, number := range issued {
		if number != i+1 {
			return fmt.Errorf("number %d was issued after %d", number, i)
		}
	}
	return err
}
