// SPDX-License-Identifier: Apache-2.0

package terminal

import (
	"cmp"
	"fmt"
	"iter"
	"strings"
	"sync"
	"time"

	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/output"
)

// PrintOutcome prints the form of a result that --output selects.
func (term *Terminal) PrintOutcome(document any, raw, text string) error {
	switch term.Format() {
	case output.JSON:
		return term.JSON(document)
	case output.Raw:
		return term.Raw([]byte(raw))
	default:
		return term.Line("%s", text)
	}
}

// Listing prints a list of results. JSON and raw output show each result at once. Text output is a
// table, which waits for [Listing.End].
type Listing struct {
	term *Terminal
	rows [][]string
}

// NewListing begins a list of results.
func (term *Terminal) NewListing() *Listing { return &Listing{term: term} }

// Add prints the form of one result that --output selects, or keeps its row for the table.
func (l *Listing) Add(document any, raw string, row []string) error {
	if l.term.Format() != output.Text {
		return l.term.PrintOutcome(document, raw, "")
	}
	l.rows = append(l.rows, row)
	return nil
}

// IsEmptyTable reports whether the output is text, and no result has been added.
func (l *Listing) IsEmptyTable() bool { return l.term.Format() == output.Text && len(l.rows) == 0 }

// End prints the table, unless it has no rows.
func (l *Listing) End(heading ...string) error {
	if len(l.rows) == 0 {
		return nil
	}
	return l.term.Table(heading, l.rows)
}

// PrintItems prints a table, one JSON object a line, or the table's rows separated by tabs.
func PrintItems[T any](term *Terminal, items []T, header string, row func(T) []any) (err error) {
	var rows [][]string
	for _, item := range items {
		var cells []string
		for _, v := range row(item) {
			cells = append(cells, cmp.Or(fmt.Sprint(v), "-"))
		}
		switch term.Format() {
		case output.JSON:
			err = term.JSON(item)
		case output.Raw:
			for i := range cells {
				cells[i] = output.Column(cells[i])
			}
			err = term.Raw([]byte(strings.Join(cells, "\t")))
		case output.Text:
			rows = append(rows, cells)
		}
		if err != nil {
			return err
		}
	}
	if term.Format() != output.Text {
		return nil
	}
	return term.Table(strings.Fields(header), rows)
}

// PrintSequence is like [PrintItems] for a listing. If the listing fails, it prints nothing.
func PrintSequence[T any](term *Terminal, seq iter.Seq2[T, error], header string, row func(T) []any) error {
	var all []T
	for item, err := range seq {
		if err != nil {
			return err
		}
		all = append(all, item)
	}
	return PrintItems(term, all, header, row)
}

// Size rounds a number of bytes for text output only.
func (term *Terminal) Size(n *int64) string {
	if n == nil || term.Format() != output.Text {
		return human.Figure(n)
	}
	return human.RoundSize(*n)
}

// LongProgress is like Progress, but without a terminal it prints a line every ten seconds.
func (term *Terminal) LongProgress(state func() string) (stop func()) {
	if term.Streams.ErrTerminal {
		return term.Progress(state)
	}
	quit := make(chan struct{})
	var printing sync.WaitGroup
	printing.Go(func() {
		for {
			select {
			case <-quit:
				return
			case <-time.After(10 * time.Second):
				term.Warn("%s", state())
			}
		}
	})
	return func() {
		close(quit)
		printing.Wait()
	}
}
