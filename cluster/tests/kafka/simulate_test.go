// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/cluster/internal/scenario"
)

// simulate runs a test in virtual time. Its clients must be franz-go's, Margay's or raw sockets.
//
// Without the build tag synctests, the test runs on the real clock. franz-go then holds mutexes while
// it waits, which would stop virtual time.
func simulate(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if !hasBuildTag("synctests") {
		test(t)
		return
	}
	scenario.Run(t, test)
}

func hasBuildTag(tag string) bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.ContainsFunc(info.Settings, func(s debug.BuildSetting) bool {
		return s.Key == "-tags" && slices.Contains(strings.Split(s.Value, ","), tag)
	})
}

// decompressor is franz-go's, except for zstd. franz-go closes its zstd decoders in a finalizer, which
// runs outside the bubble and so would crash the process.
type decompressor struct{ kgo.Decompressor }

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
