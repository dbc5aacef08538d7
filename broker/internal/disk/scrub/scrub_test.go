// SPDX-License-Identifier: Apache-2.0

package scrub

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/storage"
	"margay.dev/wire/batch"
)

// fake is a host with one log of equal batches, the last of which is damaged.
type fake struct {
	storage.Log
	batch    batch.Batch
	reported []time.Time
}

const intactBatches = 60

func (f *fake) Copies() []host.Copy { return []host.Copy{{Log: f}} }

func (*fake) History() *historypool.Pool { return nil }

func (f *fake) ReportDamage(host.Ref, *storage.CorruptError) {
	f.reported = append(f.reported, time.Now())
}

func (*fake) Segments() []storage.SegmentInfo {
	return []storage.SegmentInfo{{NextSequence: intactBatches + 1}}
}

func (f *fake) ReadTo(_ []byte, seq, _ uint64, _ int) ([]byte, error) {
	if seq == intactBatches {
		return nil, &storage.CorruptError{}
	}
	return f.batch, nil
}

func TestScrubIsPaced(t *testing.T) {
	builder := batch.NewBuilder(batch.Limits{})
	builder.Add(batch.Record{Value: make([]byte, 2*minCharge)})
	b, err := builder.Build(0, 0, batch.None)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 36*time.Hour)
		defer cancel()
		f, began := &fake{batch: b}, time.Now()
		New(f, 0, 0, nil, nil).Run(ctx) // turned off
		New(f, int64(len(b)), 0, nil, nil).Run(ctx)
		const pass = intactBatches * time.Second
		if r := f.reported; len(r) != 2 || r[0].Sub(began) != firstPass+pass || r[1].Sub(r[0]) != 24*time.Hour+pass {
			t.Errorf("started at %v and reported damage at %v", began, r)
		}
	})
}
