// SPDX-License-Identifier: Apache-2.0

package brokerapi

import "margay.dev/wire/control"

// NeedFormatPath succeeds if the cluster has the version of a [NeedFormatRequest]. The response is empty.
// Release 0.13 reads this; delete it in the next release.
const NeedFormatPath = Prefix + "need-format"

// NeedFormatRequest asks whether the cluster has a format version.
type NeedFormatRequest struct {
	Version control.Format `json:"version"`
}

// MigratesHeader is in every response to a [Recovery]. If the instance cannot read its catalog yet, it shows
// that the instance will migrate the catalog, and not run an earlier format version.
const MigratesHeader = "Margay-Migrates"
