// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// settingsText lists the settings that an update of a group sets, by their names in the REST API. Those that
// can delete messages come first, so that a cut leaves them. Of a filter it gives only the number of parts,
// because keys are contents.
func settingsText(s *batch.GroupSettings, keep batch.GroupFields) string {
	var texts []string
	add := func(name string, value any) { texts = append(texts, fmt.Sprintf("%s=%v", name, value)) }
	addUnlessKept := func(field batch.GroupFields, name string, value any) {
		if keep&field == 0 {
			add(name, value)
		}
	}
	if s.DeleteAfter != nil {
		add("delete_after", durationText(*s.DeleteAfter))
	}
	if s.Filter != nil {
		add("filter_parts", s.Filter.Len())
	}
	if s.Throttle != nil {
		texts = append(texts, throttleTexts(s.Throttle)...)
	}
	order := "none"
	if s.OrderByKey {
		order = "key"
	}
	backoff := make([]string, len(s.Backoff))
	for i, us := range s.Backoff {
		backoff[i] = durationText(us)
	}
	addUnlessKept(batch.GroupDeadExpired, "dead_letter_expired", s.DeadExpired)
	addUnlessKept(batch.GroupMaxAttempts, "max_attempts", s.MaxAttempts)
	addUnlessKept(batch.GroupMaxDead, "max_dead_letters", s.MaxDead)
	addUnlessKept(batch.GroupAckWait, "ack_wait", durationText(s.AckWait))
	addUnlessKept(batch.GroupOrderByKey, "order", order)
	addUnlessKept(batch.GroupFairKeys, "fair_keys", s.FairKeys)
	addUnlessKept(batch.GroupPriorityAge, "priority_age", durationText(s.PriorityAge))
	addUnlessKept(batch.GroupBackoff, "backoff", cmp.Or(strings.Join(backoff, "+"), "none"))
	return strings.Join(texts, " ")
}

func throttleTexts(t *batch.Throttle) []string {
	if t.IsZero() {
		return []string{"throttle=none"}
	}
	return append(limitTexts("", t.Group), limitTexts("key_", t.Key)...)
}

func limitTexts(prefix string, l batch.ThrottleLimits) (texts []string) {
	if l.MaxRunning > 0 {
		texts = append(texts, fmt.Sprintf("%smax_running=%d", prefix, l.MaxRunning))
	}
	if l.Rate > 0 {
		texts = append(texts, fmt.Sprintf("%srate=%d/%s", prefix, l.Rate, durationText(l.Period)))
	}
	if l.Burst > 0 {
		texts = append(texts, fmt.Sprintf("%sburst=%d", prefix, l.Burst))
	}
	return texts
}

func durationText(us uint64) string {
	return control.Duration(time.Duration(us) * time.Microsecond).String()
}
