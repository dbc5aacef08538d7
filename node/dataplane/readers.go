// SPDX-License-Identifier: Apache-2.0

package dataplane

import (
	"context"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// pageBytes ends a page of dead letters early. With one more record of the largest size, the page
// still fits the REST client's limit.
const pageBytes = 1 << 20

// readers implements api.LogReaders.
type readers struct {
	client  *client.Client
	queue   *client.Queue
	log     string
	release func() // ends this request's use of client

	declared bool // CreateGroup has succeeded
	created  bool // the group did not exist before that call
}

func (r *readers) Close() { r.release() }

func (r *readers) Groups(ctx context.Context) (docs []control.GroupDocument, err error) {
	all, err := r.queue.Groups(ctx)
	for _, g := range all {
		docs = append(docs, GroupDocument(g))
	}
	return docs, err
}

func (r *readers) Group(ctx context.Context, group string) (control.GroupDocument, error) {
	g, err := r.queue.Group(group).Info(ctx)
	if err != nil {
		return control.GroupDocument{}, err
	}
	return GroupDocument(g), nil
}

func (r *readers) CreateGroup(ctx context.Context, spec control.GroupSpec) (err error) {
	cfg := groupConfig(spec.Settings)
	if cfg.From, err = parsePosition(spec.From); err != nil {
		return err
	}
	r.created, err = r.queue.Group(spec.Name).Declare(ctx, cfg)
	r.declared = err == nil
	return err
}

// CreatedGroup lets the API leave a repeated CreateGroup out of the audit log.
func (r *readers) CreatedGroup() bool { return r.created }

func (r *readers) UpdateGroup(ctx context.Context, group string, s control.GroupSettings) error {
	return r.queue.Group(group).Update(ctx, groupConfig(s))
}

func (r *readers) DeleteGroup(ctx context.Context, group string) error {
	return r.queue.Group(group).Delete(ctx)
}

func (r *readers) PauseGroup(ctx context.Context, group string) error {
	return r.queue.Group(group).Pause(ctx)
}

func (r *readers) ResumeGroup(ctx context.Context, group string) error {
	return r.queue.Group(group).Resume(ctx)
}

func (r *readers) ResetGroup(ctx context.Context, group string) error {
	return r.queue.Group(group).Reset(ctx)
}

func (r *readers) SeekGroup(ctx context.Context, group, to string) error {
	position, err := parsePosition(to)
	if err != nil {
		return err
	}
	return r.queue.Group(group).Seek(ctx, position)
}

func (r *readers) DeadLetters(ctx context.Context, group, after string, limit int) (control.Page[control.DeadLetter], error) {
	page := control.Page[control.DeadLetter]{Items: []control.DeadLetter{}}
	var opts []client.FindOption
	if after != "" {
		id, err := client.ParseMessageID(after)
		if err != nil {
			return page, err
		}
		opts = append(opts, client.AfterMessage(id))
	}
	size := 0
	for m, err := range r.queue.Group(group).DeadLetters(ctx, opts...) {
		if err != nil {
			return page, err
		}
		if n := len(page.Items); n == limit || size >= pageBytes {
			page.Next = page.Items[n-1].ID
			break
		}
		letter, n := deadLetter(m)
		page.Items, size = append(page.Items, letter), size+n
	}
	return page, nil
}

func (r *readers) Redrive(ctx context.Context, group string, request control.Redrive) (uint64, error) {
	ids, err := parseSelection(request.DeadLetterSelection)
	if err != nil {
		return 0, err
	}
	return r.queue.Group(group).Redrive(ctx, client.RedriveOptions{Messages: ids, All: request.All, Rate: request.Rate})
}

func (r *readers) Discard(ctx context.Context, group string, s control.DeadLetterSelection) (uint64, error) {
	ids, err := parseSelection(s)
	if err != nil {
		return 0, err
	}
	if s.All {
		return r.queue.Group(group).DiscardAll(ctx)
	}
	return r.queue.Group(group).Discard(ctx, ids...)
}

func (r *readers) Cursors(ctx context.Context) (docs []control.CursorDocument, err error) {
	cursors, err := r.client.Cursors(ctx, r.log)
	if err != nil || len(cursors) == 0 {
		return nil, err
	}
	shards, err := r.client.Offsets(ctx, r.log)
	if err != nil {
		return nil, err
	}
	holes, err := r.client.Holes(ctx, r.log, shards)
	if err != nil {
		return nil, err
	}
	for _, c := range cursors {
		if int(c.Shard) < len(shards) { // unless the log was replaced meanwhile
			s := shards[c.Shard]
			docs = append(docs, control.CursorDocument{
				Name: c.Name, Shard: c.Shard, Offset: c.Offset, Generation: c.Generation, Held: c.Held, Updated: c.Updated.UTC(),
				Lag: holes.Records(s, c.Offset, s.Latest),
			})
		}
	}
	return docs, nil
}

func (r *readers) DeleteCursor(ctx context.Context, cursor string) error {
	if !control.ValidName(cursor) {
		return code.New(code.BadRequest, "cursor %.100q is not a valid name: %s", cursor, control.NameRule)
	}
	return r.client.DeleteCursor(ctx, r.log, cursor)
}
