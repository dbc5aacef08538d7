// SPDX-License-Identifier: Apache-2.0

package store

import (
	"container/list"
	"context"

	"margay.dev/schemas/registry/internal/state"
	"margay.dev/wire/code"
)

const (
	// textOverhead is counted for each text that has been read again.
	textOverhead = 512
	// maxSingleReads is how many omitted texts are read one by one. For more, a listing is quicker.
	maxSingleReads = 64
)

// WithText returns a schema with its text, which it reads from the cache if the schema's mirror has omitted it.
func (s *Store) WithText(ctx context.Context, schema *state.Schema) (*state.Schema, error) {
	at := schema.Omitted
	if at == nil {
		return schema, nil
	}
	s.mu.Lock()
	whole := s.texts.get(at)
	s.mu.Unlock()
	if whole != nil {
		return whole, nil
	}
	item, _, err := s.cache.Get(ctx, entryKey(at.Namespace, at.Seq))
	if err != nil {
		return nil, err
	}
	var e *state.Entry
	if item.Value != nil {
		if e, err = decodeEntry(at.Namespace, item); err != nil {
			return nil, err
		}
	}
	if whole, err = textFrom(e, schema); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.texts.put(at, whole)
	return whole, nil
}

// WithTexts is like [Store.WithText] for schemas of one namespace. It replaces them in place.
func (s *Store) WithTexts(ctx context.Context, all []*state.Schema) error {
	places := map[uint64][]int{} // the indexes in all for each omitted text's sequence
	var namespace string
	for i, schema := range all {
		if at := schema.Omitted; at != nil {
			namespace = at.Namespace
			places[at.Seq] = append(places[at.Seq], i)
		}
	}
	if len(places) > maxSingleReads {
		if err := s.listTexts(ctx, namespace, all, places); err != nil {
			return err
		}
	}
	for i, schema := range all {
		whole, err := s.WithText(ctx, schema)
		if err != nil {
			return err
		}
		all[i] = whole
	}
	return nil
}

func (s *Store) listTexts(ctx context.Context, namespace string, all []*state.Schema, places map[uint64][]int) error {
	for after := entryKey(namespace, 0); after != ""; {
		page, err := s.cache.List(ctx, entryPrefix(namespace), after)
		if err != nil {
			return err
		}
		for _, item := range page.Items {
			e, err := decodeEntry(namespace, item)
			if err != nil {
				return err
			}
			for _, i := range places[e.Seq] {
				if all[i], err = textFrom(e, all[i]); err != nil {
					return err
				}
			}
		}
		after = page.Next
	}
	return nil
}

// textFrom checks that an entry, which may be nil, still holds a schema. A delete removes the entry, and after a
// rollback its sequence may belong to another.
func textFrom(e *state.Entry, schema *state.Schema) (*state.Schema, error) {
	if e == nil || e.Schema == nil || e.Schema.Text == "" || e.Schema.ID != schema.ID || e.Schema.Hash != schema.Hash {
		return nil, code.New(code.Unavailable, "schema %d has changed during the request", schema.ID)
	}
	return e.Schema, nil
}

// recentTexts keeps the omitted texts that were used last. The store's mu guards it.
type recentTexts struct {
	budget, bytes int64
	byText        map[*state.Omitted]*list.Element
	order         list.List // of recentText, most recently used first
}

type recentText struct {
	at    *state.Omitted
	whole *state.Schema
}

func (t recentText) size() int64 {
	return int64(textOverhead + len(t.whole.Text) + len(t.whole.Metadata))
}

// get returns nil if the text is not kept.
func (r *recentTexts) get(at *state.Omitted) *state.Schema {
	element := r.byText[at]
	if element == nil {
		return nil
	}
	r.order.MoveToFront(element)
	return element.Value.(recentText).whole
}

func (r *recentTexts) put(at *state.Omitted, whole *state.Schema) {
	t := recentText{at, whole}
	if r.byText[at] != nil || t.size() > r.budget {
		return
	}
	r.byText[at] = r.order.PushFront(t)
	r.bytes += t.size()
	for r.bytes > r.budget {
		oldest := r.order.Remove(r.order.Back()).(recentText)
		delete(r.byText, oldest.at)
		r.bytes -= oldest.size()
	}
}
