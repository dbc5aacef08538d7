// SPDX-License-Identifier: Apache-2.0

package group

import "slices"

// pageSpans is the most spans in one page of a [spanList].
const pageSpans = 128

// spanList is a sorted list of disjoint spans. Appending fills its pages, whereas a B-tree leaves them half
// empty. A filtered group appends a span for each run of its messages, so that halves its memory.
type spanList struct {
	pages [][]span // none is empty
	n     int
}

// locate returns the position after the last span that begins at or below an offset. index is 0 only if
// there is none.
func (l *spanList) locate(offset uint64) (page, index int) {
	for end := len(l.pages); end-page > 1; {
		if middle := (page + end) / 2; l.pages[middle][0].from <= offset {
			page = middle
		} else {
			end = middle
		}
	}
	if l.n == 0 {
		return 0, 0
	}
	spans := l.pages[page]
	for end := len(spans); index < end; {
		if middle := (index + end) / 2; spans[middle].from <= offset {
			index = middle + 1
		} else {
			end = middle
		}
	}
	return page, index
}

// first returns the lowest span, or an empty one.
func (l *spanList) first() span {
	if l.n == 0 {
		return span{}
	}
	return l.pages[0][0]
}

// last returns the highest span, or an empty one.
func (l *spanList) last() span {
	if l.n == 0 {
		return span{}
	}
	spans := l.pages[len(l.pages)-1]
	return spans[len(spans)-1]
}

// floor returns the last span that begins at or below an offset, or an empty one.
func (l *spanList) floor(offset uint64) span {
	page, index := l.locate(offset)
	if index == 0 {
		return span{}
	}
	return l.pages[page][index-1]
}

// after returns the first span that begins above an offset, or an empty one.
func (l *spanList) after(offset uint64) (found span) {
	l.eachAfter(offset, func(x span) bool {
		found = x
		return false
	})
	return found
}

// eachAfter calls f with the spans that begin above an offset, until it returns false. f must not change l.
func (l *spanList) eachAfter(offset uint64, f func(span) bool) {
	page, index := l.locate(offset)
	for _, spans := range l.pages[page:] {
		for _, x := range spans[index:] {
			if !f(x) {
				return
			}
		}
		index = 0
	}
}

// set adds a span, or replaces the one that begins at the same offset.
func (l *spanList) set(x span) {
	page, index := l.locate(x.from)
	if index > 0 && l.pages[page][index-1].from == x.from {
		l.pages[page][index-1] = x
		return
	}
	switch {
	case l.n == 0 || (index == pageSpans && page == len(l.pages)-1):
		l.pages = append(l.pages, []span{x})
	case len(l.pages[page]) == pageSpans:
		spans := l.pages[page]
		l.pages[page] = spans[:pageSpans/2]
		l.pages = slices.Insert(l.pages, page+1, slices.Clone(spans[pageSpans/2:]))
		l.set(x)
		return
	default:
		l.pages[page] = slices.Insert(l.pages[page], index, x)
	}
	l.n++
}

// delete removes the span that begins at an offset. It must exist.
func (l *spanList) delete(from uint64) {
	page, index := l.locate(from)
	spans := slices.Delete(l.pages[page], index-1, index)
	l.n--
	switch {
	case len(spans) == 0:
		l.pages = slices.Delete(l.pages, page, page+1)
	case cap(spans) >= pageSpans/4 && len(spans) <= cap(spans)/4: // a few spans must not keep a whole page
		l.pages[page] = slices.Clone(spans)
	default:
		l.pages[page] = spans
	}
}
