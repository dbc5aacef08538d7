// SPDX-License-Identifier: Apache-2.0

package logs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	// keySearchLimit is how long the command waits for the brokers to read a log. They keep their progress.
	keySearchLimit = 30 * time.Minute
	keySearchPause = 100 * time.Millisecond
)

func (a *app) keyPlacementCommand() *cobra.Command {
	return command.Parent("key-placement", "Show or correct whether a log's keys are scattered over its shards", &cobra.Command{
		Use:   "show LOG",
		Short: "Search a log for keys outside their home shards",
		Long: `Show whether the log's keys count as being in their home shards, or as scattered. Also count the
records outside their home shard whose origin is not stored. The brokers may have to read the whole log.`,
		Example: "  margay key-placement show orders\n  margay key-placement show shop/orders --output json",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.onKeyPlacement(cmd.Context(), args[0], "")
		},
	}, &cobra.Command{
		Use:   "set LOG home|scattered",
		Short: "Declare a log's keys scattered, or undo a wrong placement",
		Long: `State who stored the keys that are outside their home shards.

  scattered  A Kafka producer did. Reads by key then ask every shard, and conditions, counters and
             watches are refused.
  home       Native publishers did, with shard keys. Conditions, counters and watches then work, in the
             home shard.

"home" is refused if stored data shows that a Kafka producer has misplaced keys. Every shard must be
available; after a failure, run the command again.`,
		Example:     "  margay key-placement set orders home\n  margay key-placement set shop/orders scattered",
		Args:        cobra.ExactArgs(2),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[1] != control.KeysHome && args[1] != control.KeysScattered {
				return exit.Misuse("placement %q: want home or scattered", args[1])
			}
			return a.onKeyPlacement(cmd.Context(), args[0], args[1])
		},
	})
}

// onKeyPlacement prints a log's placement, after setting it unless keys is empty.
func (a *app) onKeyPlacement(ctx context.Context, name, keys string) error {
	return a.Conn.WithLog(name, func(c *control.Client, tenant, namespace, log string) error {
		ask := func() (control.KeyPlacement, error) {
			if keys == "" {
				return c.KeyPlacement(ctx, tenant, namespace, log)
			}
			return c.SetKeyPlacement(ctx, tenant, namespace, log, keys)
		}
		stop := a.LongProgress(func() string { return "the brokers are reading the log" })
		p, err := ask()
		for began := time.Now(); errors.Is(err, code.Opening) && time.Since(began) < keySearchLimit; {
			time.Sleep(keySearchPause) // the next request notices a cancellation
			p, err = ask()
		}
		stop()
		if err != nil {
			return err
		}
		return a.PrintOutcome(p, p.Keys, describeKeyPlacement(a.Bold(name), p))
	})
}

func describeKeyPlacement(name string, p control.KeyPlacement) string {
	text := name + ": home. Requests by key use the key's home shard"
	if p.Keys == control.KeysScattered {
		text = name + ": scattered. Reads by key ask every shard; conditions, counters and watches are refused"
	}
	switch {
	case p.ByKafka:
		text += ". A Kafka producer has misplaced keys"
	case p.Unexplained > 0:
		text += fmt.Sprintf(". Records outside their home shard, from native shard keys or Kafka producers: %d", p.Unexplained)
	}
	return text
}
