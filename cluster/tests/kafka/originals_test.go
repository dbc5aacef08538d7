// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
)

// recompressed returns a batch like b with a timestamp, whose records pack has compressed.
func recompressed(b []byte, codec string, pack func(plain []byte) []byte) []byte {
	var parsed kmsg.RecordBatch
	_ = parsed.ReadFrom(b)
	parsed.Attributes |= int16(slices.Index(allCodecs(), codec))
	parsed.FirstTimestamp = 1_700_000_000_000
	parsed.Records = pack(parsed.Records)
	parsed.Length = int32(49 + len(parsed.Records))
	b = parsed.AppendTo(nil)
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

func packWith(codec string) func([]byte) []byte {
	return func(plain []byte) []byte {
		c, _ := kgo.DefaultCompressor(franzCodecs()[slices.Index(allCodecs(), codec)])
		packed, _ := c.Compress(new(bytes.Buffer), plain)
		return packed
	}
}

func TestConsumerGetsTheOriginalOfACommittedBatch(t *testing.T) {
	simulate(t, testConsumerGetsTheOriginalOfACommittedBatch)
}

func testConsumerGetsTheOriginalOfACommittedBatch(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	p := s.rawProducer("p")
	var produced []byte
	for _, value := range []string{"aborted", "committed"} {
		expectCode(t, "add", p.add("t"), nil)
		produced = recompressed(p.batch(value+filler, filler), "snappy", packWith("snappy"))
		expectCode(t, "produce", p.produce("t", produced).ErrorCode, nil)
		p.at.sequence += 2
		expectCode(t, "end", p.end(value == "committed"), nil)
	}
	s.expectRecords("t", "committed"+filler, filler)
	var b kmsg.RecordBatch
	must(t, b.ReadFrom(s.dialWith("librdkafka").fetch("t", 0, patience).RecordBatches))
	if !bytes.Equal(b.Records, produced[61:]) || b.Attributes != 2 || b.ProducerID != -1 || b.MaxTimestamp != b.FirstTimestamp {
		t.Errorf("got %+v, want the committed batch's bytes without a producer", b)
	}
}

// framing is the records CODEC-0 to CODEC-29 in compressed batches.
type framing struct {
	codec   string
	batches [][]byte
}

// framingsOf returns the compressed batches that an exchange has written, as the listener passes them on.
func (s *server) framingsOf(topic string) map[string]framing {
	found := map[string]framing{}
	c := s.dialWith("kgo")
	for partition := range int32(partitions) {
		r := fetchRequest(topic, 0, 0)
		asked := &r.Topics[0].Partitions[0]
		asked.Partition = partition
		for {
			p := c.call(12, r).(*kmsg.FetchResponse).Topics[0].Partitions[0]
			expectCode(s.tb, "fetch", p.ErrorCode, nil)
			for rest := p.RecordBatches; len(rest) > 0; {
				var b kmsg.RecordBatch
				must(s.tb, b.ReadFrom(rest))
				plain, err := kgo.DefaultDecompressor().Decompress(b.Records, kgo.CompressionCodecType(b.Attributes&7))
				must(s.tb, err)
				var first kmsg.Record
				must(s.tb, first.ReadFrom(plain))
				if codec, _, _ := strings.Cut(string(first.Key), "-"); codec != "given" && codec != "none" {
					found[codec] = framing{codec, append(found[codec].batches, rest[:12+b.Length])}
				}
				asked.FetchOffset = b.FirstOffset + int64(b.LastOffsetDelta) + 1
				rest = rest[12+b.Length:]
			}
			if asked.FetchOffset == p.HighWatermark {
				break
			}
		}
	}
	return found
}

// unportableFramings returns batches that Margay stores, and that some library cannot read.
func unportableFramings() map[string]framing {
	var plain []byte
	for i, key := range keysOf("given") {
		r := kmsg.Record{OffsetDelta: int32(i), Key: []byte(key), Value: []byte(key + filler)}
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		plain = r.AppendTo(plain)
	}
	all := map[string]framing{}
	add := func(name, codec string, parts ...[]byte) {
		b := recompressed(encodeBatch(noProducer, 0, perCodec, plain), codec, func([]byte) []byte { return slices.Concat(parts...) })
		all[name] = framing{codec, [][]byte{b}}
	}
	for _, codec := range []string{"gzip", "lz4", "zstd"} {
		add("two-"+codec, codec, packWith(codec)(plain[:1000]), packWith(codec)(plain[1000:]))
	}
	for _, codec := range []string{"lz4", "zstd"} {
		add("skippable-"+codec, codec, []byte{0x50, 0x2a, 0x4d, 0x18, 0, 0, 0, 0}, packWith(codec)(plain))
	}
	add("s2", "snappy", s2.EncodeBest(nil, plain)) //nolint:staticcheck // Kafka's clients can send this format
	block := packWith("snappy")(plain)
	add("newer-xerial", "snappy", []byte("\x82SNAPPY\x00\x00\x00\x00\x00\x00\x00\x00\x02"), binary.BigEndian.AppendUint32(nil, uint32(len(block))), block)
	frame := packWith("lz4")(plain)
	add("linked-lz4", "lz4", frame[:4], []byte{0x44, 0x40, 0x5e}, frame[7:])
	var wide bytes.Buffer
	w, _ := zstd.NewWriter(&wide, zstd.WithEncoderConcurrency(1))
	_, _ = w.Write(plain)
	_ = w.Flush() // so that the frame has a window, and no size
	_ = w.Close()
	wide.Bytes()[5] = 20 << 3 // 1 GiB
	add("wide-zstd", "zstd", wide.Bytes())
	return all
}

// Each client reads what each client has compressed, and what none of them could read unconverted.
func TestClientsReadEachOthersBatches(t *testing.T) {
	clients := scriptedClients(t, clientsDir(t))
	maps.DeleteFunc(clients, func(name string, _ exchange) bool { return strings.HasSuffix(name, bare) })
	maps.Copy(clients, importedClients())
	s := startNode(t, local.KafkaDev)
	framings, known := unportableFramings(), map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(clients)) {
		t.Run(name+"/writes", func(t *testing.T) {
			s.checkExchange(t, name, clients[name])
			for codec, f := range s.framingsOf(name) {
				start := f.batches[0][61:]
				if codec == "snappy" && !bytes.HasPrefix(start, []byte("\x82SNAPPY")) {
					start = []byte("a raw block") // it has no header
				}
				if signature := codec + string(start[:6]); !known[signature] { // most libraries share theirs
					known[signature] = true
					framings[name+"-"+codec] = f
				}
			}
		})
	}
	for name, run := range clients {
		for writer, f := range framings {
			t.Run(name+"/"+writer, func(t *testing.T) {
				t.Parallel()
				topic := fmt.Sprint(name, "-reads-", writer)
				s.checkExchangeAfter(t, topic, func(own *server) {
					c := own.dial()
					for _, b := range f.batches {
						expectCode(t, "produce", c.produce(topic, b).ErrorCode, nil)
					}
				}, run, "margay.consumer.codecs", f.codec)
			})
		}
	}
}
