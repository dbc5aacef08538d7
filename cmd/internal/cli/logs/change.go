// SPDX-License-Identifier: Apache-2.0

package logs

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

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
	lost := fmt.Sprintf("deletes the %s %s with all its records and consumers", l.kind.preset, a.Conn.Shown(l.fullName()))
	if !a.Asks(cmd) {
		return lost, nil
	}
	ctx := cmd.Context()
	d, err := l.client.Logs(l.kind.preset).Get(ctx, l.tenant, l.namespace, l.name)
	if err != nil {
		return "", l.about(ctx, err)
	}
	l.version = cmp.Or(l.version, d.Version)
	usage := a.usageByName(ctx, l.client, control.UsageQuery{Log: l.fullName()}, l.kind.preset)
	size, count := l.kind.contents(usage[l.fullName()])
	return fmt.Sprintf("%s (%s: %s, size: %s)", lost, l.kind.countName(), count, size), nil
}

// lossOfUpdate is like [app.lossOfDeletion] for a change of settings.
func (a *app) lossOfUpdate(cmd *cobra.Command, l *logChange, p *control.LogPatch) (string, error) {
	if terminal.SaidYes(cmd) {
		return "", nil
	}
	d, err := l.client.Logs(l.kind.preset).Get(cmd.Context(), l.tenant, l.namespace, l.name)
	if err != nil {
		return "", l.about(cmd.Context(), err)
	}
	next := d
	for _, s := range control.LogSettings() {
		s.Set(&next, cmp.Or(s.Get(p), s.Get(&d)))
	}
	lost := control.LossOfLogUpdate(&d, &next)
	if lost != "" {
		l.version = cmp.Or(l.version, d.Version)
	}
	return lost, nil
}
