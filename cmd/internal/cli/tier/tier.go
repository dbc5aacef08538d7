// SPDX-License-Identifier: Apache-2.0

// Package tier implements `margay tier`, which checks, lists, prunes and recovers what tiered
// streams keep in an object store.
package tier

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/family"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

type app struct{ *family.Base }

// Commands returns the package's top-level commands.
func Commands(base *family.Base) []*cobra.Command {
	a := &app{Base: base}
	return []*cobra.Command{a.tierCommand()}
}

func (a *app) tierCommand() *cobra.Command {
	var req control.TierClaimRequest
	claim := &cobra.Command{
		Use:   "claim",
		Short: "Make this cluster the owner of the store in tier.url",
		Long: `Brokers upload to a store, and delete from it, only if its OWNER object names their cluster. This
command has one broker write that object. Every broker that is up then writes, lists, reads and deletes
a small object, and the command reports those that fail. It can be repeated.

A restored cluster is a new owner. It reads the old owner's store, but changes nothing there until it
claims the store with --force. Do that only once the old cluster is permanently stopped: the new owner
deletes objects by its own retention.`,
		Example:     command.Examples("tier claim", "", "--force"),
		Args:        cobra.NoArgs,
		Annotations: command.Writes(),
		PreRun:      func(cmd *cobra.Command, _ []string) { a.Global.AllowMoreTime(cmd) },
	}
	claim.Flags().BoolVar(&req.Force, "force", false, "take the store from another owner, or begin an empty one although streams are tiered")
	return command.Parent("tier", "Manage the store of tiered streams, and recover from it",
		a.tierListCommand(), a.tierRecoverCommand(), a.acceptLossCommand(), a.tierPruneCommand(),
		a.Conn.OnCluster(claim, func(ctx context.Context, c connect.Call) error {
			claimed, err := c.Client.ClaimTier(ctx, req)
			if errors.Is(err, code.BadRequest) { // the brokers test the store after the claim
				return &exit.Error{
					Err:  err,
					Data: "no record was changed; with --force or on a store without an owner, the claim may have been written",
					Do:   "correct the cause, and repeat the command",
				}
			}
			if err != nil {
				return err
			}
			text := fmt.Sprintf("claimed %s; %s can use it", claimed.Store, human.Count(len(claimed.Brokers), "broker"))
			return a.PrintOutcome(claimed, claimed.Store, text)
		}))
}
