// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"context"
	"database/sql"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
	"time"

	"margay.dev/wire/batch"
)

// maxBytes bounds what a round reads. It must be at least [batch.MaxRecord], or the first row might not fit.
const maxBytes = 16 << 20

// logsSQL lists the logs that have waiting rows, with one index probe for each.
const logsSQL = `WITH RECURSIVE logs AS (
    (SELECT log FROM margay_outbox WHERE error IS NULL ORDER BY log LIMIT 1)
    UNION ALL
    SELECT (SELECT o.log FROM margay_outbox o WHERE o.error IS NULL AND o.log > logs.log ORDER BY o.log LIMIT 1)
    FROM logs WHERE logs.log IS NOT NULL)
SELECT log FROM logs WHERE log IS NOT NULL`

const lockSQL = `SELECT pg_try_advisory_xact_lock('margay_outbox'::regclass::oid::int, $1::int)`

// chosenSQL selects the ids $4 of the log $1. With wrong statistics, the planner may use the list only
// as a filter, so the range from $2 to $3 bounds the scan.
const chosenSQL = ` WHERE log = $1 AND id BETWEEN $2 AND $3 AND id = ANY($4::bigint[])`

// readSQL locks and returns the chosen rows, except those that another transaction has locked. A row should
// not make it fail, even if the table lacks its checks, because that row would block its log. So:
//
//   - A row above $5 bytes comes without its contents, and does not count.
//   - Headers that are no object of strings are never converted to text. The row's size is then NULL.
//   - Times are seconds in a float8, which can be infinite.
//
// The rows after the first $6 bytes come without their contents too. Text comes as bytes in UTF-8, so that
// the encodings of the database and the connection do not matter.
const readSQL = `SELECT id, total <= $6::bigint, size, priority,
    CASE WHEN size <= $5 AND total <= $6 THEN key END,
    CASE WHEN size <= $5 AND total <= $6 THEN value END,
    CASE WHEN size <= $5 AND total <= $6 THEN convert_to(headers::text, 'UTF8') END,
    CASE WHEN size <= $5 AND total <= $6 THEN convert_to(dedup_id, 'UTF8') ELSE '' END,
    date_part('epoch', created),
    coalesce(date_part('epoch', not_before), '-infinity'),
    date_part('epoch', expires),
    date_part('epoch', statement_timestamp())
FROM (
    SELECT *, sum(CASE WHEN size <= $5::bigint THEN size ELSE 0 END) OVER (ORDER BY id ROWS UNBOUNDED PRECEDING) AS total
    FROM (
        SELECT id, priority, key, value, headers, dedup_id, created, not_before, expires,
            octet_length(dedup_id)::bigint + coalesce(octet_length(key), 0) + coalesce(octet_length(value), 0) + CASE
                WHEN headers IS NULL THEN 0
                WHEN jsonb_typeof(headers) <> 'object' THEN NULL
                WHEN jsonb_path_exists(headers, 'strict $.* ? (@.type() != "string")') THEN NULL
                ELSE (SELECT coalesce(sum(octet_length(h.key) + octet_length(h.value)), 0) FROM jsonb_each_text(headers) h)
            END AS size
        FROM margay_outbox` + chosenSQL + ` AND error IS NULL FOR UPDATE SKIP LOCKED
    ) locked
) counted
ORDER BY id`

const (
	deleteSQL = `DELETE FROM margay_outbox` + chosenSQL
	rejectSQL = `UPDATE margay_outbox SET error = $5::jsonb ->> id::text` + chosenSQL
	// saveSQL precedes a change that may be undone. A deferred constraint or trigger would otherwise
	// refuse that change only in the commit.
	saveSQL = `SET CONSTRAINTS ALL IMMEDIATE; SAVEPOINT margay`
	undoSQL = `ROLLBACK TO SAVEPOINT margay`
)

// waitingLogs returns the names of the logs that have waiting rows, and how long that query took.
func (t table) waitingLogs(ctx context.Context) (names []string, took time.Duration, err error) {
	err = t.transact(ctx, func(ctx context.Context, tx transaction) error {
		err := tx.checkAccess(ctx)
		if err != nil {
			return err
		}
		began := time.Now()
		names, err = query(ctx, tx, func(rows *sql.Rows, name *string) error { return rows.Scan(name) }, logsSQL)
		took = time.Since(began)
		return err
	})
	return names, took, err
}

// tryLock takes a log's lock until the transaction ends, unless another relay has it. It must be a
// statement of its own, so that the next one sees the previous holder's deletions.
func (t transaction) tryLock(ctx context.Context, log string) (locked bool, _ error) {
	// Relays of all releases must agree on this number. Logs with the same number share a lock.
	number := int32(crc32.ChecksumIEEE([]byte(log)))
	return queryValue[bool](ctx, t, lockSQL, int64(number))
}

// read returns the result of [readSQL] for rows, which must be in order.
func (t transaction) read(ctx context.Context, log string, rows []*row) ([]columns, error) {
	return query(ctx, t, func(rows *sql.Rows, c *columns) error {
		c.arrived = time.Now()
		return rows.Scan(&c.id, &c.fits, &c.size, &c.priority, &c.key, &c.value, &c.headers, &c.dedupID,
			&c.created, &c.notBefore, &c.expires, &c.now)
	}, readSQL, append(chosen(log, rows), batch.MaxRecord, maxBytes)...)
}

// change runs a statement with [chosenSQL], and fails unless that changes all the rows.
func (t transaction) change(ctx context.Context, statement, log string, rows []*row, args ...any) error {
	if len(rows) == 0 {
		return nil
	}
	changed, err := t.execute(ctx, statement, append(chosen(log, rows), args...)...)
	if err == nil && changed != len(rows) {
		return errUnchanged
	}
	return err
}

// deleteTentatively deletes rows so that [transaction.settle] can restore some of them.
func (t transaction) deleteTentatively(ctx context.Context, log string, rows []*row) error {
	if _, err := t.execute(ctx, saveSQL); err != nil {
		return err
	}
	return t.change(ctx, deleteSQL, log, rows)
}

// settle leaves only the finished rows deleted, and stores the errors of the rejected ones. If that
// cannot be stored, the rejected rows wait with the reason.
func (t transaction) settle(ctx context.Context, log string, rows []*row) error {
	var deleted, failed []*row
	reasons := map[string]string{}
	for _, r := range rows {
		switch r.state {
		case acknowledged, expired:
			deleted = append(deleted, r)
		case rejected:
			failed = append(failed, r)
			reasons[strconv.FormatInt(r.id, 10)] = printable(r.err.Error())
		case waiting:
		}
	}
	if len(deleted) == len(rows) {
		return nil
	}
	if _, err := t.execute(ctx, undoSQL); err != nil {
		return fmt.Errorf("restore unpublished rows: %w", err)
	}
	if err := t.change(ctx, deleteSQL, log, deleted); err != nil {
		return fmt.Errorf("delete published rows: %w", err)
	}
	if len(failed) == 0 {
		return nil
	}
	// A refusal of the update must not undo the deletions.
	if _, err := t.execute(ctx, saveSQL); err != nil {
		return fmt.Errorf("store the errors of rows: %w", err)
	}
	refusal := t.change(ctx, rejectSQL, log, failed, jsonObject(reasons))
	if refusal == nil {
		return nil
	}
	if _, err := t.execute(ctx, undoSQL); err != nil {
		return fmt.Errorf("store the errors of rows: %w", refusal)
	}
	for _, r := range failed {
		r.state, r.err = waiting, fmt.Errorf("store its error %q: %w", r.err.Error(), refusal)
	}
	return nil
}

// chosen returns the arguments of [chosenSQL] for rows in order. The list is an array's text, because
// not every driver accepts a slice.
func chosen(log string, rows []*row) []any {
	list := make([]string, len(rows))
	for i, r := range rows {
		list[i] = strconv.FormatInt(r.id, 10)
	}
	return []any{log, rows[0].id, rows[len(rows)-1].id, "{" + strings.Join(list, ",") + "}"}
}

// printable reduces an error's text, which may quote the row, to what a database of any encoding can store.
func printable(s string) string {
	return strings.Map(func(c rune) rune {
		if c < ' ' || c > '~' {
			return '?'
		}
		return c
	}, s)
}
