// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"context"
	"fmt"
	"time"
)

const (
	writerPoll = 50 * time.Millisecond
	// objectInUse is the state with which findWriterSQL reports a writer.
	objectInUse = "55006"
)

// findWriterSQL makes every writer of the head wait, and ends as soon as one does. Locks show a writer of
// exactly these tables, also behind a pooler and under another user. The mode blocks neither readers nor
// this statement in another session. It is one statement, so a frozen caller cannot keep the lock.
const findWriterSQL = `
DO $$ BEGIN
    LOCK TABLE margay_head IN SHARE MODE;
    FOR i IN 1..%d LOOP
        PERFORM pg_sleep(%g);
        IF EXISTS (
            SELECT FROM pg_locks
            WHERE relation = 'margay_head'::regclass AND mode = 'RowExclusiveLock' AND NOT granted
                AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
        ) THEN
            RAISE object_in_use;
        END IF;
    END LOOP;
END $$`

// FindWriter reports whether another session begins a commit or a [DB.Writable] within a time. It changes no
// data, and delays that session by about 50 ms.
func (db *DB) FindWriter(ctx context.Context, within time.Duration) (found bool, err error) {
	sql := fmt.Sprintf(findWriterSQL, int(within/writerPoll), writerPoll.Seconds())
	err = db.with(ctx, forChecks, func(conn *connection) error { return conn.query(ctx, bulkTimeout, into(nil), sql) })
	switch {
	case err == nil:
		return false, nil
	case sqlState(err) == objectInUse:
		return true, nil
	}
	return false, unavailable(err)
}
