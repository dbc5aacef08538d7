// SPDX-License-Identifier: Apache-2.0

package logs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/cli/warn"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// collection describes the logs of one preset, for building their commands and help.
type collection struct {
	preset string // the noun, and the parent command
	name   string // a log's name in examples
	// What the examples create and change.
	created [2]string
	changed string
	garbage string // what the command compact erases; empty if there is no such command
	// oneShard says what one shard holds and serves. Its figures are those of docs/benchmarks/versus.md.
	oneShard string
	// The limits shown in a text listing: names and values.
	boundNames []string
	bounds     func(*control.LogDocument) []string
}

// collectionCommands returns the commands of a collection.
func (a *app) collectionCommands(k collection) []*cobra.Command {
	commands := []*cobra.Command{
		a.logCreateCommand(k), a.logListCommand(k), a.logInfoCommand(k), a.logUpdateCommand(k), a.logDeleteCommand(k),
	}
	if k.garbage != "" {
		commands = append(commands, a.logCompactCommand(k))
	}
	return commands
}

// settings returns the settings that have flags. Only the given flags are sent; the rest keep the server's
// default or the current value. The server does all other validation and reports all faults at once.
func (k collection) settings() []control.LogSetting {
	return slices.DeleteFunc(control.LogSettings(), func(s control.LogSetting) bool {
		return s.Help == "" || (s.StreamOnly && k.preset != control.PresetStream)
	})
}

func (a *app) logCreateCommand(k collection) *cobra.Command {
	var set command.SettingFlags
	var topic bool
	cmd := &cobra.Command{
		Use:         "create NAME",
		Aliases:     []string{"add"},
		Short:       "Create a " + k.preset + ", unless it exists with the given settings",
		Example:     command.Examples(k.preset, "create "+k.created[0], "create "+k.created[1]),
		Args:        cobra.ExactArgs(1),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, args []string) error {
			renamed := control.StoredName(args[0]) != args[0]
			if renamed && !topic {
				return refuseTopicName(args[0])
			}
			return a.Conn.WithLog(args[0], func(c *control.Client, tenant, namespace, name string) error {
				noTenant, noNamespace := warn.MissingScope(cmd.Context(), c, tenant, namespace)
				spec := control.LogSpec{Name: name}
				set.CopyTo(&spec)
				if renamed {
					spec.KafkaName = new(path.Base(args[0]))
				}
				s, err := c.Logs(k.preset).Create(cmd.Context(), tenant, namespace, spec)
				if err != nil {
					return err
				}
				a.warnOfCreatedScope(tenant, namespace, noTenant, noNamespace)
				if spec.DedupWindow != nil && a.Format() == output.Text {
					a.Warn("note: with this window, each shard takes new dedup ids at up to %s; --max-dedup-ids raises that", dedupRate(&s))
				}
				replicas := a.replicaNote(cmd.Context(), c, &s, cmd.Flags().Changed("replicas"))
				if a.Format() == output.Text {
					return a.Line("%s %s is ready: %s", k.preset, a.Bold(control.RealName(control.FullName(s.Tenant, s.Namespace, s.Name), s.KafkaName)), summary(&s)+replicas)
				}
				return a.printLog(k, &s)
			})
		},
	}
	for _, s := range k.settings() {
		if s.Name == "shards" {
			s.Help += "; " + k.oneShard
		}
		set.Define(cmd, s.Setting, true)
	}
	cmd.Flags().BoolVar(&topic, "kafka-topic", false, "allow any name that a Kafka topic can have, such as Payments.EU")
	return cmd
}

// refuseTopicName explains a name that only a Kafka topic may have.
func refuseTopicName(name string) error {
	base := path.Base(name)
	f := &exit.Error{
		Err:  fmt.Errorf("name %.200q: %.100q is not %s; add --kafka-topic if it is a Kafka topic's", name, base, control.NameRule),
		Code: exit.Usage,
	}
	if lower := strings.ToLower(base); control.ValidName(lower) {
		f.Do = "use lower case, as in " + lower
	}
	return f
}

func (a *app) logListCommand(k collection) *cobra.Command {
	return &cobra.Command{
		Use:     "list [[TENANT/]NAMESPACE]",
		Aliases: []string{"ls"},
		Short:   "List the " + k.preset + "s of a namespace (default: the context's)",
		Example: command.Examples(k.preset, "list", "list shop --output json"),
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.Conn.WithNamespace(args, func(c *control.Client, tenant, namespace string) error {
				return a.listLogs(cmd, k, c, tenant, namespace)
			})
		},
	}
}

func (a *app) listLogs(cmd *cobra.Command, k collection, c *control.Client, tenant, namespace string) error {
	const pageSize = 1000
	list := a.NewListing()
	var usage map[string]*control.LogUsage
	for cursor := ""; ; {
		page, err := c.Logs(k.preset).List(cmd.Context(), tenant, namespace, cursor, pageSize)
		if err != nil {
			return err
		}
		if cursor == "" && len(page.Items) == 0 && warn.OfMissingScope(cmd.Context(), a.Terminal, c, tenant, namespace) {
			return nil
		}
		if cursor == "" && len(page.Items) > 0 {
			usage = a.usageByName(cmd.Context(), c, control.UsageQuery{Prefix: control.FullName(tenant, namespace, "")}, k.preset)
		}
		for i := range page.Items {
			d := &page.Items[i]
			u := usage[control.FullName(tenant, namespace, d.Name)]
			size, count := k.contents(u)
			row := append([]string{control.RealName(d.Name, d.KafkaName), strconv.Itoa(d.Shards), d.Ack, d.Fsync, d.Storage, d.Keep}, k.bounds(d)...)
			row = append(row, size, count, d.CreatedAt.Local().Format(time.DateTime))
			if err := list.Add(viewUsage(d, u), d.Name, row); err != nil {
				return err
			}
		}
		if cursor = page.Next; cursor == "" {
			break
		}
	}
	if list.IsEmptyTable() {
		a.Note("no %ss in %s/%s; create one with `margay %s create NAME`", k.preset, tenant, namespace, k.preset)
	}
	header := append([]string{"NAME", "SHARDS", "ACK", "FSYNC", "STORAGE", "KEEP"}, k.boundNames...)
	return list.End(append(header, "SIZE", strings.ToUpper(k.countName()), "CREATED")...)
}

func (a *app) logUpdateCommand(k collection) *cobra.Command {
	var set command.SettingFlags
	var patch control.LogPatch
	var version uint64
	cmd := &cobra.Command{
		Use:               "update NAME",
		Short:             "Change a " + k.preset + "'s settings; others keep their values",
		Example:           command.Examples(k.preset, "update "+k.name+" "+k.changed, "update "+k.name+" --fsync always --if-version 7"),
		Args:              cobra.ExactArgs(1),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.Conn.CompleteLogs(k.preset),
		RunE: func(cmd *cobra.Command, args []string) error {
			if given := set.CopyTo(&patch); len(given) == 0 {
				return exit.Misuse("nothing to change: name at least one setting")
			}
			if patch.Shards != nil { // the server waits for every broker
				a.Global.AllowMoreTime(cmd)
			}
			return a.Conn.WithLog(args[0], func(c *control.Client, tenant, namespace, name string) error {
				return a.updateLog(cmd, &logChange{c, k, tenant, namespace, name, version}, patch)
			})
		},
	}
	for _, s := range k.settings() {
		if s.Name == "shards" {
			k.defineShards(cmd, &set, s.Setting, &patch.MoveKeys)
		} else if !s.CreateOnly {
			set.Define(cmd, s.Setting, false)
		}
	}
	cmd.Flags().Uint64Var(&version, "if-version", 0, "update only if the settings have this version")
	terminal.AddYesFlag(cmd)
	return cmd
}

func (a *app) updateLog(cmd *cobra.Command, l *logChange, patch control.LogPatch) error {
	loss, err := a.lossOfUpdate(cmd, l, &patch)
	if err != nil {
		return err
	}
	return a.WithConsent(cmd, loss, func() error {
		d, err := l.client.Logs(l.kind.preset).Update(cmd.Context(), l.tenant, l.namespace, l.name, l.version, patch)
		if err != nil {
			return l.about(cmd.Context(), err)
		}
		if patch.Shards != nil {
			if err := l.awaitAddedShards(cmd.Context(), &d); err != nil {
				return err
			}
		}
		return a.printLog(l.kind, &d)
	})
}

func (a *app) logDeleteCommand(k collection) *cobra.Command {
	var version uint64
	cmd := &cobra.Command{
		Use:               "delete NAME",
		Aliases:           []string{"rm"},
		Short:             "Delete a " + k.preset + " and all of its records",
		Example:           command.Examples(k.preset, "delete "+k.name, "rm shop/"+k.name+" --if-version 7"),
		Args:              cobra.ExactArgs(1),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.Conn.CompleteLogs(k.preset),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.Conn.WithLog(args[0], func(c *control.Client, tenant, namespace, name string) error {
				return a.deleteLog(cmd, &logChange{c, k, tenant, namespace, name, version})
			})
		},
	}
	cmd.Flags().Uint64Var(&version, "if-version", 0, "delete only if the settings have this version")
	terminal.AddYesFlag(cmd)
	return cmd
}

func (a *app) deleteLog(cmd *cobra.Command, l *logChange) error {
	loss, err := a.lossOfDeletion(cmd, l)
	if err != nil {
		return err
	}
	return a.WithConsent(cmd, loss, func() error {
		if err := l.client.Logs(l.kind.preset).Delete(cmd.Context(), l.tenant, l.namespace, l.name, l.version); err != nil {
			return l.about(cmd.Context(), err)
		}
		text := l.kind.preset + " " + a.Bold(a.Conn.Shown(l.fullName())) + " and all of its records were deleted"
		return a.PrintOutcome(map[string]string{"deleted": l.fullName()}, l.name, text)
	})
}

// aboutLog adds the log's name to an error. A name missing in this preset may exist in another.
func aboutLog(ctx context.Context, k collection, c *control.Client, err error, tenant, namespace, name string) error {
	f := connect.AboutPreset(k.preset, err, name)
	if !errors.Is(err, code.NotFound) {
		return f
	}
	for _, other := range collections() {
		if other.preset == k.preset {
			continue
		}
		if _, err := c.Logs(other.preset).Get(ctx, tenant, namespace, name); err == nil {
			f.Do = fmt.Sprintf("%s is a %s: use the commands of `margay %s`", name, other.preset, other.preset)
			f.DoIfDeleting = f.Do
		}
	}
	return f
}

// replicaNote returns the words that report a new log's replicas, which are empty on a single node.
// It warns if the log has one replica, unless the caller chose that.
func (a *app) replicaNote(ctx context.Context, c *control.Client, d *control.LogDocument, chosen bool) string {
	if d.Replicas == 1 {
		t, err := a.Conn.Target()
		if err != nil {
			return ""
		}
		brokers := warn.ClusterSize(ctx, c, t)
		if brokers == 0 {
			return ""
		}
		if !chosen && brokers < control.DefaultReplicas {
			warn.OfSingleCopy(a.Terminal, control.FullName(d.Tenant, d.Namespace, d.Name), brokers)
		}
	}
	return ", " + human.Count(d.Replicas, "replica")
}

// warnOfCreatedScope reports the tenant or namespace that creating a log has also created.
func (a *app) warnOfCreatedScope(tenant, namespace string, noTenant, noNamespace bool) {
	const undo = "If that is a typo, delete the log and run `margay namespace delete %[1]s/%[2]s`"
	switch {
	case noTenant:
		a.Warn("warning: tenant %[1]s did not exist and was created, with namespace %[2]s. "+undo+" and `margay tenant delete %[1]s`.", tenant, namespace)
	case noNamespace:
		a.Warn("warning: namespace %[1]s/%[2]s did not exist and was created. "+undo+".", tenant, namespace)
	}
}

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
	losses, err := l.lossesOfGrowth(cmd.Context(), &d, p)
	if err != nil {
		return "", err
	}
	if lost := control.LossOfLogUpdate(&d, &next); lost != "" {
		losses = append(losses, lost)
	}
	if len(losses) > 0 {
		l.version = cmp.Or(l.version, d.Version)
	}
	return strings.Join(losses, ", and "), nil
}
