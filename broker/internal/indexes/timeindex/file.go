// SPDX-License-Identifier: Apache-2.0

package timeindex

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"path"

	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

const (
	magic        = "MARGAYTX"
	version      = 2 // version 1 left out the expiries of native TTLs
	blockSize    = 40
	checksumSize = 4
	maxFileBytes = 16 << 20 // far more than the largest segment needs
)

var (
	le         = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// files stores the blocks of sealed segments, in the format of docs/formats/segment.md. It flushes
// nothing and ignores failures, because a search rebuilds a file that it cannot use.
type files struct {
	fs    vfs.FS
	dir   string
	id    batch.LogID
	shard uint32
}

func (f *files) path(base uint64) string { return path.Join(f.dir, segment.TimeIndexName(base)) }

// header identifies a segment's contents. After a truncation or a repair, its sequences may hold other
// batches, but then the generation or the size differs.
func (f *files) header(info storage.SegmentInfo) []byte {
	out := le.AppendUint32(le.AppendUint32([]byte(magic), version), f.shard)
	out = append(out, f.id[:]...)
	for _, v := range [...]uint64{
		info.BaseSequence, info.NextSequence, info.BaseOffset, info.NextOffset, info.Generation, uint64(info.LastAppendTime), uint64(info.Bytes),
	} {
		out = le.AppendUint64(out, v)
	}
	return out
}

func (f *files) encode(info storage.SegmentInfo, blocks []block) []byte {
	out, _ := binary.Append(f.header(info), le, blocks) // blocks have a fixed size
	return le.AppendUint32(out, crc32.Checksum(out, castagnoli))
}

// decode returns nil unless data is a valid file of the segment.
func (f *files) decode(info storage.SegmentInfo, data []byte) []block {
	rest, ours := bytes.CutPrefix(data, f.header(info))
	if !ours || len(rest) < blockSize || len(rest)%blockSize != checksumSize {
		return nil
	}
	end := len(data) - checksumSize
	if le.Uint32(data[end:]) != crc32.Checksum(data[:end], castagnoli) {
		return nil
	}
	blocks := make([]block, len(rest)/blockSize)
	if _, err := binary.Decode(rest, le, blocks); err != nil {
		return nil
	}
	return blocks
}

// load returns the blocks of a segment, or nil.
func (f *files) load(info storage.SegmentInfo) []block {
	data, err := vfs.ReadFile(f.fs, f.path(info.BaseSequence), maxFileBytes)
	if err != nil {
		return nil
	}
	return f.decode(info, data)
}

func (f *files) save(info storage.SegmentInfo, blocks []block) {
	f.remove(info.BaseSequence)
	file, err := f.fs.Create(f.path(info.BaseSequence))
	if err != nil {
		return
	}
	_, _ = file.WriteAt(f.encode(info, blocks), 0) // the checksum detects a partial file
	_ = file.Close()
}

func (f *files) remove(base uint64) { _ = f.fs.Remove(f.path(base)) }

// removeBelow removes the files of the segments below a base sequence.
func (f *files) removeBelow(first uint64) {
	names, _ := f.fs.List(f.dir)
	for _, name := range names {
		if base, ok := segment.ParseTimeIndexName(name); ok && base < first {
			f.remove(base)
		}
	}
}
