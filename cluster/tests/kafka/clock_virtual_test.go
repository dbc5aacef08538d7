// SPDX-License-Identifier: Apache-2.0

//go:build synctests

package kafka

import (
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/cluster/internal/scenario"
)

// simulate runs a test in virtual time. Its clients must be franz-go's, Margay's or raw sockets.
func simulate(t *testing.T, test func(*testing.T)) { scenario.Run(t, test) }

// decompressor is franz-go's, except for zstd. franz-go closes its zstd decoders in a finalizer, which
// runs outside the bubble and so would crash the process.
type decompressor struct{ kgo.Decompressor }

func newDecompressor() kgo.Decompressor { return decompressor{kgo.DefaultDecompressor()} }

func (d decompressor) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if codec != kgo.CodecZstd {
		return d.Decompressor.Decompress(src, codec)
	}
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	defer decoder.Close()
	return decoder.DecodeAll(src, nil)
}
