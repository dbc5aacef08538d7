// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/wire/control"
)

// Keys of the rows of kindFeature. A release refuses a catalog with a key that it does not know. The
// versions up to [control.FormatTransactions] are stored in rows that their releases know, so that those
// can still serve the catalog.
const (
	featureElections    = "elections"    // implies [control.FormatElections]
	featureGrowth       = "growth"       // implies [control.FormatTransactions]
	featureTransactions = "transactions" // the same, and sets [State.Transactions]
	featureFormat       = "format"       // holds any later version
)

type featureRow struct {
	Since time.Time `json:"since"`
	// Version and Next are [State.Format] and [State.NextFormat], in the row featureFormat only.
	Version control.Format `json:"version,omitempty"`
	Next    control.Format `json:"next,omitempty"`
}

// formats returns the version and the next version that the row with a key implies.
func (f featureRow) formats(key string) (version, next control.Format, err error) {
	switch key {
	case featureElections:
		return control.FormatElections, 0, nil
	case featureGrowth, featureTransactions:
		return control.FormatTransactions, 0, nil
	case featureFormat:
		if err := control.ReadableFormats().Check(max(f.Version, f.Next)); err != nil {
			return 0, 0, fmt.Errorf("%w: the catalog %w", catalog.ErrNewer, err)
		}
		return f.Version, f.Next, nil
	}
	return 0, 0, catalog.ErrNewer
}

func (st *State) decodeFeature(r Row) (func(), error) {
	var row featureRow
	read, err := decoded(r, func(f featureRow) { row = f })
	if err != nil {
		return nil, err
	}
	read()
	version, next, err := row.formats(r.Key)
	return func() {
		st.Format = max(st.Format, version)
		if r.Key == featureFormat {
			st.NextFormat = next
		}
		st.Transactions = st.Transactions || r.Key == featureTransactions
	}, err
}

// RequiredFormat returns the version that a process must support to take part in the cluster.
func (st *State) RequiredFormat() control.Format { return max(st.Format, st.NextFormat) }

// RequiredFormat is [State.RequiredFormat] of the cached state, and at least [control.FormatBase].
func (s *Store) RequiredFormat() (version control.Format) {
	s.Cached(func(st *State) { version = st.RequiredFormat() })
	return max(version, control.FormatBase)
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
	// An export lacks the first row, and a cluster of release 0.8 may have the second without the first.
	if version >= control.FormatElections {
		tx.writes[rowID{kindFeature, featureElections}] = featureRow{Since: tx.now}
	}
	if version >= control.FormatTransactions {
		tx.writes[rowID{kindFeature, featureGrowth}] = featureRow{Since: tx.now}
	}
	if max(version, next) > control.FormatTransactions {
		tx.writes[rowID{kindFeature, featureFormat}] = featureRow{Since: tx.now, Version: version, Next: next}
	}
}

// EnableTransactions sets [State.Transactions]. The caller has checked the format version.
func (tx *Tx) EnableTransactions() {
	if !tx.Transactions {
		tx.writes[rowID{kindFeature, featureTransactions}] = featureRow{Since: tx.now}
	}
}

// HasTransactions reports whether an export is of a cluster that has used Kafka transactions.
func HasTransactions(e *control.CatalogExport) bool { return hasFeature(e, featureTransactions) }

// ExportedFormat returns the version that a release must support to restore an export. The control
// planes of earlier releases export only the rows that imply it.
func ExportedFormat(e *control.CatalogExport) control.Format {
	if hasFeature(e, featureGrowth) || HasTransactions(e) {
		return max(e.Format, control.FormatTransactions)
	}
	return max(e.Format, control.FormatBase)
}

func hasFeature(e *control.CatalogExport, key string) bool {
	for _, r := range e.Rows {
		if r.Kind == kindFeature && r.Key == key {
			return true
		}
	}
	return false
}
