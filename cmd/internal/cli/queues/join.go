// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/cli/warn"
	"margay.dev/cmd/internal/exit"
	"margay.dev/internal/userinput"
	"margay.dev/wire/code"
)

const joinHelp = `If the group does not exist, it is created with --from, --delete-after and the filter of --key,
--prefix and --pattern. An existing group keeps its position, and must have the other settings that are
given. With --delete-after, the group is temporary: it is deleted after that time without a consumer.

` + firstGroupHelp

// joinFlags name the group of `consume` or `work`, and describe it in case it must be created. A
// temporary group may be gone whenever a consumer starts, so the consumer must know its filter too.
type joinFlags struct {
	group, name string
	from        string
	settings    groupFlags

	cmd    *cobra.Command
	config *client.GroupConfig // set by checkJoin, unless no flag describes the group
	start  groupPlace          // from, parsed; set with config
}

func (f *joinFlags) define(cmd *cobra.Command, consumer string) {
	flags := cmd.Flags()
	flags.StringVar(&f.group, "group", "", "consumer group to join; created if it does not exist")
	flags.StringVar(&f.name, "name", "", "name of this "+consumer+" in listings (default: host name and process id)")
	flags.StringVar(&f.from, "from", "earliest", "where a new group starts: earliest, latest, OFFSET or TIME")
	command.Complete(cmd, "from", "earliest", "latest")
	f.settings.defineScope(cmd)
	terminal.AddYesFlag(cmd)
	f.cmd = cmd
}

// checkJoin validates the flags, and sets f.config.
func (a *app) checkJoin(flags *pflag.FlagSet, f *joinFlags) error {
	if err := checkGroupName(f.group); err != nil {
		return err
	}
	if !slices.ContainsFunc([]string{"from", "delete-after", "key", "prefix", "pattern"}, flags.Changed) {
		return nil
	}
	config, err := f.settings.apply(flags, client.GroupConfig{})
	if err != nil {
		return err
	}
	if config.DeleteAfter == client.Permanent {
		return exit.Misuse("--delete-after 0s: want 1s to 365d, or omit the flag for a permanent group")
	}
	f.start, err = a.parseGroupPlace(f.from, 0, false, 1) // the client refuses an offset if there are more shards
	config.From, f.config = f.start.place(), &config
	return err
}

// join consumes from a group, and reports if it created the group. ctx bounds the set-up.
func (a *app) join(ctx context.Context, q *queued, f *joinFlags, options ...client.ConsumeOption) (*client.Consumer, error) {
	setup, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	options = append(options, client.ConsumerName(cmp.Or(f.name, thisProcess())), client.OnStatus(a.records.ReportStatus(q.full, "")))
	_, err := q.Group(f.group).Info(setup)
	isNew := errors.Is(err, code.NotFound)
	if isNew {
		if _, gone := q.c.Info(setup, q.full); gone != nil {
			return nil, q.about(gone)
		}
	}
	if isNew && f.config != nil {
		if err := a.consentToStart(f.cmd, q, f.config, &f.start); err != nil {
			return nil, err
		}
		setup, cancel = context.WithTimeout(ctx, a.Global.Timeout) // a person may have taken long to confirm
		defer cancel()
	}
	if f.config != nil { // only now, because the consent changes where the group starts
		options = append(options, client.EnsureGroup(*f.config))
	}
	if isNew && f.config == nil { // a group with settings is no typo
		a.warnOfSimilarGroup(setup, q, f.group)
	}
	if len(a.Conn.Partial.Shards()) > 0 && f.config == nil {
		// Other shards are served. The consumer waits briefly for the missing ones, and joins them later.
		setup = ctx
	}
	g, err := q.Consume(setup, f.group, options...)
	if errors.Is(err, code.Conflict) && f.config != nil {
		return nil, &exit.Error{Err: err, Do: "change it with `margay group update " + q.name + " " + f.group + "`, or choose another name"}
	}
	if err != nil {
		return nil, q.about(err)
	}
	if isNew {
		a.Note("%s: created group %s, starting at %s", q.full, f.group, strings.Replace(f.from, "earliest", "the earliest message", 1))
		warn.OfWildcards(a.Terminal, f.group, &f.settings.filter)
	}
	return g, nil
}

// warnOfSimilarGroup warns if a new group's name looks like a typo. Such a group runs every job again,
// and later keeps the queue from deleting any.
func (a *app) warnOfSimilarGroup(ctx context.Context, q *queued, group string) {
	if len(a.Conn.Partial.Shards()) > 0 { // the listing would wait for the missing shards
		return
	}
	ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout/5)
	defer cancel()
	groups, _ := q.Groups(ctx) // only for a hint
	var names []string
	for _, g := range groups {
		const digits = "0123456789"
		if strings.TrimRight(g.Name, digits) != strings.TrimRight(group, digits) { // numbering is deliberate
			names = append(names, g.Name)
		}
	}
	if near := userinput.Nearest(group, names); near != "" {
		a.Warn("warning: %s is a new group, which gets every message too; if you meant %s, run `margay group delete %s %s`", group, near, q.full, group)
	}
}
