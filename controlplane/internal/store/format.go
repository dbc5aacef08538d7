// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"slices"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Keys of the rows of kindFeature. A release refuses a catalog with a key that it does not know.
const (
	featureTransactions = "transactions" // sets [State.Transactions]
	featureFormat       = "format"       // holds the version
)

var formatRowID = rowID{kindFeature, featureFormat}

type featureRow struct {
	Since time.Time `json:"since"`
	// Version and Next are [State.Format] and [State.NextFormat], in the row featureFormat only.
	Version control.Format `json:"version,omitempty"`
	Next    control.Format `json:"next,omitempty"`
	// LostLogs is [State.LostLogs], in the row featureFormat only. Unlike [Meta], that row is exported, and
	// a release that lacks the field does not rewrite it in normal operation.
	LostLogs bool `json:"lost_logs,omitempty"`
}

// formats returns the version and the next version that the row with a key implies.
func (f featureRow) formats(key string, readable control.FormatRange) (version, next control.Format, err error) {
	if key != featureFormat {
		version, err = impliedFormat(key)
		return version, 0, err
	}
	if err := readable.Check(max(f.Version, f.Next)); err != nil {
		return 0, 0, fmt.Errorf("%w: the catalog %w", catalog.ErrNewer, err)
	}
	return f.Version, f.Next, nil
}

func (st *State) decodeFeature(r Row) (func(), error) {
	var row featureRow
	read, err := decoded(r, func(f featureRow) { row = f })
	if err != nil {
		return nil, err
	}
	read()
	version, next, err := row.formats(r.Key, st.readable)
	return func() {
		st.Format = max(st.Format, version)
		if r.Key == featureFormat {
			st.NextFormat = next
			st.LostLogs = row.LostLogs
		}
		st.Transactions = st.Transactions || r.Key == featureTransactions
	}, err
}

// RequiredFormat returns the version that a process must support to take part in the cluster.
func (st *State) RequiredFormat() control.Format { return max(st.Format, st.NextFormat) }

// maxUnsharedDedupIDs is the highest max_dedup_ids that release 0.14 accepts.
const maxUnsharedDedupIDs = 2_000_000

// CheckLogFormat refuses settings that need a higher format version.
func (st *State) CheckLogFormat(l *control.Log) error {
	// A broker of release 0.14 would open an added shard without the queue's groups, and a worker of that release
	// would never read it. An unfinished rise is not enough, because such workers may still be connected.
	if l.FirstShards != 0 && l.IsQueue() && st.Format < control.FormatSharedIDs {
		return code.New(code.Unsupported, "adding shards to a queue needs format version %d: run `margay format raise %[1]d --yes`",
			control.FormatSharedIDs)
	}
	if l.MaxDedupIDs > maxUnsharedDedupIDs && st.RequiredFormat() < control.FormatSharedIDs {
		return code.New(code.Unsupported, "max_dedup_ids above %d needs format version %d: run `margay format raise %[2]d --yes`",
			maxUnsharedDedupIDs, control.FormatSharedIDs)
	}
	return nil
}

// RaiseFormat sets [State.Format] and [State.NextFormat] to at least the given versions. Pass zero to
// leave either as it is. A transaction must call it at most once with effect.
func (tx *Tx) RaiseFormat(version, next control.Format) {
	version, next = max(version, tx.Format), max(next, tx.NextFormat)
	if next <= version {
		next = 0
	}
	if version == tx.Format && next == tx.NextFormat {
		return
	}
	tx.writes[formatRowID] = featureRow{Since: tx.now, Version: version, Next: next, LostLogs: tx.LostLogs}
}

// NoteLostLogs sets [State.LostLogs]. If the transaction calls [Tx.RaiseFormat], it must do that first.
func (tx *Tx) NoteLostLogs() {
	row, raised := tx.writes[formatRowID].(featureRow)
	if !raised {
		row = featureRow{Since: tx.now, Version: tx.Format, Next: tx.NextFormat}
	}
	row.LostLogs = true
	tx.writes[formatRowID] = row
}

// HasLostLogs returns [State.LostLogs] of the catalog that an export describes.
func HasLostLogs(e *control.CatalogExport) (bool, error) {
	st, err := exportedState(e)
	if err != nil {
		return false, err
	}
	return st.LostLogs, nil
}

// EnableTransactions sets [State.Transactions].
func (tx *Tx) EnableTransactions() {
	if !tx.Transactions {
		tx.writes[rowID{kindFeature, featureTransactions}] = featureRow{Since: tx.now}
	}
}

// HasTransactions reports whether an export is of a cluster that has used Kafka transactions.
func HasTransactions(e *control.CatalogExport) bool { return hasFeature(e, featureTransactions) }

func hasFeature(e *control.CatalogExport, key string) bool {
	return slices.ContainsFunc(e.Rows, func(r control.CatalogRow) bool { return r.Kind == kindFeature && r.Key == key })
}
