// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"margay.dev/wire/wait"
)

const (
	// stepTimeout ends a transaction in which no statement or row has completed for this long. It must
	// exceed the time for publishing, which is [startWithin] plus [deliveryTimeout].
	stepTimeout = 10 * time.Second
	// abandonAfter is the time that a driver gets to return once its context has ended.
	abandonAfter = time.Second
	// maxCalls bounds the calls in the driver, including the abandoned ones. Each holds a connection.
	maxCalls = 32
)

// settingsSQL starts each transaction. Its settings end with the transaction, so that a pooler may
// change the session afterwards.
//
//   - The first two timeouts take the lock from a frozen relay, whether the server awaits its next
//     statement or is sending it rows.
//   - The output settings keep times and bytes exact if the driver reads them as text.
//   - The planner's settings leave it only index scans: an outbox is usually empty, so its statistics
//     are wrong in a backlog. A disabled plan's cost could trigger JIT compilation.
const settingsSQL = `SELECT
    set_config('idle_in_transaction_session_timeout', '15s', true),
    set_config('tcp_user_timeout', '15s', true),
    set_config('lock_timeout', '5s', true),
    set_config('extra_float_digits', '3', true),
    set_config('bytea_output', 'hex', true),
    set_config('enable_indexscan', 'on', true),
    set_config('enable_sort', 'off', true),
    set_config('enable_seqscan', 'off', true),
    set_config('enable_bitmapscan', 'off', true),
    set_config('jit', 'off', true),
    CASE WHEN $1::text <> '' THEN set_config('search_path', $1::text, true) END`

// table is the outbox in one database.
type table struct {
	db         *sql.DB
	searchPath string        // empty for the connection's own
	calls      chan struct{} // one element for each call in the driver
}

// transaction is an open transaction of a table.
type transaction struct {
	table table
	tx    *sql.Tx
}

// transact runs f in a transaction, and commits if it returns nil. The context of f ends after
// [stepTimeout] without a call of [wait.Progress].
func (t table) transact(ctx context.Context, f func(context.Context, transaction) error) error {
	ctx, cancel := wait.WithStallTimeout(ctx, stepTimeout)
	defer cancel()
	tx, err := call(ctx, t, func() (*sql.Tx, error) {
		// At a stricter level, the snapshot would be older than the lock, and show rows that the lock's
		// previous holder has deleted.
		return t.db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	})
	if err != nil {
		return fmt.Errorf("begin a transaction: %w", err)
	}
	end := func(how func() error) error {
		if ctx.Err() != nil { // package sql rolls back
			return ctx.Err()
		}
		_, err := call(ctx, t, func() (struct{}, error) { return struct{}{}, how() })
		return err
	}
	open := transaction{t, tx}
	if _, err = open.execute(ctx, settingsSQL, t.searchPath); err != nil {
		err = fmt.Errorf("configure the transaction: %w", err)
	} else {
		err = f(ctx, open)
	}
	if err != nil {
		_ = end(tx.Rollback) // if it fails, the transaction has ended already
		return err
	}
	if err := end(tx.Commit); err != nil {
		// After a timeout, package sql reports only that the transaction has ended.
		return fmt.Errorf("commit: %w", cmp.Or(ctx.Err(), err))
	}
	return nil
}

// call runs f, which uses the driver. If ctx ends and f does not return, call abandons it: some drivers,
// such as lib/pq, wait for a frozen server whatever their context says. So f must share no variable
// that its caller uses after an error.
func call[T any](ctx context.Context, t table, f func() (T, error)) (none T, _ error) {
	select {
	case t.calls <- struct{}{}:
	default:
		return none, errors.New("the database does not respond, and too many connections still wait for it")
	}
	wait.Progress(ctx)
	var result T
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = f()
		<-t.calls
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return result, err
	case <-time.After(abandonAfter):
		return none, fmt.Errorf("the database does not respond: %w", ctx.Err())
	}
}

// execute runs a statement, and returns the number of rows that it has changed.
func (t transaction) execute(ctx context.Context, statement string, args ...any) (changed int, _ error) {
	return call(ctx, t.table, func() (int, error) {
		result, err := t.tx.ExecContext(ctx, statement, args...)
		if err != nil {
			return 0, err
		}
		n, _ := result.RowsAffected() // some drivers have no count for a statement that changes no rows
		return int(n), nil
	})
}

// query returns what scan makes of each row of a statement's result.
func query[T any](ctx context.Context, t transaction, scan func(*sql.Rows, *T) error, statement string, args ...any) ([]T, error) {
	return call(ctx, t.table, func() ([]T, error) {
		rows, err := t.tx.QueryContext(ctx, statement, args...)
		if err != nil {
			return nil, err
		}
		defer func() { _ = rows.Close() }() // Err reports its error
		var all []T
		for rows.Next() {
			wait.Progress(ctx)
			all = append(all, *new(T))
			if err := scan(rows, &all[len(all)-1]); err != nil {
				return nil, err
			}
		}
		return all, rows.Err()
	})
}

// queryValue returns the result of a statement with one row and one column.
func queryValue[T any](ctx context.Context, t transaction, statement string, args ...any) (T, error) {
	return call(ctx, t.table, func() (value T, _ error) {
		err := t.tx.QueryRowContext(ctx, statement, args...).Scan(&value)
		return value, err
	})
}
