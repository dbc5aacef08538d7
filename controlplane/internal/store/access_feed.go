// SPDX-License-Identifier: Apache-2.0

package store

import (
	"path"
	"slices"
	"strings"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// kindScraper takes the place of a row's kind for a metrics key, which [brokerapi.Access] lists by its hash.
const kindScraper = "scraper"

// reachesBrokers reports whether a table is part of [brokerapi.Access].
func reachesBrokers(kind string) bool { return kind == kindQuota || kind == kindRevocation }

// AccessSince returns what changed in the Access after a version for which [State.Since] is not full.
func (st *State) AccessSince(after uint64) *brokerapi.AccessDiff {
	var changed []rowID
	for _, d := range slices.Backward(st.journal) {
		if d.to <= after {
			break
		}
		changed = append(changed, d.access...)
	}
	return st.accessDiff(changed)
}

// accessDiff returns the current values of the entries that some rows stand for.
func (st *State) accessDiff(rows []rowID) *brokerapi.AccessDiff {
	diff := &brokerapi.AccessDiff{Revoked: map[string]bool{}, Quotas: map[string]*control.Quota{}, Scrapers: map[string]*time.Time{}}
	for _, row := range rows {
		tenant, name, _ := strings.Cut(row.key, "/")
		switch row.kind {
		case kindRevocation:
			diff.Revoked[name] = st.Revoked(name)
		case kindQuota:
			var limits *control.Quota
			if q := st.Quotas.Of(tenant)[name].Spec; q != (control.Quota{}) {
				limits = &q
			}
			diff.Quotas[path.Join(tenant, name)] = limits
		case kindScraper:
			var expiry *time.Time
			if at, ok := st.scrapers[row.key]; ok {
				expiry = &at
			}
			diff.Scrapers[row.key] = expiry
		}
	}
	return diff
}
