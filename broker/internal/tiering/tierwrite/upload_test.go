// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/storagetest"
	"margay.dev/storage/tier"
	"margay.dev/storage/tier/tiertest"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
)

// rig is a log with one sealed segment of about 1 MB, and a claimed store. It is that store too, with a hook.
type rig struct {
	tier.Store
	t         *testing.T
	disk      *memfs.FS
	log       *storage.Disk
	beforePut func(ctx context.Context) error
	dropsPuts bool
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, disk: memfs.New(rand.New(rand.NewPCG(1, 1)))}
	dir := tier.NewDir(r.disk, "/store")
	r.Store = dir
	r.must(errors.Join(dir.Create(), tier.Claim(t.Context(), dir, tier.Owner{Cluster: "c"})))
	var err error
	r.log, err = storage.Create(storage.Options{FS: r.disk, Dir: "/log", ID: batch.LogID{1}})
	r.must(err)
	t.Cleanup(func() { r.must(r.log.Close()) })
	w := storagetest.NewWriter()
	r.must(r.log.Append(w.Checkpoint(2, 100)...))
	for _, size := range []int{10, 400_000, 10, 100_000, 100_000, 400_000, 10} {
		r.must(r.log.Append(w.Record(size)))
	}
	r.must(r.log.Append(w.Checkpoint(1, 100)...))
	return r
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) Put(ctx context.Context, name string, body io.Reader, size int64, sum tier.MD5) error {
	if r.beforePut != nil {
		if err := r.beforePut(ctx); err != nil {
			return err
		}
	}
	if r.dropsPuts {
		return nil
	}
	return r.Store.Put(ctx, name, body, size, sum)
}

func (r *rig) overwrite(data []byte, at int64) error {
	f, err := r.disk.OpenFile("/log/" + segment.Name(0))
	r.must(err)
	_, err = f.WriteAt(data, at)
	return errors.Join(err, f.Close())
}

func (r *rig) writer(rate int64) *Writer {
	return New(Config{Store: r, Rate: rate, Owner: func() (tier.Owner, bool) { return tier.Owner{Cluster: "c"}, true }})
}

func (r *rig) upload(w *Writer) (batch.TierRow, error) {
	name := tier.Name{Log: batch.LogID{1}, To: r.log.Segments()[0].NextSequence, Generation: 9}
	return w.upload(r.t.Context(), &source{log: r.log, name: name}, false)
}

func TestRepeatedUploadRestoresTheRecordsFromTheFiles(t *testing.T) {
	r := newRig(t)
	row, err := r.upload(r.writer(0))
	r.must(err)
	name := tier.NameOf(batch.LogID{1}, 0, row)
	want, err := r.Get(t.Context(), name.String(), 0, row.Size())
	r.must(err)
	damaged := bytes.Clone(want)
	damaged[200_000]++ // within a record
	tiertest.Put(t, r, name.String(), damaged)

	again, err := r.writer(0).upload(t.Context(), &source{log: r.log, name: name, earlier: &earlierObject{store: r}}, false)
	r.must(err)
	got, err := r.Get(t.Context(), name.String(), 0, row.Size())
	if err != nil || again != row || !bytes.Equal(got, want) {
		t.Errorf("the row is %+v, want %+v and the same bytes: %v", again, row, err)
	}
}

func TestObjectBeginsWithTheSegmentAndItsIndex(t *testing.T) {
	r := newRig(t)
	row, err := r.upload(r.writer(0))
	r.must(err)
	data, err := r.Get(t.Context(), tier.NameOf(batch.LogID{1}, 0, row).String(), 0, 2<<20)
	r.must(err)
	file, err := vfs.ReadFile(r.disk, "/log/"+segment.Name(0), 2<<20)
	r.must(err)
	index, err := vfs.ReadFile(r.disk, "/log/"+segment.IndexName(0), 2<<20)
	r.must(err)
	if int64(len(data)) != row.Size() || !bytes.Equal(data[:row.SegmentBytes], file) || !bytes.Equal(data[row.SegmentBytes:][:row.IndexBytes], index) {
		t.Errorf("the object of %d bytes differs from the files of %d and %d; its row is %+v", len(data), len(file), len(index), row)
	}
	s := r.log.Segments()[0]
	want := row
	want.ToOffset, want.FirstAppendTime, want.LastAppendTime = s.NextOffset, s.FirstAppendTime, s.LastAppendTime
	want.Generation, want.MaxTimestamp = 9, s.LastAppendTime/1000
	if row != want {
		t.Errorf("the row is %+v, want %+v", row, want)
	}
}

func TestDroppedUploadGetsNoRow(t *testing.T) {
	r := newRig(t)
	r.dropsPuts = true
	if row, err := r.upload(r.writer(0)); !errors.Is(err, tier.ErrNotFound) {
		t.Errorf("the upload returned %+v, %v", row, err)
	}
}

func TestUploadsShareTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, began := newRig(t), time.Now()
		w := r.writer(10_000) // so slow that each outlasts the stall timeout
		var uploads sync.WaitGroup
		for range 3 {
			uploads.Go(func() {
				if _, err := r.upload(w); err != nil {
					t.Error(err)
				}
			})
		}
		uploads.Wait()
		if took := time.Since(began); took < 299*time.Second || took > 305*time.Second {
			t.Errorf("3 MB took %v", took)
		}
	})
}

func TestHungUploadsEndAndAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, began := newRig(t), time.Now()
		r.beforePut = func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}
		w := r.writer(0)
		var uploads sync.WaitGroup
		for range 3 * maxUploads {
			uploads.Go(func() {
				if _, err := r.upload(w); !errors.Is(err, errStalled) {
					t.Error(err)
				}
			})
		}
		uploads.Wait()
		if took := time.Since(began); took != 3*stallTimeout {
			t.Errorf("three rounds took %v", took)
		}
	})
}

func TestUploadGetsNoRowIfTheStoreIsUnmountedMeanwhile(t *testing.T) {
	r := newRig(t)
	r.beforePut = func(ctx context.Context) error { return r.Delete(ctx, tier.OwnerName) }
	if _, err := r.upload(r.writer(0)); !errors.Is(err, tier.ErrUnclaimed) {
		t.Errorf("got %v", err)
	}
}

func TestSegmentThatChangesDuringItsUploadIsNotStored(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*rig) error
		want   func(error) bool
	}{
		"dropped": {
			func(r *rig) error {
				_, err := r.log.DropBefore(r.log.State().Length)
				return err
			},
			func(err error) bool { return errors.Is(err, storage.ErrDropped) },
		},
		"replaced by another replica's": {
			func(r *rig) error {
				data, err := r.log.Read(3, 4, 1)
				r.must(err)
				file, err := vfs.ReadFile(r.disk, "/log/"+segment.Name(0), 2<<20)
				r.must(err)
				at, b := bytes.Index(file, data), batch.Batch(bytes.Clone(data))
				b.Assign(batch.Assigned{Sequence: 3, BaseOffset: b.BaseOffset(), Generation: b.Generation(), AppendTime: b.AppendTime(), Flushed: 2})
				return r.overwrite(b, int64(at))
			},
			func(err error) bool { return errors.Is(err, errChanged) },
		},
		"damaged": {
			func(r *rig) error { return r.overwrite([]byte("damage"), 900_000) },
			func(err error) bool { return errors.As(err, new(*storage.CorruptError)) },
		},
	} {
		r := newRig(t)
		r.beforePut = func(context.Context) error { return c.change(r) }
		_, err := r.upload(r.writer(0))
		if left, _ := r.List(t.Context(), tier.LogPrefix(batch.LogID{1})); !c.want(err) || len(left) > 0 {
			t.Errorf("%s: got %v, and the store has %v", name, err, left)
		}
	}
}
