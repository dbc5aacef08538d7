// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"bytes"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/kafka/internal/codec"
	"margay.dev/kafka/internal/records"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

func newConverter(limit int) *Converter {
	return NewConverter(limit, prometheus.NewCounterVec(prometheus.CounterOpts{Name: "converted"}, []string{"codec", "cache"}))
}

func storedBatch(t *testing.T, fill string, at batch.Assigned) batch.Batch {
	t.Helper()
	builder := batch.NewBuilder(batch.Limits{})
	if err := builder.Add(batch.Record{Value: bytes.Repeat([]byte(fill), 10_000), Timestamp: 1000}); err != nil {
		t.Fatal(err)
	}
	b, err := builder.Build(0, 0, batch.Zstd)
	if err != nil {
		t.Fatal(err)
	}
	b.Assign(at)
	return b
}

// watchedSource notes whether a conversion has read it.
type watchedSource struct {
	records.Source
	read bool
}

func (s *watchedSource) Next(r *batch.Record) (bool, error) {
	s.read = true
	return s.Source.Next(r)
}

// converts requires the same result as without the cache, and reports whether it took a conversion.
func converts(t *testing.T, c *Converter, shard control.ShardRef, b batch.Batch, f format) bool {
	t.Helper()
	var got, want batches
	source := &watchedSource{Source: b.Records()}
	sent, err := c.convertShared(&got, conversion{format: f, source: source}, shard, b)
	_, _ = c.convert(&want, conversion{format: f, source: b.Records()})
	if err != nil || sent != b.NextOffset() || !bytes.Equal(got.Slice(), want.Slice()) || got.plainSize() != want.plainSize() {
		t.Errorf("the cache has another result: %d bytes up to offset %d, %v", got.Size(), sent, err)
	}
	clear(got.Slice()) // a reader changes its copy
	return source.read
}

func TestConcurrentConsumersShareOneConversion(t *testing.T) {
	c, b := newConverter(1<<20), storedBatch(t, "a", batch.Assigned{})
	conversions := make(chan bool, 8)
	var consumers sync.WaitGroup
	for range cap(conversions) {
		consumers.Go(func() {
			if converts(t, c, control.ShardRef{}, b, format{codec: codec.Gzip}) {
				conversions <- true
			}
		})
	}
	consumers.Wait()
	if len(conversions) != 1 {
		t.Errorf("the batch was converted %d times", len(conversions))
	}
}

func TestCacheTellsBatchesAndFormatsApart(t *testing.T) {
	c, first := newConverter(1<<20), storedBatch(t, "a", batch.Assigned{Generation: 1})
	converts(t, c, control.ShardRef{}, first, format{})
	for name, other := range map[string]struct {
		shard  control.ShardRef
		batch  batch.Batch
		format format
	}{
		"log":                          {control.ShardRef{Log: batch.LogID{1}}, first, format{}},
		"batch at the offset":          {control.ShardRef{}, storedBatch(t, "b", batch.Assigned{Generation: 1}), format{}},
		"offset with the same records": {control.ShardRef{}, storedBatch(t, "a", batch.Assigned{Generation: 1, BaseOffset: 1}), format{}},
		"codec":                        {control.ShardRef{}, first, format{codec: codec.LZ4}},
		"level":                        {control.ShardRef{}, first, format{level: 1}},
		"timestamp type":               {control.ShardRef{}, first, format{appendTime: true}},
	} {
		if !converts(t, c, other.shard, other.batch, other.format) {
			t.Errorf("another %s got the cached result", name)
		}
	}
}

func TestCacheDropsItsOldestResults(t *testing.T) {
	const limit, count = 50_000, 20
	c := newConverter(limit)
	convertsAt := func(offset uint64) bool {
		return converts(t, c, control.ShardRef{}, storedBatch(t, "a", batch.Assigned{BaseOffset: offset}), format{})
	}
	for offset := range uint64(count) {
		convertsAt(offset)
	}
	held := 0
	for _, e := range c.conversions.entries {
		held += len(e.data)
	}
	if held > limit || convertsAt(count-1) || !convertsAt(0) {
		t.Errorf("the cache holds %d bytes, lacks the newest result or has the oldest", held)
	}
}
