// SPDX-License-Identifier: Apache-2.0

package systems

import (
	"path/filepath"
	"slices"

	"margay.dev/bench/internal/launch"
)

func (b Binaries) kafka(l Load, where, args []string) launch.Command {
	return launch.Command{Argv: slices.Concat([]string{b.path("kafka"), "--workload", l.Workload}, l.flags(), where, args)}
}

// MargayKafka is franz-go against three brokers, which bench/kafka starts.
func (b Binaries) MargayKafka(l Load, args ...string) Job {
	return Job{Drive: func(dir string, _ *launch.Server) launch.Command {
		return b.kafka(l, []string{"-margay", b.path("margay"), "-dir", filepath.Join(dir, "data")}, args)
	}}
}

// Kafka is franz-go against a running cluster. brokers holds its addresses, separated by commas.
func (b Binaries) Kafka(brokers string, l Load, args ...string) Job {
	return Job{Drive: func(string, *launch.Server) launch.Command { return b.kafka(l, []string{"-brokers", brokers}, args) }}
}
