// SPDX-License-Identifier: Apache-2.0

package group

import (
	"math"
	"slices"
	"sort"
)

const (
	dueRunBytes  = 24
	duePageBytes = 64      // estimated heap bytes of a page without its runs
	pageRuns     = 256     // runs in one page
	maxRunLength = 1 << 20 // messages in one run, so that those of a page fit into 32 bits

	// freeDueBytes is what a shard's runs may take even if the budget is used up.
	freeDueBytes = 4 * pageRuns * dueRunBytes
)

// dueRun is consecutive messages that are due at the same time.
type dueRun struct {
	from   uint64
	due    int64 // us
	count  uint32
	before uint32 // messages in the page's earlier runs
}

func (r dueRun) to() uint64 { return r.from + uint64(r.count) }

// duePage is a part of [dueRuns]. Dropping a run renumbers only its page.
type duePage struct {
	runs    []dueRun // by offset; never empty
	before  uint64   // messages in the earlier pages
	soonest int64    // earliest due time of the runs (us)
}

func (p *duePage) last() *dueRun { return &p.runs[len(p.runs)-1] }

func (p *duePage) messages() uint64 { return uint64(p.last().before + p.last().count) }

// dueRuns lists delayed messages by offset. It counts those in a span without visiting them.
type dueRuns struct {
	pages    []duePage
	messages uint64
	soonest  int64 // earliest due time (us); meaningless without pages
	bytes    int64 // estimated heap bytes
}

// extent returns the offsets from the first message to the last.
func (d *dueRuns) extent() span {
	if len(d.pages) == 0 {
		return span{}
	}
	return span{d.pages[0].runs[0].from, d.pages[len(d.pages)-1].last().to()}
}

// add adds a message after all others.
func (d *dueRuns) add(offset uint64, due int64) {
	if len(d.pages) == 0 || due < d.soonest {
		d.soonest = due
	}
	d.messages++
	if len(d.pages) > 0 {
		page := &d.pages[len(d.pages)-1]
		if last := page.last(); last.to() == offset && last.due == due && last.count < maxRunLength {
			last.count++
			return
		}
		if len(page.runs) < pageRuns {
			capacity := cap(page.runs)
			page.runs = append(page.runs, dueRun{from: offset, due: due, count: 1, before: uint32(page.messages())})
			page.soonest = min(page.soonest, due)
			d.bytes += int64(cap(page.runs)-capacity) * dueRunBytes
			return
		}
	}
	d.pages = append(d.pages, duePage{runs: []dueRun{{from: offset, due: due, count: 1}}, before: d.messages - 1, soonest: due})
	d.bytes += duePageBytes + dueRunBytes
}

// drop removes the runs that are due at a time (us), and those that end at or below an offset.
func (d *dueRuns) drop(now int64, below uint64) {
	if len(d.pages) == 0 || (d.soonest > now && d.pages[0].runs[0].to() > below) {
		return
	}
	kept := d.pages[:0]
	d.messages, d.bytes, d.soonest = 0, 0, math.MaxInt64
	for _, page := range d.pages {
		if page.soonest <= now || page.runs[0].to() <= below {
			page.deleteFunc(func(r dueRun) bool { return r.due <= now || r.to() <= below })
		}
		if len(page.runs) == 0 {
			continue
		}
		page.before = d.messages
		d.messages += page.messages()
		d.bytes += duePageBytes + int64(cap(page.runs))*dueRunBytes
		d.soonest = min(d.soonest, page.soonest)
		kept = append(kept, page)
	}
	clear(d.pages[len(kept):])
	d.pages = kept
	if len(kept) <= cap(kept)/4 {
		d.pages = append([]duePage(nil), kept...)
	}
}

func (p *duePage) deleteFunc(ended func(dueRun) bool) {
	p.runs = slices.DeleteFunc(p.runs, ended)
	if len(p.runs) < cap(p.runs)/2 {
		p.runs = slices.Clone(p.runs)
	}
	p.soonest = math.MaxInt64
	var before uint32
	for i := range p.runs {
		r := &p.runs[i]
		r.before = before
		before += r.count
		p.soonest = min(p.soonest, r.due)
	}
}

// missingFrom counts the messages that are not in a set. The cost depends on the set's gaps, so thousands of
// groups that have passed nothing are cheap however many messages wait.
func (d *dueRuns) missingFrom(set *ranges) (n uint64) {
	extent := d.extent()
	at := dueCursor{runs: d}
	set.eachGap(extent.from, extent.to, func(gap span) {
		n -= at.below(gap.from)
		n += at.below(gap.to)
	})
	return n
}

// dueCursor is a position in a [dueRuns] that only moves forward.
type dueCursor struct {
	runs      *dueRuns
	page, run int
}

// below counts the messages below an offset, which must be at least that of the previous call.
func (c *dueCursor) below(offset uint64) uint64 {
	pages := c.runs.pages[c.page:]
	if len(pages) > 0 && pages[0].last().to() <= offset {
		c.page += sort.Search(len(pages), func(i int) bool { return pages[i].last().to() > offset })
		c.run = 0
	}
	if c.page == len(c.runs.pages) {
		return c.runs.messages
	}
	page := &c.runs.pages[c.page]
	if page.runs[c.run].to() <= offset { // a filtered group's gaps usually lead to the next run
		c.run++
	}
	if rest := page.runs[c.run:]; rest[0].to() <= offset {
		c.run += sort.Search(len(rest), func(i int) bool { return rest[i].to() > offset })
	}
	r := page.runs[c.run]
	return page.before + uint64(r.before) + max(offset, r.from) - r.from
}
