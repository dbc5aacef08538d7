// SPDX-License-Identifier: Apache-2.0

package logstore

import (
	"path"

	"margay.dev/broker/internal/disk/diskhealth"
	"margay.dev/storage"
	"margay.dev/storage/segment"
)

const (
	// largeSegment is the size from which a deleted segment is freed in the background.
	largeSegment = 4 << 20
	// maxFreeing limits the deleted segments that are still open, across all shards.
	maxFreeing = 4
	// ampleSpace is the free space below which a deletion must free its space at once. Otherwise a
	// drop-oldest log would see no gain and delete more than necessary.
	ampleSpace = 1 << 30
)

// DropSegments deletes the segments of the log in dir that end at or before a sequence.
//
// The kernel takes about a millisecond per megabyte to release a file's blocks and cached pages. It
// does so when the last reference goes, so large segments are held open across their deletion and
// closed in the background. The names are still removed in order, and durably, before it returns.
func (st *Store) DropSegments(watch *diskhealth.Watch, l storage.Log, dir string, below uint64) (freed int64, err error) {
	if _, onDisk := l.(*storage.Disk); !onDisk || below <= l.State().StartSequence {
		return l.DropBefore(below)
	}
	segments := l.Segments()
	for i := 1; i < len(segments) && segments[i].BaseSequence <= below; i++ {
		s := segments[i-1]
		if i > 1 { // delete the previous one by itself, so that a large trim is not taken for a stall
			n, err := l.DropBefore(s.BaseSequence)
			freed += n
			if err != nil {
				return freed, err
			}
			watch.Progress()
		}
		if s.Bytes >= largeSegment && st.Space.Missing(int64(st.Space.Reserve())+max(ampleSpace, maxFreeing*s.Bytes)) <= 0 {
			if release := st.holdOpen(path.Join(dir, segment.Name(s.BaseSequence))); release != nil {
				defer st.Runner.Start(st.Workers, release)
			}
		}
	}
	n, err := l.DropBefore(below)
	return freed + n, err
}

// holdOpen opens a file and returns the function that closes it, or nil if it cannot be held.
func (st *Store) holdOpen(name string) (release func()) {
	if !st.freeing.TryAcquire(1) {
		return nil
	}
	f, err := st.FS.OpenRead(name)
	if err != nil {
		st.freeing.Release(1)
		return nil
	}
	return func() {
		_ = f.Close() // nothing was written
		st.freeing.Release(1)
	}
}
