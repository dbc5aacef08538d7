// SPDX-License-Identifier: Apache-2.0

package records

import (
	"bytes"
	"errors"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"margay.dev/kafka/internal/codec"
	"margay.dev/kafka/internal/cursor"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/batch"
)

// maxPlain limits the decompressed records of a batch. Kafka's encoding of a record is a few bytes
// longer than Margay's.
const maxPlain = batch.MaxBatch + 1<<20

// maxZstdWindow is the largest window that libzstd declares. At level 22 it declares 128 MiB, however
// small the input is.
const maxZstdWindow = 1 << 31

const (
	// xerialMagic starts the snappy framing of the Java client. Two 32-bit versions follow it.
	xerialMagic = "\x82SNAPPY\x00"
	// xerialVersions are the only versions that every library reads.
	xerialVersions = "\x00\x00\x00\x01\x00\x00\x00\x01"
)

var errPlainTooLarge = errors.New("the decompressed records exceed the limit")

// decompressor keeps the decoders and the output buffer between batches.
type decompressor struct {
	plain  []byte
	source bytes.Reader
	gzip   gzip.Reader
	lz4    *lz4.Reader
	zstd   *zstd.Decoder
	// lenient is set if the latest gzip or snappy input has a form that some libraries do not read.
	lenient bool
}

// decompress returns at most maxPlain bytes, which are valid until the next call.
func (d *decompressor) decompress(with codec.Codec, src []byte) ([]byte, *errcode.Error) {
	d.plain = d.plain[:0]
	d.lenient = false
	d.source.Reset(src)
	defer d.source.Reset(nil)
	var err error
	switch with {
	case codec.None:
		return src, nil
	case codec.Gzip:
		err = d.gunzip()
	case codec.Snappy:
		err = d.unsnappy(src)
	case codec.LZ4:
		if d.lz4 == nil {
			d.lz4 = lz4.NewReader(nil)
		}
		d.lz4.Reset(&d.source)
		err = d.readAll(d.lz4)
	case codec.Zstd:
		err = d.unzstd(src)
	default:
		return nil, errcode.New(errcode.UnsupportedCompressionType, "compression type %d is unknown", with)
	}
	switch {
	case errors.Is(err, errPlainTooLarge):
		return nil, errcode.New(errcode.MessageTooLarge, "the uncompressed batch exceeds the limit of %d bytes: lower batch.size", batch.MaxBatch)
	case err != nil: // the checksum matched, so a retry would fail too
		return nil, errcode.New(errcode.InvalidRecord, "decompress the batch: %v", err)
	}
	return d.plain, nil
}

// grow makes space for n more bytes. Growing fourfold leaves little garbage.
func (d *decompressor) grow(n int) {
	if need := len(d.plain) + n; need > cap(d.plain) {
		size := min(max(4*len(d.plain), need, 64<<10), maxPlain+1)
		d.plain = append(make([]byte, 0, size), d.plain...)
	}
}

func (d *decompressor) readAll(r io.Reader) error {
	for {
		d.grow(1)
		n, err := r.Read(d.plain[len(d.plain):cap(d.plain)])
		d.plain = d.plain[:len(d.plain)+n]
		switch {
		case len(d.plain) > maxPlain:
			return errPlainTooLarge
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
	}
}

// gunzip decodes all members of a gzip file.
func (d *decompressor) gunzip() error {
	for {
		if err := d.gzip.Reset(&d.source); err != nil {
			return err
		}
		d.gzip.Multistream(false)
		if err := d.readAll(&d.gzip); err != nil {
			return err
		}
		if d.source.Len() == 0 {
			return nil
		}
		d.lenient = true // some libraries ignore a second member
	}
}

// unzstd decodes straight into d.plain, whose capacity is the limit. Reading a stream instead would
// allocate the whole window that the frame declares.
func (d *decompressor) unzstd(src []byte) (err error) {
	if d.zstd == nil {
		d.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderMaxWindow(maxZstdWindow))
		if err != nil {
			return err
		}
	}
	d.grow(1 << 20) // enough for most batches
	out, err := d.zstd.DecodeAll(src, d.plain)
	if errors.Is(err, zstd.ErrDecoderSizeExceeded) && cap(d.plain) < maxPlain {
		d.grow(maxPlain)
		out, err = d.zstd.DecodeAll(src, d.plain)
	}
	switch {
	case errors.Is(err, zstd.ErrDecoderSizeExceeded):
		return errPlainTooLarge
	case err != nil:
		return err
	}
	d.plain = out
	return nil
}

// unsnappy accepts one raw block, or blocks in the framing of the Java client.
func (d *decompressor) unsnappy(src []byte) error {
	if !bytes.HasPrefix(src, []byte(xerialMagic)) {
		return d.snappyBlock(src)
	}
	c := cursor.Cursor{Rest: src}
	c.Bytes(int64(len(xerialMagic)))
	versions := c.Bytes(int64(len(xerialVersions)))
	d.lenient = string(versions) != xerialVersions
	for !c.Done() {
		if err := d.snappyBlock(c.Bytes(c.Length())); err != nil { // a missing block is corrupt
			return err
		}
	}
	return nil
}

func (d *decompressor) snappyBlock(src []byte) error {
	n, err := snappy.DecodedLen(src)
	if err != nil {
		return err
	}
	at := len(d.plain)
	if n > maxPlain-at { // before allocating what the block claims
		return errPlainTooLarge
	}
	d.grow(n)
	d.plain = d.plain[:at+n]
	if _, err := snappy.DecodeStrict(d.plain[at:], src); err == nil {
		return nil
	}
	d.lenient = true // it may be a block of S2, which extends snappy
	_, err = snappy.Decode(d.plain[at:], src)
	return err
}
