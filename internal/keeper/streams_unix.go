// SPDX-License-Identifier: Apache-2.0

//go:build unix

package keeper

import (
	"io"
	"os"
	"sync"
	"time"
)

// streams connects a command to its readers and writers. [os/exec.Cmd] does the same, but only for the
// lifetime of a process, and a keeper outlives its command.
type streams struct {
	descriptors []int      // the command's standard input, output and error
	theirs      []*os.File // the files that were opened for descriptors
	ours        []*os.File // the other ends of the pipes among theirs
	copies      []func()   // one for each of ours, which it closes
	copying     sync.WaitGroup
}

// open prepares the descriptors. It copies nothing yet.
func (s *streams) open(c *Command) error {
	if err := s.add(c.Stdin, func(r, w *os.File) (theirs, ours *os.File) {
		s.copies = append(s.copies, func() { copyAndClose(w, c.Stdin, w) })
		return r, w
	}); err != nil {
		return err
	}
	if err := s.addOutput(c.Stdout); err != nil {
		return err
	}
	if c.Stderr == c.Stdout { // one pipe keeps the order, and the writer needs no lock
		s.descriptors = append(s.descriptors, s.descriptors[1])
		return nil
	}
	return s.addOutput(c.Stderr)
}

func (s *streams) addOutput(to io.Writer) error {
	return s.add(to, func(r, w *os.File) (theirs, ours *os.File) {
		s.copies = append(s.copies, func() { copyAndClose(to, r, r) })
		return w, r
	})
}

// add appends the descriptor for a stream. If that needs a pipe, connect assigns its ends.
func (s *streams) add(stream any, connect func(r, w *os.File) (theirs, ours *os.File)) error {
	file, isFile := stream.(*os.File)
	switch {
	case isFile:
	case stream == nil:
		null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		file = null
		s.theirs = append(s.theirs, file)
	default:
		r, w, err := os.Pipe()
		if err != nil {
			return err
		}
		theirs, ours := connect(r, w)
		file = theirs
		s.theirs = append(s.theirs, theirs)
		s.ours = append(s.ours, ours)
	}
	s.descriptors = append(s.descriptors, int(file.Fd())) // Fd also makes it blocking, as programs expect
	return nil
}

func copyAndClose(to io.Writer, from io.Reader, pipe *os.File) {
	_, _ = io.Copy(to, from) // after an error, the command finds the pipe closed
	closeAll(pipe)
}

// start begins to copy.
func (s *streams) start() {
	for _, run := range s.copies {
		s.copying.Go(run)
	}
}

// wait waits until all is copied. Unless limit is 0, it closes the pipes after that time.
func (s *streams) wait(limit time.Duration) {
	if limit > 0 {
		late := time.AfterFunc(limit, func() { closeAll(s.ours...) })
		defer late.Stop()
	}
	s.copying.Wait()
}
