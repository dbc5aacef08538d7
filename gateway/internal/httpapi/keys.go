// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"cmp"
	"context"
	"encoding/base64"
	"strings"

	"margay.dev/client"
	"margay.dev/wire/token"
)

// snapshotPosition is a watch's position while its snapshot is incomplete. Resuming from it starts
// the snapshot again.
const snapshotPosition = "snapshot"

type keysInput struct {
	LogPath
	Live
	Key      string `query:"key" doc:"Select this key"`
	Prefix   string `query:"prefix" doc:"Select the keys with this prefix"`
	Pattern  string `query:"pattern" doc:"Select the keys that match this topic pattern"`
	KeysOnly bool   `query:"keys_only" doc:"Leave out the values"`
	Limit    int    `query:"limit" default:"100" minimum:"1" maximum:"1000" doc:"Most keys in a page"`
	Cursor   string `query:"cursor" doc:"The next of the previous page"`
	Snapshot bool   `query:"snapshot" doc:"Begin a watch with a reset and the existing values"`
	From     string `query:"from" doc:"Resume a watch after the event with this id"`
}

type entryPage struct {
	Items []Entry `json:"items" nullable:"false"`
	Next  string  `json:"next,omitempty" doc:"Cursor of the next page; absent on the last"`
}

type change struct {
	Change string `json:"change" doc:"put, deleted, expired, snapshot_complete, or reset to discard all keys"`
	Entry
}

func (g *Gateway) registerKeys() {
	register(g, operation{
		id: "list-values", route: "GET /caches/{name}/keys", tag: "values", needs: token.Read,
		summary:     "List keys in byte order, or watch them",
		description: "With Accept: text/event-stream or a WebSocket upgrade, the response is a watch.",
		returns:     bodies{jsonType: entryPage{}, eventsType: change{}},
	}, readKeys)
}

func readKeys(ctx context.Context, c *call, in *keysInput) error {
	if in.Key+in.Prefix+in.Pattern != cmp.Or(in.Key, in.Prefix, in.Pattern) {
		return badRequest("give only one of key, prefix and pattern")
	}
	selector := client.Prefix(in.Prefix)
	if in.Key != "" {
		selector = client.Key(in.Key)
	} else if in.Pattern != "" {
		selector = client.Pattern(in.Pattern)
	}
	if err := c.g.addReader(); err != nil {
		return err
	}
	c.onFinish(c.g.removeReader)
	if c.live() {
		return watchKeys(ctx, c, in, selector)
	}
	return listKeys(ctx, c, in, selector)
}

func listKeys(ctx context.Context, c *call, in *keysInput, selector client.Selector) error {
	if in.From != "" || in.Snapshot {
		return badRequest("from and snapshot apply to a watch: send Accept: %s", eventsType)
	}
	opts := []client.ListOption{selector}
	if in.Cursor != "" {
		encoded, ok := strings.CutPrefix(in.Cursor, cursorPrefix)
		after, err := base64.RawURLEncoding.DecodeString(encoded)
		if !ok || err != nil {
			return badRequest("cursor %.40q: want the next of the previous page", in.Cursor)
		}
		opts = append(opts, client.After(string(after)))
	}
	if in.KeysOnly {
		opts = append(opts, client.KeysOnly())
	}
	ctx, done := c.g.memory.evictable(ctx)
	defer done()
	page, size, last := entryPage{Items: []Entry{}}, 0, ""
	for e, err := range c.session.cache(c.log).List(ctx, opts...) {
		if evicted(ctx) {
			return c.g.memory.refusal()
		}
		if err != nil {
			return err
		}
		if len(page.Items) == in.Limit || size >= maxPageBytes {
			page.Next = cursorPrefix + base64.RawURLEncoding.EncodeToString([]byte(last))
			break
		}
		page.Items, last = append(page.Items, viewEntry(&e, !in.KeysOnly)), e.Key
		size += sizeOf(e.Key, e.Value, e.Headers)
	}
	return c.ok(page)
}

// cursorPrefix tells a cursor from a key that was passed in its place.
const cursorPrefix = "mk1_"

func watchKeys(ctx context.Context, c *call, in *keysInput, selector client.Selector) error {
	f := feed[client.Change]{view: func(ch client.Change) (any, int) {
		v := change{Change: strings.ReplaceAll(ch.Kind.String(), " ", "_")}
		if ch.Kind != client.Reset && ch.Kind != client.SnapshotComplete {
			v.Entry = viewEntry(&ch.Entry, ch.Kind == client.Put && !in.KeysOnly)
		}
		return v, sizeOf(ch.Entry.Key, ch.Entry.Value, ch.Entry.Headers)
	}}
	start := client.FromNow()
	if from := cmp.Or(in.LastEventID, in.From); from == snapshotPosition || (from == "" && in.Snapshot) {
		// The caller may hold part of an earlier snapshot, with keys that have since been deleted.
		start, f.preface = client.WithSnapshot(), []any{change{Change: client.Reset.String()}}
	} else if from != "" {
		start = client.FromPosition(from)
	}
	w, err := c.session.cache(c.log).Watch(ctx, selector, start, client.WatchBuffer(readerBuffer))
	if err != nil {
		return err
	}
	c.onFinish(w.Close)
	f.items, f.position = w.Changes, func() string { return cmp.Or(w.Position(), snapshotPosition) }
	f.tail(c)
	return nil
}
