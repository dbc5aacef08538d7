// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"strings"

	"margay.dev/internal/audit"
	"margay.dev/wire/control"
)

// setting is a name and its value, as an audit entry shows them.
type setting struct {
	name  string
	value any
}

// auditedSettings lists the settings whose values an audit entry may show. It omits those that hold free text.
// The settings that can delete records come first, so that a cut leaves them.
func auditedSettings(l *control.Log) []setting {
	document := control.NewLogDocument(l)
	var first, rest []setting
	for _, s := range control.LogSettings() {
		switch shown := (setting{s.Name, s.Text(&document)}); {
		case s.Type == control.SettingText:
		case s.CanLose():
			first = append(first, shown)
		default:
			rest = append(rest, shown)
		}
	}
	return append(first, rest...)
}

// withChangedSettings adds to a request's entry the settings that the transaction changes. It compares rows,
// so the entry holds nothing that the catalog would not.
func (tx *Tx) withChangedSettings(e control.AuditEntry) control.AuditEntry {
	var changed []string
	for id, value := range tx.writes {
		switch row := value.(type) {
		case logRow:
			if old, exists := tx.Logs[row.ID]; exists && !row.Deleted {
				next := row.log()
				changed = append(changed, differences(auditedSettings(&old.Log), auditedSettings(&next.Log))...)
			}
		case Record[control.AuditRetention]:
			changed = append(changed, differences(retentionSettings(tx.AuditRetention()), retentionSettings(row.Spec))...)
		case Record[control.Quota]:
			tenant, name, _ := strings.Cut(id.key, "/")
			old := tx.Quotas.Of(tenant)[name].Spec
			changed = append(changed, differences(quotaSettings(old), quotaSettings(row.Spec))...)
		}
	}
	if len(changed) > 0 {
		e.Detail = audit.CleanDetail(strings.Join(changed, " "))
	}
	return e
}

func retentionSettings(r control.AuditRetention) []setting {
	return []setting{{"max_age", r.MaxAge}, {"max_entries", r.MaxEntries}}
}

func quotaSettings(q control.Quota) []setting {
	return []setting{
		{"bytes_in", q.BytesIn},
		{"records_in", q.RecordsIn},
		{"bytes_out", q.BytesOut},
		{"records_out", q.RecordsOut},
		{"stored_bytes", q.StoredBytes},
		{"logs", q.Logs},
		{"connections", q.Connections},
	}
}

func differences(old, next []setting) (changed []string) {
	for i, s := range next {
		if s != old[i] {
			changed = append(changed, fmt.Sprintf("%s=%v", s.name, s.value))
		}
	}
	return changed
}
