// SPDX-License-Identifier: Apache-2.0

package records

import (
	"bytes"
	"math"
	"runtime"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/codec"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/batch"
	"margay.dev/wire/kafkaextras"
)

// fetched returns a stored batch as a Kafka consumer gets it.
func fetched(t *testing.T, b batch.Batch) (got kmsg.RecordBatch) {
	t.Helper()
	out, _, err := Append(nil, b.Records(), 0)
	if err != nil || got.ReadFrom(out) != nil {
		t.Fatalf("fetch: %v", err)
	}
	return got
}

func TestUnusualRecordsRoundTrip(t *testing.T) {
	headers := func(h ...kmsg.Header) kmsg.Record { return kmsg.Record{Headers: h} }
	at := func(millis int64) kmsg.Record { return kmsg.Record{TimestampDelta64: millis - firstMillis} }
	for name, r := range map[string]kmsg.Record{
		"long key":          {Key: make([]byte, 1<<20)},
		"long header":       headers(kmsg.Header{Key: "trace", Value: make([]byte, 17_000)}),
		"many headers":      headers(make([]kmsg.Header, math.MaxUint16-1)...),
		"null header value": headers(kmsg.Header{Key: "a", Value: []byte{}}, kmsg.Header{Key: "b"}, kmsg.Header{Key: "c", Value: []byte("1")}),
		"dedup header":      headers(kmsg.Header{Key: batch.DedupHeader, Value: []byte("x")}),
		"extras header":     headers(kmsg.Header{Key: kafkaextras.Header, Value: []byte("null=0 ")}, kmsg.Header{Value: []byte{}}),
		"missing time":      at(noTimestamp),
		"negative time":     at(-86_400_000),
		"nanosecond time":   at(firstMillis * 1e7 / 2),
		"earliest time":     at(math.MinInt64 + firstMillis),
	} {
		plain := encode(kmsg.Record{}, r, kmsg.Record{})
		b, refusal := transcode(NewTranscoder(batch.Limits{}), wrap(0, 3, plain))
		if refusal != nil {
			t.Errorf("%s: %v", name, refusal)
			continue
		}
		if _, err := batch.CheckProduced(b, batch.Limits{}.Widened()); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if got := fetched(t, b); !bytes.Equal(got.Records, plain) || got.FirstTimestamp != firstMillis {
			t.Errorf("%s: the fetched records differ from the produced ones", name)
		}
	}
}

func TestNativeHeaderWithTheReservedNameIsKept(t *testing.T) {
	for _, value := range []string{"hello", "null=1 ", "null=0 ", "null=-1 ", "timestamp=5"} {
		builder := batch.NewBuilder(batch.Limits{})
		if err := builder.Add(batch.Record{Headers: []batch.Header{{Key: kafkaextras.Header, Value: []byte(value)}, {Value: []byte("v")}}}); err != nil {
			t.Fatal(err)
		}
		b, _ := builder.Build(0, 0, batch.None)
		want := encode(kmsg.Record{Headers: []kmsg.Header{{Key: kafkaextras.Header, Value: []byte(value)}, {Value: []byte("v")}}})
		if got := fetched(t, b); !bytes.Equal(got.Records, want) {
			t.Errorf("%q: fetched %q", value, got.Records)
		}
	}
}

// zstdFrame returns a frame of raw blocks that declares a window of 1<<windowLog bytes and no size.
func zstdFrame(windowLog byte, plain []byte) []byte {
	out := []byte{0x28, 0xb5, 0x2f, 0xfd, 0, (windowLog - 10) << 3}
	for block := range slices.Chunk(plain, 128<<10) {
		n := len(block) << 3
		out = append(append(out, byte(n), byte(n>>8), byte(n>>16)), block...)
	}
	return append(out, 1, 0, 0) // an empty last block
}

func TestLargeZstdWindowsAreAcceptedWithinBound(t *testing.T) {
	for _, windowLog := range []byte{25, 27, 31} { // level 20, level 22, and the most that libzstd allows
		for _, size := range []int{5, 2 << 20} {
			plain := encode(kmsg.Record{Value: make([]byte, size)})
			data := wrap(codec.Zstd, 1, zstdFrame(windowLog, plain))
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_, refusal := new(decompressor).decompress(codec.Zstd, data[headerSize:])
			runtime.ReadMemStats(&after)
			if total := after.TotalAlloc - before.TotalAlloc; refusal != nil || total > 2*maxPlain {
				t.Fatalf("window 2^%d, %d bytes: %v, allocated %d MiB", windowLog, size, refusal, total>>20)
			}
			b, refusal := transcode(NewTranscoder(batch.Limits{}), data)
			if refusal != nil || !bytes.Equal(fetched(t, b).Records, plain) {
				t.Errorf("window 2^%d, %d bytes: %v", windowLog, size, refusal)
			}
		}
	}
}

func TestEveryInvalidRecordIsNamed(t *testing.T) {
	var named []int32
	to := Target{
		Invalid: func(i int32, _ *errcode.Error) { named = append(named, i) },
		CheckKey: func(key []byte) *errcode.Error {
			if key == nil {
				return errcode.New(errcode.InvalidRecord, "no key")
			}
			return nil
		},
	}
	keyed := kmsg.Record{Key: []byte("k")}
	_, _, refusal := NewTranscoder(batch.Limits{}).Transcode(nil, wrap(0, 4, encode(keyed, kmsg.Record{}, keyed, kmsg.Record{})), to)
	if refusal == nil || !slices.Equal(named, []int32{1, 3}) {
		t.Errorf("got %v for the records %v", refusal, named)
	}
}
