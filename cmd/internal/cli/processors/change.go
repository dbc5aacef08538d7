// SPDX-License-Identifier: Apache-2.0

package processors

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// changeTimeout is the default of --timeout for a change. It exceeds the control plane's own limit.
const changeTimeout = time.Minute

// changing prepares a command that changes a processor with the user's consent.
func (a *app) changing(cmd *cobra.Command) {
	cmd.Annotations = command.Writes()
	cmd.Long += "\n\nThe default of --timeout is one minute."
	cmd.PreRun = func(cmd *cobra.Command, _ []string) {
		if !cmd.Flags().Changed("timeout") {
			a.Global.Timeout = max(a.Global.Timeout, changeTimeout)
		}
	}
	terminal.AddYesFlag(cmd)
}

func (a *app) resumeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "resume CACHE --accept-loss",
		Short: "Pass a processor's blocks, and lose their records or effects",
		Long: `Pass one block in each blocked shard: skip its record, skip a gap in the input, or accept that effects
may be missing or repeated after a restore. The next bad record blocks the shard again.

A blocked shard is retried, so it needs no command once the cause is repaired. Without --accept-loss,
this command only shows what would be lost.`,
		Example: command.Examples("processor resume", "vehicles --accept-loss", "vehicles --shard 2 --accept-loss --yes"),
	}
	acceptLoss := cmd.Flags().Bool("accept-loss", false, "accept that records are skipped, or that effects are missing or repeated")
	shard := cmd.Flags().Uint32("shard", 0, "only this shard of the input (default: all that are blocked)")
	a.changing(cmd)
	return a.onProcessor(cmd, func(ctx context.Context, p control.Processor, doc *control.ProcessorDocument) error {
		blocked := doc.Blocked()
		if cmd.Flags().Changed("shard") {
			blocked = slices.DeleteFunc(blocked, func(s control.ProcessorShard) bool { return s.Shard != *shard })
		}
		request, err := a.planResume(doc, blocked)
		if err != nil {
			return err
		}
		blocks := human.Count(len(request.Blocks), "block")
		loss := fmt.Sprintf("accepts the loss at %s of processor %s", blocks, doc.Name)
		if !*acceptLoss {
			return &exit.Error{
				Err: fmt.Errorf("this permanently %s: confirm with --accept-loss", loss), Code: exit.Usage,
				Data: "nothing was changed", Do: "repair the cause, which `margay processor info` shows, or add --accept-loss",
			}
		}
		return a.WithConsent(cmd, loss, func() error {
			if err := p.Resume(ctx, request); err != nil {
				return err
			}
			if len(doc.Members) == 0 {
				a.Warn("no member is running, so the shards stay blocked until one starts")
			}
			text := fmt.Sprintf("processor %s of %s may now pass %s", a.Bold(doc.Name), a.Conn.Shown(doc.State), blocks)
			return a.PrintOutcome(map[string]any{"cache": doc.State, "resumed": doc.Name, "blocks": request.Blocks}, doc.Name, text)
		})
	})
}

// planResume reports what each block would lose, and returns the request for those that a resume can pass.
func (a *app) planResume(doc *control.ProcessorDocument, blocked []control.ProcessorShard) (control.ProcessorResume, error) {
	request := control.ProcessorResume{AcceptLoss: true}
	for _, s := range blocked {
		b := s.Blocked
		if b.Loss == "" {
			a.Warn("shard %d stays blocked (%s): %s", s.Shard, b.Reason, b.Remedy)
			continue
		}
		a.Warn("shard %d at offset %d (%s): a resume %s", s.Shard, b.Offset, b.Reason, b.Loss)
		request.Blocks = append(request.Blocks, control.ProcessorPosition{Shard: s.Shard, Offset: b.Offset})
	}
	if len(request.Blocks) == 0 {
		return request, &exit.Error{
			Err:  code.New(code.Conflict, "resume processor %s: no selected shard has a block that a resume can pass", doc.Name),
			Data: "nothing was changed", Do: "see `margay processor info`",
		}
	}
	return request, nil
}

func (a *app) resetCommand() *cobra.Command {
	return a.whileStopped(&cobra.Command{
		Use:   "reset CACHE",
		Short: "Delete a processor's states, and restart it at the earliest record",
		Long: `Store the pending effects, delete every state in CACHE, and move the processor to the earliest record
of its input. Stop all its members first. They then emit every effect again, so give them new outputs.
Records that retention has deleted are missing from the rebuilt states.`,
		Example: command.Examples("processor reset", "vehicles", "fleet/vehicles --yes"),
	}, "reset", control.Processor.Reset, func(doc *control.ProcessorDocument) string {
		return fmt.Sprintf("deletes every state in %s, and makes processor %s emit all its effects again", a.Conn.Shown(doc.State), doc.Name)
	})
}

func (a *app) deleteCommand() *cobra.Command {
	return a.whileStopped(&cobra.Command{
		Use:   "delete CACHE",
		Short: "Delete a processor and its position, and keep the states",
		Long: `Delete the processor's checkpoints in CACHE, and its cursor in the input. Stop all its members first.
The states stay, and no processor starts in CACHE until they are deleted. It then begins at the
earliest record, and so repeats every effect.`,
		Example: command.Examples("processor delete", "vehicles", "fleet/vehicles --yes"),
	}, "deleted", control.Processor.Delete, func(doc *control.ProcessorDocument) string {
		return fmt.Sprintf("deletes the position of processor %s, so that another start would process %s again", doc.Name, a.Conn.Shown(doc.Input))
	})
}

// whileStopped makes cmd apply a change that needs consent, and a processor without members. done is the
// change's past participle.
func (a *app) whileStopped(
	cmd *cobra.Command, done string, change func(control.Processor, context.Context) error, loss func(*control.ProcessorDocument) string,
) *cobra.Command {
	a.changing(cmd)
	cmd.Long += " If the command is interrupted or times out, repeat it."
	return a.onProcessor(cmd, func(ctx context.Context, p control.Processor, doc *control.ProcessorDocument) error {
		if n := len(doc.Members); n > 0 { // the server checks too, but only after the question
			return &exit.Error{
				Err:  code.New(code.Conflict, "%s processor %s: it has %s", cmd.Name(), doc.Name, human.Count(n, "running member")),
				Data: "nothing was changed", Do: "stop the members that `margay processor info` shows",
			}
		}
		return a.WithConsent(cmd, loss(doc), func() error {
			err := change(p, ctx)
			if errors.Is(err, code.Timeout) || errors.Is(err, code.OutcomeUnknown) {
				return &exit.Error{Err: err, Code: exit.Unknown, Data: "the change may be incomplete", Do: "repeat the command before any member starts"}
			}
			if err != nil {
				return err
			}
			text := fmt.Sprintf("processor %s of %s was %s", a.Bold(doc.Name), a.Conn.Shown(doc.State), done)
			return a.PrintOutcome(map[string]string{"cache": doc.State, done: doc.Name}, doc.Name, text)
		})
	})
}
