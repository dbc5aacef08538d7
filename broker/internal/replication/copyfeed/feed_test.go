// SPDX-License-Identifier: Apache-2.0

package copyfeed

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// fake is a shard with one record in each batch. Generation 2 begins at sequence 3.
type fake struct {
	first, mark uint64
	readTime    time.Duration
	deposed     error
}

func stored(sequence, generation uint64) batch.Batch {
	builder := batch.NewBuilder(batch.Limits{})
	builder.Add(batch.Record{Value: []byte("x")})
	b, _ := builder.Build(0, 0, batch.None)
	b.Assign(batch.Assigned{Sequence: sequence, BaseOffset: sequence, Generation: generation})
	return b
}

func (f *fake) View() (*shard.View, error) {
	return &shard.View{Mark: f.mark, Length: f.mark + 1}, f.deposed
}

func (f *fake) Lineage(*shard.View) shard.Lineage {
	return shard.Lineage{
		Openings: []batch.GenerationStart{{Generation: 1}, {Generation: 2, Sequence: 3, Offset: 3}},
		End:      shard.LogStart{Sequence: f.mark, Offset: f.mark},
	}
}

func (f *fake) Files() (uint64, []storage.Gap) { return f.first, nil }

func (f *fake) Read(_ []byte, from, _ uint64, _ bool) ([]byte, error) {
	time.Sleep(f.readTime)
	if from < f.first {
		return nil, storage.ErrDropped
	}
	return stored(from, min(2, 1+from/3)), nil
}

// wantRound runs a round, and returns the stamp of the target that it reached.
func wantRound(t *testing.T, f *Feed, stamp uint64, want ...wire.FeedKind) (reached uint64) {
	t.Helper()
	var got []wire.FeedKind
	f.Round(&wire.CopyRound{Stamp: stamp}, nil, func(e *wire.CopyEvent) error {
		got = append(got, e.Kind)
		if e.Kind == wire.FeedReached {
			reached = e.Stamp
		}
		return nil
	})
	if !slices.Equal(got, append(want, wire.FeedRoundEnd)) {
		t.Errorf("round %d has the events %v, want %v and its end", stamp, got, want)
	}
	return reached
}

func TestFeedContinuesOnlyAPrefix(t *testing.T) {
	for name, c := range map[string]struct {
		length, generation uint64
		want               []wire.FeedKind
	}{
		"equal":                 {7, 2, []wire.FeedKind{wire.FeedReached}},
		"another last batch":    {7, 1, []wire.FeedKind{wire.FeedDiverged}},
		"not committed yet":     {8, 2, []wire.FeedKind{wire.FeedEnded}},
		"longer":                {9, 2, []wire.FeedKind{wire.FeedDiverged}},
		"at the start":          {6, 2, []wire.FeedKind{wire.FeedBatches, wire.FeedReached}},
		"before the start":      {3, 1, []wire.FeedKind{wire.FeedRestart, wire.FeedBatches, wire.FeedReached}},
		"forked, since deleted": {4, 1, []wire.FeedKind{wire.FeedDiverged}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, digest := New(), wire.BatchDigest(stored(c.length-1, c.generation))
				f.Add(&wire.CopyFrom{ID: 1, Sequence: c.length, Offset: c.length, Generation: c.generation, Digest: digest}, &fake{first: 6, mark: 7})
				wantRound(t, f, 1, c.want...)
			})
		})
	}
}

func TestFeedIsSilentOnlyAboutACurrentShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, source := New(), &fake{mark: 2, readTime: 2 * roundTime}
		f.Add(&wire.CopyFrom{ID: 1}, source)
		wantRound(t, f, 1, wire.FeedBatches)
		if stamp := wantRound(t, f, 2, wire.FeedBatches, wire.FeedReached); stamp != 1 {
			t.Errorf("the target of round 1 has the stamp %d", stamp)
		}
		wantRound(t, f, 3, wire.FeedReached)
		wantRound(t, f, 4)
		source.deposed = errors.New("no lease")
		wantRound(t, f, 5, wire.FeedEnded)
	})
}
