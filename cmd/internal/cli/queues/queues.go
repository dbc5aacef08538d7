// SPDX-License-Identifier: Apache-2.0

// Package queues implements the commands for a queue's messages, calls, consumer groups, dead
// letters and schedules. Package logs has those that create, change and delete a queue.
package queues

import (
	"github.com/spf13/cobra"

	"margay.dev/broker"
	"margay.dev/cmd/internal/cli/family"
	"margay.dev/cmd/internal/cli/publish"
	"margay.dev/cmd/internal/cli/records"
	"margay.dev/cmd/internal/cli/registries"
)

type app struct {
	*family.Base
	records *records.Printer
	source  *publish.Source

	schedules broker.ScheduleRules
}

// Commands returns the package's top-level commands.
func Commands(base *family.Base, records *records.Printer, encoders *registries.Schemas, source *publish.Source) []*cobra.Command {
	a := &app{Base: base, records: records, source: source}
	return []*cobra.Command{
		a.queueCommand(),
		encoders.Encodable(a.pushCommand()),
		encoders.Encodable(a.callCommand()),
		a.replyCommand(),
		records.Decodable(a.consumeCommand()),
		a.workCommand(),
		a.groupCommand(),
		a.deadLetterCommand(),
		a.scheduleCommand(),
	}
}
