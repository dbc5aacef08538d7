// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"bytes"
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/time/rate"

	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

// stallTimeout ends an upload whose store neither takes bytes nor responds. The whole upload has no
// deadline, because its rate may be low.
const stallTimeout = time.Minute

var errStalled = fmt.Errorf("the store has made no progress for %v", stallTimeout)

// upload stores a segment, and returns its row. After an error the object may exist, and must stay: an
// earlier attempt with the same name may have a row. If mark is set, the object first gets a marker; see
// [markerSuffix].
func (w *Writer) upload(ctx context.Context, s *source, mark bool) (row batch.TierRow, err error) {
	err = w.uploads.run(ctx, func() error {
		if err := w.checkOwner(ctx); err != nil {
			return err
		}
		s.buf = make([]byte, runBytes)
		o, err := s.describe(ctx)
		if err != nil {
			return err
		}
		if s.earlier != nil && o.row.Hash != s.name.Hash {
			return errOtherBytes
		}
		name := tier.NameOf(s.name.Log, s.name.Shard, o.row).String()
		if mark {
			if err := w.putMarker(ctx, name); err != nil {
				return err
			}
		}
		if err := w.put(ctx, name, s, o); err != nil {
			return err
		}
		// A proxy or a faulty store may report success for an upload that it has dropped.
		if err := w.verify(ctx, name, o.row.Size()); err != nil {
			return fmt.Errorf("the store accepted the object, but: %w", err)
		}
		row = o.row
		w.uploadedBytes.Add(float64(row.Size()))
		// If a directory was unmounted meanwhile, the object is on the wrong disk and must get no row.
		return w.checkOwner(ctx)
	})
	return row, err
}

func (w *Writer) putMarker(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	text := []byte("uploaded without contact to the control plane\n")
	return w.store.Put(ctx, name+markerSuffix, bytes.NewReader(text), int64(len(text)), md5.Sum(text))
}

func (w *Writer) put(ctx context.Context, name string, s *source, o *object) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(stallTimeout, func() { cancel(errStalled) })
	defer stall.Stop()
	middle := &batches{ctx: ctx, source: s, want: o.batches, hash: xxhash.New(), next: s.name.From}
	body := &pacedBody{
		ctx: ctx, limiter: w.limiter, stall: stall,
		from: io.MultiReader(bytes.NewReader(s.header()), middle, bytes.NewReader(o.indexes)),
	}
	err := w.store.Put(ctx, name, tier.CheckedBody{Reader: body}, o.row.Size(), o.sum)
	switch {
	case err == nil:
		return nil
	case errors.Is(context.Cause(ctx), errStalled):
		return fmt.Errorf("put %s in %s: %w", name, w.store, errStalled)
	case middle.err != nil:
		return middle.err
	}
	return err
}

// pacedBody keeps an upload within the broker's rate, and reports its progress.
type pacedBody struct {
	ctx     context.Context //nolint:containedctx // Read takes none
	from    io.Reader
	limiter *rate.Limiter // nil for no limit
	stall   *time.Timer
}

func (b *pacedBody) Read(p []byte) (int, error) {
	b.stall.Reset(stallTimeout)
	if b.limiter == nil {
		return b.from.Read(p)
	}
	n, err := b.from.Read(p[:min(len(p), b.limiter.Burst())])
	if waitErr := b.limiter.WaitN(b.ctx, n); waitErr != nil {
		return 0, waitErr
	}
	return n, err
}
