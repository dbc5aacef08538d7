// SPDX-License-Identifier: Apache-2.0

package promise

import (
	"errors"
	"slices"

	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

// This file writes a change into the spare space of a large file, so that its cost does not depend on the
// number of shards. Every release reads the result, because it lets a later entry replace an earlier one.
//
// An append takes two steps, and each ends with a flush:
//
//  1. Write the new entries and the new checksum, starting at the old checksum. Write both checksums to
//     the trailer. Whatever part of this survives a power cut, the trailer has the old checksum, so the file
//     still holds the old version.
//  2. Write the header, whose count includes the new entries. It is within one sector, so the file
//     changes to the new version at once.
//
// Each file is thus readable by itself at every moment, as if it were replaced.

// minAppendSize is the least contents for which an append writes fewer blocks than a replacement.
const minAppendSize = 4 * blockSize

func takesAppends(data []byte) bool { return len(data) >= minAppendSize }

// image is what both files hold. It is kept because the checksum covers the header and all entries.
type image struct {
	data     []byte // the header, the entries and the checksum
	fileSize int
	liveSize int // the length that data would have without its replaced entries
}

// newImage returns the image of files that have just been replaced with data, or nil if they take no appends.
func newImage(data []byte) *image {
	if !takesAppends(data) {
		return nil
	}
	return &image{data: slices.Clone(data), fileSize: fileSize(len(data)), liveSize: len(data)}
}

// extension is the writes of one append.
type extension struct {
	fileSize, tailAt      int64
	tail, trailer, header []byte
}

// extend adds the changed records to the image, and returns the writes that do the same to a file. If it
// reports false, the files must be replaced, and the image is no longer valid.
func (m *image) extend(counter uint64, stored, changed map[control.ShardRef]*record) (extension, bool) {
	for shard, r := range changed {
		m.liveSize += r.size() - stored[shard].size()
	}
	end := len(m.data) - 4
	oldSum := slices.Clone(m.data[end:])
	le.PutUint64(m.data[4:], counter)
	le.PutUint32(m.data[12:], le.Uint32(m.data[12:])+uint32(len(changed)))
	m.data = appendChecksum(appendEntries(m.data[:end], changed))
	if len(m.data) > m.fileSize-trailerSize {
		return extension{}, false
	}
	if paddedSize(m.liveSize) > m.fileSize { // the entries must keep their space to grow on a full disk
		return extension{}, false
	}
	return extension{
		fileSize: int64(m.fileSize), tailAt: int64(end),
		tail: m.data[end:], trailer: append(oldSum, m.data[len(m.data)-4:]...), header: m.data[:headerSize],
	}, true
}

var errResized = errors.New("the file's size has changed")

// writeTo takes both steps. After an error, the file must be replaced.
func (e *extension) writeTo(fs vfs.FS, name string) (err error) {
	f, err := fs.OpenFile(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if size, err := f.Size(); err != nil || size != e.fileSize {
		return errors.Join(errResized, err)
	}
	if _, err := f.WriteAt(e.trailer, e.fileSize-trailerSize); err != nil {
		return err
	}
	if err := writeAndFlush(f, e.tail, e.tailAt); err != nil {
		return err
	}
	return writeAndFlush(f, e.header, 0)
}

func writeAndFlush(f vfs.File, data []byte, at int64) error {
	if _, err := f.WriteAt(data, at); err != nil {
		return err
	}
	return f.Sync()
}

// pieceSize bounds one write to a new file that takes appends. Linux caches the bytes of one write as
// one unit of up to 2 MiB. Each later append would make several such units dirty, and be charged for them.
const pieceSize = 16 << 10

// inPieces is a file system whose new files are written in pieces.
type inPieces struct{ vfs.FS }

func (p inPieces) Create(name string) (vfs.File, error) {
	f, err := p.FS.Create(name)
	if err != nil {
		return nil, err
	}
	return fileInPieces{f}, nil
}

type fileInPieces struct{ vfs.File }

func (f fileInPieces) WriteAt(data []byte, at int64) (written int, _ error) {
	for piece := range slices.Chunk(data, pieceSize) {
		n, err := f.File.WriteAt(piece, at+int64(written))
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}
