// SPDX-License-Identifier: Apache-2.0

package usage

import (
	"strings"

	"margay.dev/broker/internal/accounting/quota"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// quotaUse adds up the fraction of each limit that this broker uses.
type quotaUse struct {
	access *brokerapi.Access // may be nil
	ratios gauge             // by scope and limit
}

// each calls f with the quotas that apply to a log, or with that of a tenant.
func (u *quotaUse) each(name string, f func(scope string, q control.Quota)) {
	if u.access == nil {
		return
	}
	tenant, _, isLog := strings.Cut(name, "/")
	if f(tenant, u.access.Quotas[tenant]); isLog {
		f(name, u.access.Quotas[name])
	}
}

func (u *quotaUse) add(scope, name string, used float64, limit int64) {
	if limit > 0 {
		u.ratios[series{scope, name}] += used / float64(limit)
	}
}

func (u *quotaUse) addShard(log string, s *brokerapi.ShardUsage) {
	u.each(log, func(scope string, q control.Quota) {
		u.add(scope, "stored_bytes", float64(s.LiveBytes), q.StoredBytes)
		if s.Shard.Shard == 0 { // so that one broker counts the log
			u.add(scope, "logs", 1, q.Logs)
		}
	})
}

func (u *quotaUse) addClients(traffic map[string]quota.Traffic, connections map[string]int64) {
	for log, t := range traffic {
		u.each(log, func(scope string, q control.Quota) {
			u.add(scope, "bytes_in", t.Rates[0], q.BytesIn)
			u.add(scope, "records_in", t.Rates[1], q.RecordsIn)
			u.add(scope, "bytes_out", t.Rates[2], q.BytesOut)
			u.add(scope, "records_out", t.Rates[3], q.RecordsOut)
		})
	}
	for tenant, n := range connections {
		u.each(tenant, func(scope string, q control.Quota) { u.add(scope, "connections", float64(n), q.Connections) })
	}
}
