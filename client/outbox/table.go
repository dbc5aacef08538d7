// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/wait"
)

const (
	// maxRows and maxBytes bound what a round reads. maxBytes must be at least [batch.MaxRecord], or
	// the first row might not fit.
	maxRows  = 1000
	maxBytes = 16 << 20
	// stepTimeout ends a transaction in which no statement or row has completed for this long. It must
	// exceed the time for publishing, which is [startWithin] plus [deliveryTimeout].
	stepTimeout = 10 * time.Second
)

// settingsSQL starts each transaction. Its settings end with the transaction, so that a pooler may
// change the session afterwards.
//
// The first two timeouts take the lock from a frozen relay, whether the server awaits its next statement
// or is sending it rows. The planner's settings leave it only index scans: an outbox is usually empty, so
// its statistics are wrong in a backlog. A disabled plan's cost could trigger JIT compilation.
const settingsSQL = `SELECT
    set_config('idle_in_transaction_session_timeout', '15s', true),
    set_config('tcp_user_timeout', '15s', true),
    set_config('lock_timeout', '5s', true),
    set_config('enable_sort', 'off', true),
    set_config('enable_seqscan', 'off', true),
    set_config('enable_bitmapscan', 'off', true),
    set_config('jit', 'off', true),
    CASE WHEN $1::text <> '' THEN set_config('search_path', $1::text, true) END`

// logsSQL lists the logs that have waiting rows, with one index probe for each.
const logsSQL = `WITH RECURSIVE logs AS (
    (SELECT log FROM margay_outbox WHERE error IS NULL ORDER BY log LIMIT 1)
    UNION ALL
    SELECT (SELECT o.log FROM margay_outbox o WHERE o.error IS NULL AND o.log > logs.log ORDER BY o.log LIMIT 1)
    FROM logs WHERE logs.log IS NOT NULL)
SELECT log FROM logs WHERE log IS NOT NULL`

// lockSQL tries to take a log's lock, and reports whether the transaction could settle rows.
const lockSQL = `SELECT pg_try_advisory_xact_lock('margay_outbox'::regclass::oid::int, $1::int),
    current_setting('transaction_read_only') = 'off'
    AND has_table_privilege('margay_outbox', 'DELETE')
    AND has_column_privilege('margay_outbox', 'error', 'UPDATE')`

// readSQL returns the first waiting rows of the log $1: at most $2 rows and $3 bytes. No row may make it
// fail, even if the table lacks its checks, because that row would block its log. So:
//
//   - A row above $4 bytes comes without its contents, and does not count.
//   - Headers that are no object of strings are never converted to text. The row's size is then NULL.
//   - Times are seconds in a float8, which can be infinite.
const readSQL = `SELECT id, size, priority,
    CASE WHEN size <= $4 THEN key END,
    CASE WHEN size <= $4 THEN value END,
    CASE WHEN size <= $4 THEN headers::text END,
    CASE WHEN size <= $4 THEN dedup_id ELSE '' END,
    date_part('epoch', created),
    coalesce(date_part('epoch', not_before), '-infinity'),
    date_part('epoch', expires),
    date_part('epoch', statement_timestamp())
FROM (
    SELECT *, sum(CASE WHEN size <= $4::bigint THEN size ELSE 0 END) OVER (ORDER BY id ROWS UNBOUNDED PRECEDING) AS total
    FROM (
        SELECT id, priority, key, value, headers, dedup_id, created, not_before, expires,
            octet_length(dedup_id)::bigint + coalesce(octet_length(key), 0) + coalesce(octet_length(value), 0) + CASE
                WHEN headers IS NULL THEN 0
                WHEN jsonb_typeof(headers) <> 'object' THEN NULL
                WHEN jsonb_path_exists(headers, 'strict $.* ? (@.type() != "string")') THEN NULL
                ELSE (SELECT coalesce(sum(octet_length(h.key) + octet_length(h.value)), 0) FROM jsonb_each_text(headers) h)
            END AS size
        FROM margay_outbox WHERE log = $1 AND error IS NULL ORDER BY id LIMIT $2
    ) oldest
) counted
WHERE total <= $3::bigint ORDER BY id`

// chosenSQL selects the ids $4 of the log $1. With wrong statistics, the planner may use the list only
// as a filter, so the range from $2 to $3 bounds the scan.
const chosenSQL = ` WHERE log = $1 AND id BETWEEN $2 AND $3 AND id = ANY($4::bigint[])`

const (
	deleteSQL = `DELETE FROM margay_outbox` + chosenSQL
	rejectSQL = `UPDATE margay_outbox SET error = $5::jsonb ->> id::text` + chosenSQL
)

var errCannotSettle = errors.New("the relay cannot delete rows: connect to the primary, " +
	"and grant SELECT, DELETE and UPDATE (error) on margay_outbox")

// table is the outbox in one database.
type table struct {
	db         *sql.DB
	searchPath string // empty for the connection's own
}

// transact runs f in a transaction, and commits if it returns nil. The context of f ends after
// [stepTimeout] without a call of [wait.Progress].
func (t table) transact(ctx context.Context, f func(context.Context, *sql.Tx) error) error {
	ctx, cancel := wait.WithStallTimeout(ctx, stepTimeout)
	defer cancel()
	// At a stricter level, the snapshot would be older than the lock, and show rows that the lock's
	// previous holder has deleted.
	tx, err := t.db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err != nil {
		return fmt.Errorf("begin a transaction: %w", err)
	}
	defer func() { _ = tx.Rollback() }() // if it fails, the transaction has ended already
	if err := execute(ctx, tx, settingsSQL, t.searchPath); err != nil {
		return fmt.Errorf("configure the transaction: %w", err)
	}
	if err := f(ctx, tx); err != nil {
		return err
	}
	wait.Progress(ctx)
	if err := tx.Commit(); err != nil {
		// After a timeout, package sql reports only that the transaction has ended.
		return fmt.Errorf("commit: %w", cmp.Or(ctx.Err(), err))
	}
	return nil
}

func execute(ctx context.Context, tx *sql.Tx, statement string, args ...any) error {
	wait.Progress(ctx)
	_, err := tx.ExecContext(ctx, statement, args...)
	return err
}

// query calls scan for each row of a statement's result.
func query(ctx context.Context, tx *sql.Tx, scan func(*sql.Rows) error, statement string, args ...any) error {
	wait.Progress(ctx)
	rows, err := tx.QueryContext(ctx, statement, args...)
	if err != nil {
		return err
	}
	defer func() { _ = rows.Close() }() // Err reports its error
	for rows.Next() {
		wait.Progress(ctx)
		if err := scan(rows); err != nil {
			return err
		}
	}
	return rows.Err()
}

// waitingLogs returns the names of the logs that have waiting rows, and how long that query took.
func (t table) waitingLogs(ctx context.Context) (names []string, took time.Duration, err error) {
	err = t.transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
		began := time.Now()
		defer func() { took = time.Since(began) }()
		return query(ctx, tx, func(rows *sql.Rows) error {
			var name string
			err := rows.Scan(&name)
			names = append(names, name)
			return err
		}, logsSQL)
	})
	return names, took, err
}

// tryLock takes a log's lock until the transaction ends, unless another relay has it. It must be a
// statement of its own, so that the next one sees the previous holder's deletions.
func tryLock(ctx context.Context, tx *sql.Tx, log string) (locked bool, _ error) {
	// Relays of all releases must agree on this number. Logs with the same number share a lock.
	number := int32(crc32.ChecksumIEEE([]byte(log)))
	var canSettle bool
	scan := func(rows *sql.Rows) error { return rows.Scan(&locked, &canSettle) }
	if err := query(ctx, tx, scan, lockSQL, int64(number)); err != nil {
		return false, fmt.Errorf("lock the log's rows: %w", err)
	}
	if !canSettle { // the relay would publish the same rows again in each dedup window
		return false, errCannotSettle
	}
	return locked, nil
}

// readRows returns a log's first waiting rows in order. If full is set, a limit may have left out others.
func readRows(ctx context.Context, tx *sql.Tx, log string) (all []*row, full bool, _ error) {
	var size int
	err := query(ctx, tx, func(rows *sql.Rows) error {
		var c columns
		err := rows.Scan(&c.id, &c.size, &c.priority, &c.key, &c.value, &c.headers, &c.dedupID,
			&c.created, &c.notBefore, &c.expires, &c.now)
		if err != nil {
			return err
		}
		all = append(all, c.row(time.Now()))
		size += int(min(c.size.Int64, batch.MaxRecord))
		return nil
	}, readSQL, log, maxRows, maxBytes, batch.MaxRecord)
	if err != nil {
		return nil, false, fmt.Errorf("read rows: %w", err)
	}
	return all, len(all) == maxRows || size > maxBytes-batch.MaxRecord, nil
}

// settleRows deletes the finished rows and stores the errors of the rejected ones. The rows must be
// in order.
func settleRows(ctx context.Context, tx *sql.Tx, log string, all []*row) error {
	var deleted, failed []int64
	reasons := map[string]string{}
	for _, r := range all {
		switch r.state {
		case acknowledged, expired:
			deleted = append(deleted, r.id)
		case rejected:
			failed = append(failed, r.id)
			reasons[strconv.FormatInt(r.id, 10)] = printable(r.err.Error())
		case waiting:
		}
	}
	if len(deleted) > 0 {
		if err := execute(ctx, tx, deleteSQL, chosen(log, deleted)...); err != nil {
			return fmt.Errorf("delete published rows: %w", err)
		}
	}
	if len(failed) > 0 {
		if err := execute(ctx, tx, rejectSQL, append(chosen(log, failed), jsonObject(reasons))...); err != nil {
			return fmt.Errorf("store the errors of rows: %w", err)
		}
	}
	return nil
}

// chosen returns the arguments of [chosenSQL] for ascending ids. The list is an array's text, because
// not every driver accepts a slice.
func chosen(log string, ids []int64) []any {
	list := make([]string, len(ids))
	for i, id := range ids {
		list[i] = strconv.FormatInt(id, 10)
	}
	return []any{log, ids[0], ids[len(ids)-1], "{" + strings.Join(list, ",") + "}"}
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
