// SPDX-License-Identifier: Apache-2.0

// Package kafka implements the commands for Kafka's groups and transactions, and `margay
// kafka-import`. Package kafkaimport does the import's work.
package kafka

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/family"
)

type app struct{ *family.Base }

// Commands returns the package's top-level commands.
func Commands(base *family.Base) []*cobra.Command {
	a := &app{Base: base}
	return []*cobra.Command{
		a.kafkaGroupCommand(),
		a.kafkaTransactionCommand(),
		a.kafkaImportCommand(),
	}
}
