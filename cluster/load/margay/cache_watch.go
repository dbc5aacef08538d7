// SPDX-License-Identifier: Apache-2.0

package margay

import (
	"context"
	"errors"
	"io"

	"margay.dev/client"
	"margay.dev/cluster/load"
)

var errReset = errors.New("the watch's position is no longer retained: changes are missing")

// Watch starts a watch. Watchers with the same Connection share a client.
func (s *Cache) Watch(ctx context.Context, o load.Watcher) (io.Closer, error) {
	c, err := s.sharedClient(ctx, connection{number: o.Connection})
	if err != nil {
		return nil, err
	}
	which := client.Key(o.Key)
	if o.Prefix {
		which = client.Prefix(o.Key)
	}
	w, err := c.Cache(s.name).Watch(ctx, which)
	if err != nil {
		return nil, err
	}
	return load.Go(ctx, func(ctx context.Context) { readChanges(ctx, w, o) }), nil
}

func readChanges(ctx context.Context, w *client.Watch, o load.Watcher) {
	defer w.Close()
	for ch, err := range w.Changes(ctx) {
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			o.Fail(err)
			return
		case ch.Kind == client.Reset:
			o.Fail(errReset)
			return
		case ch.Kind == client.Put:
			o.Each(ch.Entry.Value)
		}
	}
}
