// SPDX-License-Identifier: Apache-2.0

// Package human formats numbers, sizes, times and texts for a person to read. Its functions print
// nothing.
package human

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"margay.dev/internal/bytesize"
	"margay.dev/wire/control"
)

// Count formats a number with its noun.
func Count(n int, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return strconv.Itoa(n) + " " + thing + "s"
}

// Rate formats a rate for display, without decimals if it is large.
func Rate(v float64) string {
	if v == 0 || v >= 10 {
		return strconv.FormatFloat(v, 'f', 0, 64)
	}
	return strconv.FormatFloat(v, 'f', 1, 64)
}

// Figure formats a measured number, or returns [Unknown] if n is nil.
func Figure(n *int64) string {
	if n == nil {
		return Unknown
	}
	return strconv.FormatInt(*n, 10)
}

// Unknown stands for a figure that could not be measured.
const Unknown = "?"

// Estimate formats a number, after a tilde unless it is exact.
func Estimate(n uint64, exact bool) string {
	if exact {
		return Digits(n)
	}
	return "~" + Digits(n)
}

// RoundSize formats a size for display.
func RoundSize(n int64) string { return bytesize.Round(n) }

// Measurement explains why the usage of subject is not current.
func Measurement(subject string, m control.Measurement) string {
	state := m.State
	if m.State == control.UsageStale {
		state += " (as of " + m.MeasuredAt.Local().Format(time.DateTime) + ")"
	}
	return fmt.Sprintf("the usage of %s is %s: %s", subject, state, m.Reason)
}

// KafkaLag formats a Kafka group's lag, and marks a lower bound.
func KafkaLag(g *control.KafkaGroup) string {
	if g.LagIsLowerBound {
		return fmt.Sprint(">=", g.Lag)
	}
	return fmt.Sprint(g.Lag)
}

// Blocked describes a processor's blocked shards in one line, or returns "" if there are none. first is the
// block of the first shard, or nil if that is unknown.
func Blocked(shards []uint32, first *control.ProcessorBlock) string {
	const maxReason = 120
	if len(shards) == 0 {
		return ""
	}
	text := fmt.Sprint("shard ", shards[0])
	if first != nil {
		reason := []rune(first.Reason)
		if len(reason) > maxReason {
			reason = append(reason[:maxReason], '…')
		}
		text += fmt.Sprintf(" at offset %d: %s", first.Offset, string(reason))
	}
	if len(shards) > 1 {
		text += " (and " + Count(len(shards)-1, "more shard") + ")"
	}
	return text
}

// Digits formats a number in decimal.
func Digits(n uint64) string { return strconv.FormatUint(n, 10) }

// FirstFew joins up to three texts and counts the others.
func FirstFew(texts []string) string {
	const shown = 3
	if len(texts) > shown {
		texts = append(texts[:shown:shown], fmt.Sprintf("and %d more", len(texts)-shown))
	}
	return strings.Join(texts, "; ")
}

// Printable quotes a text from a Kafka client if it could disturb a terminal or a table.
func Printable(s string) string {
	if strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(s)
	}
	return s
}

// Pasted returns key if it is safe to paste into a shell, and otherwise a placeholder.
func Pasted(key string) string {
	if strings.ContainsFunc(key, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("/._-:@", r)
	}) || strings.HasPrefix(key, "-") {
		return "KEY"
	}
	return key
}

// TimeOr formats t, or returns absent if it is zero.
func TimeOr(t time.Time, absent string) string {
	if t.IsZero() {
		return absent
	}
	return t.Format(time.RFC3339)
}

// LifeLeft formats the remaining time, rounded up so that it never shows as zero.
func LifeLeft(d time.Duration) string {
	unit := time.Second
	if d <= time.Second {
		unit = time.Millisecond
	}
	return control.Duration(max((d + unit - 1).Truncate(unit), unit)).String()
}
