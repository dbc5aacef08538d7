// SPDX-License-Identifier: Apache-2.0

package shard

// Format is a cluster's format version. The core's tests repeat the numbers, because it may not import wire/control.
type Format int

// The versions that change what a core stores.
const (
	FormatFields          Format = 4
	FormatSchedules       Format = 5
	FormatVerdicts        Format = 7
	FormatGroupFilters    Format = 7
	FormatErrorReplies    Format = 8
	FormatUnmatched       Format = 8
	FormatTemporaryGroups Format = 8
	FormatThrottles       Format = 9
	FormatNewest                 = FormatThrottles
)

// AtFormat returns cfg for a cluster at a format version, which the test may change at any time. Only a
// test whose subject is an older version needs it.
func AtFormat(version *Format, cfg Config) Config {
	from := func(needed Format) func() bool {
		return func() bool { return *version >= needed }
	}
	cfg.Fields = from(FormatFields)
	cfg.Schedules = from(FormatSchedules)
	cfg.Verdicts = from(FormatVerdicts)
	cfg.Filters = from(FormatGroupFilters)
	cfg.QueueRules = from(FormatErrorReplies)
	cfg.Throttles = from(FormatThrottles)
	return cfg
}

// WithDefaultFormat returns cfg at the newest format version, unless it comes from [AtFormat].
func WithDefaultFormat(cfg Config) Config {
	if cfg.Fields != nil && cfg.Throttles != nil {
		return cfg
	}
	return AtFormat(new(FormatNewest), cfg)
}

// NewTestCore is [New] with [WithDefaultFormat].
func NewTestCore(cfg Config) *Core { return New(WithDefaultFormat(cfg)) }
