// SPDX-License-Identifier: Apache-2.0

package records

import (
	"github.com/twmb/franz-go/pkg/kbin"

	"margay.dev/kafka/importapi"
	"margay.dev/wire/batch"
)

// StoredSize estimates the bytes that one of Margay's replicas needs for records. It builds a native batch of each
// run of consecutive offsets, as the Kafka listener does, and adds a skip for each gap.
func StoredSize(all []Record, compress bool) (size int) {
	const skipSize = batch.HeaderSize
	builder := batch.NewBuilder(batch.Limits{}.Widened())
	endBatch := func() {
		compression := batch.None
		if compress && builder.Size() >= importapi.MinCompressedRun {
			compression = batch.Zstd
		}
		built, _ := builder.Build(0, 0, compression) // it fails only without records, and is then empty
		size += len(built)
		builder.Reset()
	}
	for i, r := range all {
		if i > 0 && r.Offset != all[i-1].Offset+1 {
			endBatch()
			size += skipSize
		}
		native := r.native()
		if builder.Add(native) != nil {
			endBatch()
			_ = builder.Add(native) // a record that fits no batch is not stored
		}
	}
	endBatch()
	return size
}

func (r Record) native() batch.Record {
	in := kbin.Reader{Src: r.Body}
	native := batch.Record{Key: in.VarintBytes(), Value: in.VarintBytes(), Timestamp: min(max(r.Timestamp, 0), 1<<42) * 1000}
	for count := in.Varint(); count > 0 && in.Ok(); count-- {
		native.Headers = append(native.Headers, batch.Header{Key: in.VarintString(), Value: in.VarintBytes()})
	}
	return native
}
