// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"errors"
	"fmt"
	"syscall"

	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
)

// runBytes is how much [Walk] reads at a time, unless one batch is larger.
const runBytes = 256 << 10

// Walk calls visit with runs of the batches in [from, until), and the base sequence of each run's
// segment. A run is valid only during the call. Walk skips the ranges that a repair has deleted,
// and segments that are dropped meanwhile. It holds no lock while it calls visit.
//
// Walk verifies every checksum, and each segment file's presence, header and size. If it finds
// damage or an unreadable sector, it returns a [*CorruptError].
func Walk(l Log, from, until uint64, visit func(base uint64, run []byte) error) error {
	buf := make([]byte, runBytes)
	for _, s := range l.Segments() {
		first, end := max(from, s.BaseSequence), min(until, s.NextSequence)
		for seq := first; seq < end; {
			run, err := l.ReadTo(buf, seq, end, runBytes)
			if d, ok := l.(*Disk); ok {
				if seq == first {
					err = errors.Join(d.checkFile(s.BaseSequence), err)
				}
				if errors.Is(err, syscall.EIO) {
					err = d.corruptFile(s.BaseSequence, s.BaseOffset, err)
				}
			}
			if errors.Is(err, ErrDropped) {
				break
			}
			if err == nil && len(run) == 0 {
				err = errTruncated
			}
			if err == nil {
				err = visit(s.BaseSequence, run)
			}
			if err != nil {
				return err
			}
			for ; len(run) > 0; seq++ {
				run = run[batch.Batch(run).Size():]
			}
		}
	}
	return nil
}

// checkFile finds the damage that reading batches through a cached descriptor would miss.
func (l *Disk) checkFile(base uint64) error {
	return l.reading(func() error {
		v, done, err := l.viewAt(base, base+1)
		if err != nil || done {
			return err
		}
		defer v.h.release()
		err = l.checkHeader(&v)
		if err != nil && base < l.State().StartSequence {
			return ErrDropped
		}
		return l.checkEpoch(&v, err)
	})
}

func (l *Disk) checkHeader(v *view) error {
	size := v.h.file.inFile(v.Size) // before the Stat, because the file only grows
	info, err := l.o.FS.Stat(l.path(segment.Name(v.Base)))
	switch {
	case errors.Is(err, ErrNotExist):
		return l.corruptFile(v.Base, v.BaseOffset, errors.New("the segment file is missing"))
	case err != nil:
		return err
	case info.Size < size:
		return l.corruptFile(v.Base, v.BaseOffset,
			fmt.Errorf("the file has %d bytes, want %d", info.Size, size))
	}
	b, err := segment.NewWindow(v.h.file, v.Size, 1).Bytes(0, segment.HeaderSize)
	if err != nil {
		return err
	}
	if h, err := segment.ParseHeader(b); err != nil || h != l.header(v.Base) {
		return l.corruptFile(v.Base, v.BaseOffset, errors.New("the file's header is wrong"))
	}
	return nil
}

func (l *Disk) header(base uint64) segment.Header {
	return segment.Header{ID: l.o.ID, Shard: l.o.Shard, Base: base}
}

func (l *Disk) corruptFile(base, offset uint64, cause error) error {
	return &CorruptError{
		File: l.path(segment.Name(base)), Sequence: base, Offset: offset, Reason: cause.Error(),
	}
}
