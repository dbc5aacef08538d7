// SPDX-License-Identifier: Apache-2.0

package logs

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/wire/control"
)

// logChange is an update or a deletion of one log.
type logChange struct {
	client                  *control.Client
	kind                    collection
	tenant, namespace, name string
	version                 uint64 // the version that the log must have, or 0
}

func (l *logChange) fullName() string { return control.FullName(l.tenant, l.namespace, l.name) }

func (l *logChange) about(ctx context.Context, err error) error {
	return aboutLog(ctx, l.kind, l.client, err, l.tenant, l.namespace, l.name)
}

// lossOfDeletion describes what a deletion loses. If a person is asked, it pins l to the log that it
// describes, because another one may have the name by the time of the response.
func (a *app) lossOfDeletion(cmd *cobra.Command, l *logChange) (string, error) {
	loss := fmt.Sprintf("deletes the %s %s with all its records and consumers", l.kind.preset, a.conn.Shown(l.fullName()))
	if !a.Asks(cmd) {
		return loss, nil
	}
	ctx := cmd.Context()
	d, err := l.client.Logs(l.kind.preset).Get(ctx, l.tenant, l.namespace, l.name)
	if err != nil {
		return "", l.about(ctx, err)
	}
	l.version = cmp.Or(l.version, d.Version)
	usage := a.usageByName(ctx, l.client, control.UsageQuery{Log: l.fullName()}, l.kind.preset)
	size, count := l.kind.contents(usage[l.fullName()])
	return fmt.Sprintf("%s (%s: %s, size: %s)", loss, l.kind.countName(), count, size), nil
}

// lossOfUpdate is like [app.lossOfDeletion] for a change of settings.
func (a *app) lossOfUpdate(cmd *cobra.Command, l *logChange, p *control.LogPatch) (string, error) {
	mayLose := len(lossesOf(&control.LogDocument{Keep: control.KeepAll}, p)) > 0
	if !mayLose || terminal.SaidYes(cmd) {
		return "", nil
	}
	d, err := l.client.Logs(l.kind.preset).Get(cmd.Context(), l.tenant, l.namespace, l.name)
	if err != nil {
		return "", l.about(cmd.Context(), err)
	}
	if a.Asks(cmd) {
		l.version = cmp.Or(l.version, d.Version)
	}
	return strings.Join(lossesOf(&d, p), ", and "), nil
}

// lossesOf lists the effects of a patch that a later one cannot undo. Adding shards has its own flag for consent.
func lossesOf(d *control.LogDocument, p *control.LogPatch) (losses []string) {
	if p.Tiered != nil && *p.Tiered && !d.Tiered {
		losses = append(losses, "ends gets, lists, watches, conditions and counters on the stream's keys")
	}
	if p.Keep != nil && d.Keep == control.KeepAll {
		switch *p.Keep {
		case control.KeepNewest:
			losses = append(losses, "deletes every record but the newest of each key")
		case control.KeepUnsettled:
			losses = append(losses, "deletes the records that every group has settled")
		}
	}
	if command.Lowers(d.MaxAge, p.MaxAge) {
		losses = append(losses, "deletes the records older than "+p.MaxAge.String())
	}
	if command.Lowers(d.MaxBytes, p.MaxBytes) {
		losses = append(losses, "deletes the oldest records beyond "+human.ExactSize(*p.MaxBytes)+" in a shard")
	}
	return losses
}
