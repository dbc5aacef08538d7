// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"bytes"
	"slices"
	"testing"

	"margay.dev/kafka/internal/codec"
	"margay.dev/kafka/internal/records"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// produceWithOriginal has c keep the original of a new batch, and then overwrites the request.
func produceWithOriginal(t *testing.T, c *Converter, sequence uint64) (stored batch.Batch, request []byte) {
	t.Helper()
	plain, _, _ := records.Append(nil, storedBatch(t, "a", batch.Assigned{}).Records(), 0)
	produced := new(records.Compressor).Compress(plain, codec.LZ4, 0)
	stored, original, refusal := records.NewTranscoder(batch.Limits{}).Transcode(nil, produced, records.Target{Producer: 1, Sequence: sequence})
	if refusal != nil {
		t.Fatal(refusal)
	}
	c.KeepOriginal(control.ShardRef{}, stored, original)
	request = slices.Clone(produced)
	clear(produced)
	stored.Assign(batch.Assigned{Generation: 3})
	return stored, request
}

func TestOriginalServesOnlyItsOwnBatch(t *testing.T) {
	c, lz4 := newConverter(1<<20), codec.SetOf(codec.LZ4)
	stored, request := produceWithOriginal(t, c, 1)
	var out batches
	if !c.appendOriginal(&out, control.ShardRef{}, stored, lz4) || !bytes.Equal(out.Slice(), request) || out.plainSize() < 10_000 {
		t.Errorf("got %d bytes for %d uncompressed, want the %d of the request", out.Size(), out.plainSize(), len(request))
	}
	sameChecksum := slices.Clone(stored)
	sameChecksum[len(sameChecksum)-1]++
	for name, served := range map[string]bool{
		"another log":                  c.appendOriginal(&out, control.ShardRef{Log: batch.LogID{1}}, stored, lz4),
		"a batch with the same header": c.appendOriginal(&out, control.ShardRef{}, sameChecksum, lz4),
		"a consumer without the codec": c.appendOriginal(&out, control.ShardRef{}, stored, codec.SetOf(codec.Gzip)),
	} {
		if served {
			t.Errorf("%s got the original", name)
		}
	}
}

func TestOldestOriginalsAreDropped(t *testing.T) {
	c := newConverter(5000)
	kept := func(b batch.Batch) bool {
		return c.appendOriginal(new(batches), control.ShardRef{}, b, codec.SetOf(codec.LZ4))
	}
	first, _ := produceWithOriginal(t, c, 1)
	for range 20 { // a retry takes no further space
		produceWithOriginal(t, c, 2)
	}
	if !kept(first) {
		t.Error("retries have displaced an original")
	}
	var last batch.Batch
	for sequence := range uint64(20) {
		last, _ = produceWithOriginal(t, c, 3+sequence)
	}
	if kept(first) || !kept(last) {
		t.Error("the cache has the oldest original, or lacks the newest")
	}
}
