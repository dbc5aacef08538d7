// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"context"
	"errors"
	"time"
)

// quickDeletion is the time below which a round may delete twice as many rows, and still end well
// within [stepTimeout].
const quickDeletion = time.Second

// rowLimit is the number of rows that a log's round may take: 1 to [maxRows].
//
// A trigger, or a foreign key without an index, can make each row's deletion slow. With a fixed number,
// every round would then time out at the same rows.
type rowLimit int

// timedOut lowers the limit after a deletion of the given number of rows has timed out.
func (l *rowLimit) timedOut(rows int) { *l = rowLimit(max(1, rows/10)) }

// deleted raises the limit if a round has chosen that many rows, and its deletion was quick. Locked rows
// count as chosen, or they could fill every round of a low limit.
func (l *rowLimit) deleted(chosenRows int, took time.Duration) {
	if chosenRows == int(*l) && took < quickDeletion {
		*l = rowLimit(min(2*chosenRows, maxRows))
	}
}

// outOfTime reports whether a statement has failed by [stepTimeout], or by the database's statement_timeout.
func outOfTime(ctx context.Context, err error) bool {
	const queryCanceled = "57014"
	var server interface{ SQLState() string }
	if errors.As(err, &server) && server.SQLState() == queryCanceled {
		return true
	}
	return ctx.Err() != nil
}
