// SPDX-License-Identifier: Apache-2.0

package catalog

import "margay.dev/wire/control"

// ManyLogs is the most logs that a request for a short page may examine. With more, it depends on what
// the latest sample of the history has found.
const ManyLogs = 1000

// Survey is what one sample has found out about all logs. It leaves out the system logs, except in Unwell.
type Survey struct {
	Logs       []control.LogSummary // with their usage, in order of name
	Consumers  []control.ConsumerLag
	Incomplete []string                // logs that may have further consumers, in order
	Unwell     []control.ShardDocument // shards that are not online, the worst first
}
