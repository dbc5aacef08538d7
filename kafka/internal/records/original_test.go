// SPDX-License-Identifier: Apache-2.0

package records

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/codec"
	"margay.dev/wire/batch"
)

func compressible() []kmsg.Record {
	value := bytes.Repeat([]byte("value "), 100)
	return []kmsg.Record{
		{Value: value},
		{Key: []byte{}, Value: value, TimestampDelta64: 9, Headers: []kmsg.Header{{Key: "h", Value: []byte{}}}},
		{Key: []byte("k"), TimestampDelta64: -5},
	}
}

// hasOriginal reports whether a batch has an original. That must equal the conversion, apart from the compression.
func hasOriginal(t *testing.T, tc *Transcoder, data []byte, to Target) bool {
	t.Helper()
	b, o, refusal := tc.Transcode(nil, data, to)
	if refusal != nil || o.Codec == codec.None {
		return false
	}
	b.Assign(batch.Assigned{BaseOffset: 40})
	want, _, _ := Append(nil, b.Records(), 0)
	sent := o.Append(nil, 40)
	if _, refusal := Check(sent); refusal != nil || len(sent) != o.Size() || len(sent)+o.Saved() != len(want) {
		t.Fatalf("the original has %d bytes and saves %d of %d: %v", len(sent), o.Saved(), len(want), refusal)
	}
	plain, _ := new(decompressor).decompress(Produced(sent).codec(), sent[headerSize:])
	got := slices.Concat(sent[:headerSize], plain)
	got[posAttributes+1] &^= codecMask
	be.PutUint32(got[posLength:], uint32(len(got)-posLeaderEpoch))
	be.PutUint32(got[posCRC:], crc32.Checksum(got[posAttributes:], castagnoli))
	if !bytes.Equal(got, want) {
		t.Fatalf("the original decompresses to\n%x, and the conversion is\n%x", got, want)
	}
	return true
}

// expectOriginal requires that a batch of three records is accepted, with or without an original.
func expectOriginal(t *testing.T, name string, with codec.Codec, body []byte, to Target, want bool) {
	t.Helper()
	tc, data := NewTranscoder(batch.Limits{}), wrap(with, 3, body)
	if _, _, refusal := tc.Transcode(nil, data, to); refusal != nil {
		t.Errorf("%s: %v", name, refusal)
	} else if hasOriginal(t, tc, data, to) != want {
		t.Errorf("%s: having an original is %v", name, !want)
	}
}

func TestOnlyRecordsThatAFetchWouldRepeatHaveAnOriginal(t *testing.T) {
	for _, c := range codecs() {
		expectOriginal(t, c.name, c.attribute, c.compress(encode(compressible()...)), Target{}, c.attribute != codec.None)
	}
	changed := func(at int, change func(*kmsg.Record)) (plain []byte) {
		for i, r := range compressible() {
			r.OffsetDelta = int32(i)
			if i == at {
				change(&r)
			}
			r.Length = int32(len(r.AppendTo(nil)) - 1)
			plain = r.AppendTo(plain)
		}
		return plain
	}
	usual := encode(compressible()...)
	for name, plain := range map[string][]byte{
		"attributes":       changed(1, func(r *kmsg.Record) { r.Attributes = 1 }),
		"offset delta":     changed(2, func(r *kmsg.Record) { r.OffsetDelta = 3 }),
		"first time delta": changed(0, func(r *kmsg.Record) { r.TimestampDelta64 = 1 }),
		"no timestamp":     changed(2, func(r *kmsg.Record) { r.TimestampDelta64 = -firstMillis - 1 }),
		"null header":      changed(1, func(r *kmsg.Record) { r.Headers[0].Value = nil }),
		"padded varint":    slices.Concat([]byte{usual[0], usual[1] | 0x80, 0}, usual[2:]),
	} {
		expectOriginal(t, name, codec.Snappy, snappy.Encode(nil, plain), Target{}, false)
	}
	replaced := Target{Now: 7000, Timestamps: TimestampRules{Replace: true}}
	simultaneous := compressible()
	simultaneous[1].TimestampDelta64, simultaneous[2].TimestampDelta64 = 0, 0
	expectOriginal(t, "replaced timestamps", codec.Snappy, snappy.Encode(nil, encode(simultaneous...)), replaced, false)
}

func lz4With(options ...lz4.Option) func([]byte) []byte {
	return streamed(func(w io.Writer) *lz4.Writer {
		e := lz4.NewWriter(w)
		_ = e.Apply(options...)
		return e
	})
}

// unsizedZstd returns a frame that does not state its size, with a window of 1<<windowLog bytes. Its blocks
// hold the runs of zeros in compressed form, and the rest as it is.
func unsizedZstd(plain []byte, windowLog byte) []byte {
	out := []byte{0x28, 0xb5, 0x2f, 0xfd, 0, (windowLog - 10) << 3}
	for part := range slices.Chunk(plain, 1024) {
		header := uint32(len(part) << 3)
		if bytes.Count(part, []byte{0}) == len(part) {
			header, part = header|1<<1, part[:1]
		}
		out = append(binary.LittleEndian.AppendUint32(out, header)[:len(out)+3], part...)
	}
	return append(out, 1, 0, 0)
}

func TestOnlyFramingThatEveryLibraryReadsHasAnOriginal(t *testing.T) {
	zeros := func(n int) []byte { return encode(kmsg.Record{Value: make([]byte, n)}, kmsg.Record{}, kmsg.Record{}) }
	plain := zeros(100_000)
	in := map[string]func([]byte) []byte{}
	for _, c := range codecs() {
		in[c.name] = c.compress
	}
	twice := func(name string) []byte { return slices.Concat(in[name](plain[:50_000]), in[name](plain[50_000:])) }
	sized, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithSingleSegment(true))
	skippable := []byte{0x50, 0x2a, 0x4d, 0x18, 0, 0, 0, 0}
	newerXerial := in["xerial"](plain)
	newerXerial[len(xerialMagic)+7] = 2
	unchecked := lz4With(lz4.ChecksumOption(false), lz4.BlockSizeOption(lz4.Block64Kb))(plain)
	linked := slices.Concat(unchecked[:4], []byte{0x40, 0x40, 0xc0}, unchecked[7:])
	for name, c := range map[string]struct {
		with     codec.Codec
		body     []byte
		portable bool
	}{
		"two gzip members":           {codec.Gzip, twice("gzip"), false},
		"S2":                         {codec.Snappy, s2.Encode(nil, plain), false}, //nolint:staticcheck // Kafka's clients can send this format
		"newer xerial":               {codec.Snappy, newerXerial, false},
		"lz4 in two blocks":          {codec.LZ4, unchecked, true},
		"lz4 with every option":      {codec.LZ4, lz4With(lz4.BlockChecksumOption(true), lz4.SizeOption(uint64(len(plain))))(plain), true},
		"linked lz4 blocks":          {codec.LZ4, linked, false},
		"empty lz4 block":            {codec.LZ4, slices.Concat(unchecked[:7], []byte{0, 0, 0, 0x80}, unchecked[7:]), false},
		"legacy lz4":                 {codec.LZ4, lz4With(lz4.LegacyOption(true))(plain), false},
		"two lz4 frames":             {codec.LZ4, twice("lz4"), false},
		"skippable frame before lz4": {codec.LZ4, slices.Concat(skippable, unchecked), false},
		"two zstd frames":            {codec.Zstd, twice("zstd"), false},
		"skippable zstd frame":       {codec.Zstd, slices.Concat(skippable, in["zstd"](plain)), false},
		"zstd window of 8 MiB":       {codec.Zstd, unsizedZstd(plain, 23), true},
		"zstd window of 16 MiB":      {codec.Zstd, unsizedZstd(plain, 24), false},
		"large zstd without a size":  {codec.Zstd, unsizedZstd(zeros(1<<20), 23), false},
		"large zstd with its size":   {codec.Zstd, sized.EncodeAll(zeros(1<<20), nil), true},
	} {
		expectOriginal(t, name, c.with, c.body, Target{}, c.portable)
	}
}

func TestLZ4BlockMustEndAsLiblz4Expects(t *testing.T) {
	for _, c := range []struct {
		name, block string
		portable    bool
	}{
		{"only literals", "\x10a", true},
		{"five literals after a match of seven", "\x13a\x01\x00\x50bcdef", true},
		{"five literals after a match of six", "\x12a\x01\x00\x50bcdef", false},
		{"four literals", "\x1ea\x01\x00\x40bcde", false},
		{"a match at the end", "\x1ea\x01\x00", false},
		{"more than the frame's block size", "\x1fa\x01\x00\xff\x00\x50bcdef", false},
	} {
		if got := isPortableLZ4Block([]byte(c.block), 256); got != c.portable {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}
