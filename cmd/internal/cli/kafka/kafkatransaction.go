// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/control"
)

func (a *app) kafkaTransactionCommand() *cobra.Command {
	k := &kafkaScope{app: a}
	return k.parent("kafka-transaction", "List and abort the open transactions of Kafka producers", k.listTransactionsCommand(), k.abortCommand())
}

func (k *kafkaScope) listTransactionsCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List the unfinished Kafka transactions of a namespace, oldest first",
		Example: "  margay kafka-transaction list\n  margay kafka-transaction list --namespace acme/prod --output json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return k.run(cmd, func(c *control.Client, tenant, namespace string) error {
				all, incomplete, err := c.KafkaTransactions(cmd.Context(), tenant, namespace)
				if err == nil {
					err = terminal.PrintItems(k.Terminal, all, "ID STATE AGE TIMEOUT TOPICS GROUPS", transactionRow)
				}
				if err == nil && incomplete {
					return &exit.Error{
						Err: errors.New("the list is incomplete: a transaction coordinator did not respond"), Code: exit.Unreachable,
						Do: "check the brokers with `margay status`, and try again",
					}
				}
				return err
			})
		},
	}
}

func transactionRow(t control.KafkaTransaction) []any {
	var topics, groups []string
	for _, topic := range t.Topics {
		topics = append(topics, topic.Topic)
	}
	for _, g := range t.Groups {
		groups = append(groups, human.Printable(g))
	}
	seconds := func(n float64) string { return (time.Duration(n) * time.Second).String() }
	return []any{human.Printable(t.ID), t.State, seconds(t.AgeSeconds), seconds(t.TimeoutSeconds), strings.Join(topics, ","), strings.Join(groups, ",")}
}

func (k *kafkaScope) abortCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "abort ID",
		Short: "Abort the open transaction of a transactional id, and fence its producer",
		Long: `Abort the transaction that the producer with this transactional.id has open. Its records and offsets
are discarded within seconds. The producer gets a fatal error, and a new one may then use the id.

A transaction that is already committing cannot be aborted.`,
		Example:     "  margay kafka-transaction abort billing-0\n  margay kafka-transaction abort billing-0 --namespace acme/prod",
		Args:        cobra.ExactArgs(1),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, args []string) error {
			id := args[0]
			if id == "" {
				return exit.Misuse("the transactional id is empty")
			}
			return k.run(cmd, func(c *control.Client, tenant, namespace string) error {
				if err := c.AbortKafkaTransaction(cmd.Context(), tenant, namespace, id); err != nil {
					return err
				}
				return k.PrintOutcome(map[string]any{"aborted": id}, id, "The transaction of "+k.Bold(human.Printable(id))+" was aborted, and its producer is fenced")
			})
		},
	}
}
