// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"margay.dev/controlplane/internal/store"
)

// This file reads the catalog, and only from a server whose catalog is the current one:
//
//   - A standby is never read. Even if it has the instance's own head, the primary may be ahead.
//   - A read-only primary may continue the instance's history, but not replace it. It may be a former
//     primary, and the brokers could not repair its catalog, as they do after a restore.
//
// Each statement reports the server's role itself, because a pooler may send it to any server.

var (
	errStandby      = errors.New("the server is a standby, whose catalog may be out of date: connect to the primary, or promote the standby")
	errOtherHistory = errors.New("the server is read-only and lacks this instance's latest commit: " +
		"connect to the current primary, or make this server writable to restore its catalog")
	errInconsistent = errors.New("the tables margay_rows and margay_head are inconsistent; a restore may be in progress")
)

// headSQL returns the latest tag and the server's role.
const headSQL = `SELECT tag, pg_is_in_recovery(), current_setting('transaction_read_only')::boolean FROM margay_head`

// loadSQL returns the server's role and the rows after a commit, or all rows if that commit is unknown.
// The third column is the version that the result starts after.
const loadSQL = `
WITH since AS (
    SELECT coalesce(max(version), 0) AS version FROM (
        SELECT version, value FROM margay_rows WHERE kind = $1 AND key = $2 LIMIT 1
    ) c WHERE value->>'tag' = $3
)
SELECT (SELECT pg_is_in_recovery()), (SELECT current_setting('transaction_read_only')::boolean),
    (TABLE since), kind, key, value::text FROM margay_rows
WHERE version > (TABLE since) AND version <= (SELECT version FROM margay_head)`

func load(ctx context.Context, conn *connection, since store.Head) (rows []store.Row, full bool, err error) {
	var tag *string
	var standby, readOnly bool
	switch err := conn.query(ctx, queryTimeout, into(&tag, &standby, &readOnly), headSQL); {
	case err != nil:
		return nil, false, err
	case tag == nil:
		return nil, false, errInconsistent
	case standby:
		return nil, false, errStandby
	case *tag == since.Tag:
		return nil, false, nil
	}
	var after int64
	err = conn.query(ctx, bulkTimeout, func(result pgx.Rows) error {
		var r store.Row
		err := result.Scan(&standby, &readOnly, &after, &r.Kind, &r.Key, &r.Value)
		rows = append(rows, r)
		return err
	}, loadSQL, store.KindCommit, store.NumberKey(since.Version), since.Tag)
	full = after == 0
	switch {
	case err != nil:
		return nil, false, err
	case standby:
		return nil, false, errStandby
	case len(rows) == 0 && *tag != "":
		return nil, false, errInconsistent
	case full && readOnly && since.Version != 0:
		return nil, false, errOtherHistory
	}
	return rows, full, nil
}
