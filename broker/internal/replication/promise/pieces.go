// SPDX-License-Identifier: Apache-2.0

package promise

import (
	"slices"

	"margay.dev/storage/vfs"
)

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
