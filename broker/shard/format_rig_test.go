// SPDX-License-Identifier: Apache-2.0

package shard

import "margay.dev/wire/control"

// AtFormat returns cfg for a cluster at a format version, which the test may change at any time. Only a
// test whose subject is an older version needs it.
func AtFormat(version *control.Format, cfg Config) Config {
	from := func(needed control.Format) func() bool {
		return func() bool { return *version >= needed }
	}
	cfg.Fields = from(control.FormatFields)
	cfg.Schedules = from(control.FormatSchedules)
	cfg.Verdicts = from(control.FormatVerdicts)
	cfg.Filters = from(control.FormatGroupFilters)
	cfg.QueueRules = from(control.FormatErrorReplies)
	cfg.Throttles = from(control.FormatThrottles)
	return cfg
}

// WithDefaultFormat returns cfg at the newest format version, unless it comes from [AtFormat].
func WithDefaultFormat(cfg Config) Config {
	if cfg.Fields != nil && cfg.Throttles != nil {
		return cfg
	}
	return AtFormat(new(control.NewestFormat()), cfg)
}

// NewTestCore is [New] with [WithDefaultFormat].
func NewTestCore(cfg Config) *Core { return New(WithDefaultFormat(cfg)) }
