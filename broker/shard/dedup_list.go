// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"iter"
	"slices"

	"margay.dev/wire/batch"
)

// listPage is the number of elements in a full page of a [pagedList]. A page of rows makes one checkpoint entry.
const listPage = batch.MaxDedupRows

// pagedList is a list that grows at its end, and shrinks at both. No operation copies more than a page, whereas
// a growing slice of millions would stall the shard's loop. A short list takes no more memory than a slice.
type pagedList[T any] struct {
	pages  [][]T // all but the last have listPage elements
	head   int   // number of removed elements at the start of the first page
	length int
}

// at returns the element at a position. It is valid until the list changes.
func (l *pagedList[T]) at(position int) *T {
	i := uint(l.head + position)
	return &l.pages[i/listPage][i%listPage]
}

func (l *pagedList[T]) push(v T) {
	switch n := len(l.pages); {
	case n == 0:
		l.pages = append(l.pages, nil)
	case len(l.pages[n-1]) == listPage:
		l.pages = append(l.pages, make([]T, 0, listPage))
	}
	last := &l.pages[len(l.pages)-1]
	*last = append(*last, v)
	l.length++
}

// dropFirst removes the first n elements.
func (l *pagedList[T]) dropFirst(n int) {
	if n == 0 {
		return
	}
	l.head += n
	l.length -= n
	l.pages = slices.Delete(l.pages, 0, l.head/listPage)
	l.head %= listPage
	if l.length <= l.head { // a few elements must not keep a whole page
		rest := slices.Concat(slices.Collect(l.spans(0, l.length))...)
		*l = pagedList[T]{pages: [][]T{rest}, length: len(rest)}
	}
}

// truncate keeps the first n elements.
func (l *pagedList[T]) truncate(n int) {
	if n == l.length {
		return
	}
	page, rest := (l.head+n)/listPage, (l.head+n)%listPage
	l.pages = slices.Delete(l.pages, page+1, len(l.pages))
	l.pages[page] = l.pages[page][:rest]
	l.length = n
}

// spans yields the elements from one position up to another, in slices that alias the pages.
func (l *pagedList[T]) spans(from, to int) iter.Seq[[]T] {
	return func(yield func([]T) bool) {
		for i := from; i < to; {
			page := l.pages[(l.head+i)/listPage][(l.head+i)%listPage:]
			page = page[:min(len(page), to-i)]
			if !yield(page) {
				return
			}
			i += len(page)
		}
	}
}
