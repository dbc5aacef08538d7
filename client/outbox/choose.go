// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"context"
	"database/sql"
	"hash/maphash"
)

const (
	// maxRows bounds the rows of a round.
	maxRows = 1000
	// maxRowsOfKey bounds a key's rows in a round. Each takes a round trip, for which the next round waits.
	maxRowsOfKey = 100
	// maxScanned bounds the rows that a round examines, and so its memory for keys.
	maxScanned = 1_000_000
)

// declareSQL lists the waiting rows of the log $1, each with the bytes that pick its shard. A longer key
// than 4,096 bytes is rejected later.
//
// All pages of a cursor have one snapshot. With a statement for each page, a key's row could commit
// behind the scan, and its next row ahead of it.
const declareSQL = `DECLARE margay_waiting NO SCROLL CURSOR FOR
SELECT id, key IS NOT NULL, substring(coalesce(key, convert_to(dedup_id, 'UTF8')) FOR 4096)
FROM margay_outbox WHERE log = $1 AND error IS NULL ORDER BY id`

// fetchSQL returns a page of [maxRows] rows.
const fetchSQL = `FETCH 1000 FROM margay_waiting`

// listedRow is a row of [declareSQL].
type listedRow struct {
	id       int64
	keyed    bool
	shardKey sql.Null[[]byte]
}

func scanListed(rows *sql.Rows, l *listedRow) error { return rows.Scan(&l.id, &l.keyed, &l.shardKey) }

// choose returns the first rows that the round may publish, without their contents. It passes over the held
// rows and the surplus of a key, so that those do not fill the round. It takes no row of a key after it
// has passed over one.
func (r *round) choose(ctx context.Context, tx transaction) (rows []*row, _ error) {
	if _, err := tx.execute(ctx, declareSQL, r.log); err != nil {
		return nil, err
	}
	limit := int(*r.limit)
	seed := maphash.MakeSeed()
	used := map[uint64]uint8{} // how much of its limit each key has used
	for range maxScanned / maxRows {
		page, err := query(ctx, tx, scanListed, fetchSQL)
		if err != nil {
			return nil, err
		}
		for _, l := range page {
			shardKey := bytesOrNil(l.shardKey)
			p := position{id: l.id, shard: r.shardOf(ctx, shardKey)}
			if l.keyed {
				p.key = maphash.Bytes(seed, shardKey) | 1 // never noKey
			}
			switch {
			case r.held.covers(p):
				used[p.key] = maxRowsOfKey
			case p.key != noKey && used[p.key] == maxRowsOfKey:
				r.more = true
			case len(rows) < limit:
				used[p.key]++
				rows = append(rows, &row{position: p})
			default:
				r.more = true
			}
		}
		if len(page) < maxRows {
			break
		}
		if len(rows) == limit || (len(rows) > 0 && !r.mayScanFar) {
			r.more = true
			break
		}
		r.scannedFar = true
	}
	return rows, nil
}
