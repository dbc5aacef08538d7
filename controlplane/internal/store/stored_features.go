// SPDX-License-Identifier: Apache-2.0

package store

import (
	"margay.dev/controlplane/catalog"
	"margay.dev/wire/control"
)

// This file reads the format version of the catalogs and exports of releases 0.7 and 0.8, which have no row
// featureFormat. Later releases up to 0.13 have none either while the version is below 4.

// Keys of the rows of kindFeature that only imply a version.
const (
	featureElections = "elections" // release 0.7 and later; implies version 2
	featureGrowth    = "growth"    // release 0.8 and later; implies version 3
)

// impliedFormat returns the version that a row of kindFeature implies by its key.
func impliedFormat(key string) (control.Format, error) {
	switch key {
	case featureElections:
		return control.FormatElections, nil
	case featureGrowth, featureTransactions:
		return control.FormatTransactions, nil
	}
	return 0, catalog.ErrNewer
}

// ExportedFormat returns the version that a release must support to restore an export. Release 0.8 exports
// only the rows that imply it.
func ExportedFormat(e *control.CatalogExport) control.Format {
	if hasFeature(e, featureGrowth) || HasTransactions(e) {
		return max(e.Format, control.FormatTransactions)
	}
	return max(e.Format, control.FormatBase)
}
