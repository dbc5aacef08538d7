// SPDX-License-Identifier: Apache-2.0

package replay

import (
	"context"

	"margay.dev/client"
)

// maxInFlight bounds the unacknowledged records. The client's buffer bounds their bytes.
const maxInFlight = 4096

// window holds the publishes in flight, oldest first.
type window struct {
	futures []client.Future
	// count gets each outcome. Its error ends the run.
	count func(client.Ack, error) error
}

func (w *window) add(ctx context.Context, f client.Future) error {
	w.futures = append(w.futures, f)
	if len(w.futures) < maxInFlight {
		return nil
	}
	return w.awaitOldest(ctx)
}

func (w *window) awaitOldest(ctx context.Context) error {
	f := w.futures[0]
	w.futures = w.futures[1:]
	return w.count(f.Wait(ctx))
}

// drain counts every outcome, and returns the first error.
func (w *window) drain(ctx context.Context) (first error) {
	for len(w.futures) > 0 {
		if err := w.awaitOldest(ctx); first == nil {
			first = err
		}
	}
	return first
}
