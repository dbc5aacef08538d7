// SPDX-License-Identifier: Apache-2.0

package tierrecover

import (
	"fmt"
	"strings"
	"time"

	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// A restored catalog has the limits of its backup. If they were raised later, its retention would delete the
// objects that a recovery adds. So descriptions remember the higher limits of a store's earlier owners.

// limits are a stream's limits of retention. Zero means none.
type limits struct {
	MaxAge   time.Duration `json:"max_age"`
	MaxBytes int64         `json:"max_bytes"`
}

func limitsOf(l *control.Log) limits { return limits{l.MaxAge, l.MaxBytes} }

func higher[T ~int64](a, b T) T {
	if a == 0 || b == 0 {
		return 0
	}
	return max(a, b)
}

// raisedTo returns the higher of each limit. other may be nil.
func (l limits) raisedTo(other *limits) limits {
	if other == nil {
		return l
	}
	return limits{higher(l.MaxAge, other.MaxAge), higher(l.MaxBytes, other.MaxBytes)}
}

// exceededBy reports whether retention would delete the first of some rows.
func (l limits) exceededBy(rows []batch.TierRow, now time.Time) bool {
	if len(rows) == 0 {
		return false
	}
	var rest int64
	for _, row := range rows[1:] {
		rest += row.SegmentBytes
	}
	old := l.MaxAge > 0 && now.Sub(time.UnixMicro(rows[0].LastAppendTime)) > l.MaxAge
	return old || (l.MaxBytes > 0 && rest >= l.MaxBytes)
}

// outdatedLimits describes the loss by limits that are older than a history's last leader.
func outdatedLimits(inCluster bool) string {
	const loss = "retention would delete recovered records, by limits that may have been raised since: "
	if inCluster {
		return loss + "first check them with `margay stream info`"
	}
	return loss + "to recover it without limits, move its shard-N.json objects out of the store, and give its id"
}

// formerLimits returns the limits that the description which replaces d must remember, or nil. d may be nil.
func (d *description) formerLimits(writer tier.Owner) *limits {
	switch {
	case d == nil:
		return nil
	case d.Owner == writer: // its operator has chosen any lower limit
		return d.Former
	}
	return new(limitsOf(&d.Log).raisedTo(d.Former))
}

// lowerLimits describes the loss if a stream has lower limits than d knows of. d may be nil.
func (d *description) lowerLimits(l *control.Log) (losses []string) {
	if d == nil {
		return nil
	}
	// Its own settings count too, because the restored leader may not have replaced it yet.
	had := limitsOf(&d.Log).raisedTo(d.Former)
	var flags []string
	if higher(had.MaxAge, l.MaxAge) != l.MaxAge {
		flags = append(flags, fmt.Sprint("--max-age ", control.Duration(had.MaxAge)))
	}
	if higher(had.MaxBytes, l.MaxBytes) != l.MaxBytes {
		flags = append(flags, fmt.Sprint("--max-bytes ", had.MaxBytes))
	}
	if flags == nil {
		return nil
	}
	return []string{fmt.Sprintf("retention may delete recovered records, because the stream's limits were higher: first run `margay stream update %s %s`",
		l.FullName(), strings.Join(flags, " "))}
}
