// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/transfer/kafkaimport"
)

// kafkaImport holds the flags that the kafka-import commands share.
type kafkaImport struct {
	*app
	from, brokers, to string
	exclude           []string
	acceptLoss        []string
	ignoreGroups      []string
	rate              command.ByteSize
	wait              command.Duration
}

func (a *app) kafkaImportCommand() *cobra.Command {
	k := &kafkaImport{app: a, wait: command.Duration(time.Minute)}
	cmd := command.Parent("kafka-import", "Move topics and consumer groups in from Kafka, with their offsets",
		k.runCommand(), k.statusCommand(), k.verifyCommand(), k.moveCommand(), k.finishCommand())
	cmd.Long = `Move topics and consumer groups in from a Kafka cluster, the source. Every record keeps its offset, so
consumers change only their address. Nothing is written to the source.

  1. run     copies topics and their groups' offsets, and follows them. Keep it running until the end.
  2. status  shows the lag, and verify compares all records.
  3. move    copies the final offsets of a group whose consumers you have stopped.
  4. finish  opens a topic to producers, once you have stopped them and moved its groups.

--from names the source: a client.properties, a librdkafka file, YAML with the same settings, or
HOST:PORT for plaintext without a login. --to names Margay's Kafka listener in the same ways, but
HOST:PORT uses the context's API key and CA. The default is port 9092 of the context's brokers.`
	for _, sub := range cmd.Commands() {
		f := sub.Flags()
		f.StringVar(&k.from, "from", "", "the source: a file of a Kafka client's settings, or HOST:PORT")
		f.StringVar(&k.brokers, "bootstrap-server", "", "the source's brokers, instead of those in the file of --from")
		f.StringVar(&k.to, "to", "", "Margay's Kafka listener: HOST:PORT, or a file like that of --from (default: port 9092 of the context's brokers)")
		f.StringSliceVar(&k.exclude, "exclude", nil, "leave out the names that match this pattern; repeatable")
		f.Var(&k.wait, "wait", "how long to wait for a failure or an obstacle to pass")
	}
	return cmd
}

func (k *kafkaImport) addRateFlag(cmd *cobra.Command) {
	cmd.Flags().Var(&k.rate, "rate", "the most bytes per second to fetch from the source, such as 50MB (default: no limit)")
}

func (k *kafkaImport) addAcceptLossFlag(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&k.acceptLoss, "accept-loss", nil, "let the topics that match this pattern lack records that the source has or had, or keep keys that it has deleted; repeatable")
}

// addIgnoreGroupFlag does not split at commas, so that it accepts an empty name.
func (k *kafkaImport) addIgnoreGroupFlag(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&k.ignoreGroups, "ignore-group", nil, "do not check the source's groups that match this pattern, which may lose their positions; repeatable")
}

// selection also splits at commas, which a topic's name cannot have, if the names are those of topics.
func (k *kafkaImport) selection(args []string, topics bool) kafkaimport.Selection {
	if topics {
		args = strings.FieldsFunc(strings.Join(args, ","), func(r rune) bool { return r == ',' || r == ' ' })
	}
	return kafkaimport.Selection{Patterns: args, Exclude: k.exclude}
}

// omitsFinished reports whether a topic that had been cut over before the command is left out of its results. Scripts
// take each result for a topic that was being imported, and success of `verify` for a comparison of records.
func (k *kafkaImport) omitsFinished(args []string, topic, problem string) bool {
	return problem == "" && !slices.Contains(k.selection(args, true).Patterns, topic)
}

// namesArgs requires at least n names, of which none is empty.
func namesArgs(n int) cobra.PositionalArgs {
	return cobra.MatchAll(cobra.MinimumNArgs(n), func(_ *cobra.Command, args []string) error {
		for _, name := range args {
			if strings.Trim(name, ", ") == "" {
				return exit.Misuse("a name is empty")
			}
		}
		return nil
	})
}

// with runs a step, and gives its error an exit code. effect is what a failure leaves behind.
func (k *kafkaImport) with(cmd *cobra.Command, effect string, step func(*kafkaimport.Importer) error) error {
	cfg := kafkaimport.Config{BytesPerSecond: int64(k.rate), Patience: time.Duration(k.wait), AcceptLoss: k.acceptLoss, IgnoreGroups: k.ignoreGroups, Report: k.report}
	if cfg.Patience < 0 || cfg.BytesPerSecond < 0 {
		return exit.Misuse("--wait and --rate must not be negative")
	}
	var err error
	if cfg.Source, err = k.source(); err != nil {
		return err
	}
	if cfg.Target, err = k.target(cmd.Context()); err != nil {
		return err
	}
	if cmd.Flags().Changed("timeout") { // its default is too short for a busy Kafka cluster
		cfg.Source.Timeout, cfg.Target.Timeout = k.Global.Timeout, k.Global.Timeout
	}
	im, err := kafkaimport.Open(cfg)
	if err != nil {
		return exit.Misuse("%w", err)
	}
	defer im.Close()
	return kafkaImportFailure(step(im), effect)
}

func kafkaImportFailure(err error, effect string) error {
	if _, described := errors.AsType[*exit.Error](err); described || err == nil {
		return err
	}
	failure := &exit.Error{Err: err, Code: exit.Unreachable, Data: effect, Do: "check the address, security.protocol and the login of that side: --from for the source, and --to for Margay"}
	if kafkaimport.Refused(err) {
		failure.Code, failure.Do = exit.Refused, "check the login of that side, and its permissions"
	}
	if errors.Is(err, context.Canceled) {
		failure.Code, failure.Do = exit.Unknown, "run the command again"
	}
	if stop, ok := errors.AsType[*kafkaimport.StopError](err); ok {
		failure.Err, failure.Do = errors.New(strings.TrimSuffix(err.Error(), "; "+stop.Remedy)), stop.Remedy
		if stop.Absent {
			failure.Code = exit.NotThere
		}
	}
	return failure
}

func (k *kafkaImport) report(e kafkaimport.Event) {
	if e.Topic != "" {
		e.Message = e.Topic + ": " + e.Message
	}
	if e.Problem {
		e.Message = "warning: " + e.Message
	}
	k.Warn("%s", e.Message)
}

// problems prints the problem of each item after a table, and fails if there is any.
func problems[T any](k *kafkaImport, items []T, summary, effect string, of func(T) (name, problem string)) error {
	var names []string
	for _, item := range items {
		name, problem := of(item)
		if problem == "" {
			continue
		}
		names = append(names, human.Printable(name))
		if k.Format() != output.JSON {
			if err := k.Flush(); err != nil {
				return err
			}
			k.Warn("%s: %s", human.Printable(name), problem)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return &exit.Error{Err: fmt.Errorf("%s: %s", summary, strings.Join(names, ", ")), Code: exit.Refused, Data: effect, Do: "see the cause that is given for each"}
}

const unchanged = "nothing was changed"

func (k *kafkaImport) statusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status [TOPIC...]",
		Short: "Show how far topics and their groups are behind the source",
		Long: `Show the lag of the topics that are being imported, in offsets, and the groups that read them. UNCOPIED
counts the partitions in which a group's offset is behind the source's. The exit code is 4 if a topic
cannot follow its source or be finished, or if the source of a finished topic has later records.`,
		Example: command.Examples("kafka-import status", "--from client.properties", "--from kafka.yaml 'orders*' --output json"),
		Args:    namesArgs(0),
		RunE: func(cmd *cobra.Command, args []string) error {
			return k.with(cmd, unchanged, func(im *kafkaimport.Importer) error {
				status, err := im.Status(cmd.Context(), k.selection(args, true))
				status.Finished = slices.DeleteFunc(status.Finished, func(t kafkaimport.TopicStatus) bool {
					return k.Format() != output.Text && k.omitsFinished(args, t.Topic, t.Problem)
				})
				if err == nil {
					err = k.printStatus(status)
				}
				if err != nil {
					return err
				}
				for _, g := range status.Groups {
					if g.Problem != "" {
						k.report(kafkaimport.Event{Problem: true, Message: "group " + human.Printable(g.Group) + ": " + g.Problem})
					}
				}
				return problems(k, slices.Concat(status.Topics, status.Finished), "cannot follow the source", unchanged, func(t kafkaimport.TopicStatus) (string, string) { return t.Topic, t.Problem })
			})
		},
	}
	k.addAcceptLossFlag(cmd)
	k.addIgnoreGroupFlag(cmd)
	return cmd
}

// lagCell returns a lag for a table. Scripts expect a number in raw output.
func (k *kafkaImport) lagCell(lag int64, unknown bool) any {
	if unknown && k.Format() == output.Text {
		return "unknown"
	}
	return lag
}

func (k *kafkaImport) printStatus(s kafkaimport.Status) error {
	topics := s.Topics
	if k.Format() == output.Text { // a script takes each raw line for a topic that is being imported
		topics = slices.Concat(s.Topics, s.Finished)
	}
	switch {
	case k.Format() == output.JSON:
		return k.JSON(s)
	case len(topics) == 0 && k.Format() == output.Text:
		return k.Line("No topic is being imported from this source")
	}
	err := terminal.PrintItems(k.Terminal, topics, "TOPIC PARTITIONS LAG STATE", func(t kafkaimport.TopicStatus) []any {
		lag := k.lagCell(t.Lag, t.LagUnknown)
		switch {
		case slices.Contains(s.Finished, t):
			return []any{t.Topic, t.Partitions, lag, "finished"}
		case t.Problem != "":
			return []any{t.Topic, t.Partitions, lag, "stopped"}
		case t.Lag > 0:
			return []any{t.Topic, t.Partitions, lag, "behind"}
		}
		return []any{t.Topic, t.Partitions, lag, "current"}
	})
	if err != nil || len(s.Groups) == 0 || k.Format() == output.Raw {
		return err
	}
	if err := k.Line(""); err != nil {
		return err
	}
	return terminal.PrintItems(k.Terminal, s.Groups, "GROUP SOURCE-MEMBERS MARGAY-MEMBERS UNCOPIED TOPICS MOVED", func(g kafkaimport.GroupStatus) []any {
		return []any{human.Printable(g.Group), g.SourceMembers, g.MargayMembers, g.Uncopied, strings.Join(g.Topics, ","), g.Moved}
	})
}

func (k *kafkaImport) verifyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify [TOPIC...]",
		Short: "Compare the imported records with the source's",
		Long: `Read both sides of the topics that are being imported, and compare offsets, timestamps, keys, values and
headers. In a compacted topic, a record that only one side has is a difference if it is its key's last.
LAG counts the offsets that had not been copied yet. The exit code is 4 if there is a difference, or
if a topic has stopped. For a finished topic, it checks only that the source has no later records,
and lists the topic only if it has, or if you name the topic in full.`,
		Example: command.Examples("kafka-import verify", "--from client.properties", "--from kafka.yaml orders --rate 50MB"),
		Args:    namesArgs(0),
		RunE: func(cmd *cobra.Command, args []string) error {
			return k.with(cmd, unchanged, func(im *kafkaimport.Importer) error {
				var read atomic.Int64
				stop := k.LongProgress(func() string { return fmt.Sprintf("compared %d records", read.Load()) })
				all, err := im.Verify(cmd.Context(), k.selection(args, true), &read)
				stop()
				all = slices.DeleteFunc(all, func(v kafkaimport.Verified) bool { return v.Finished && k.omitsFinished(args, v.Topic, v.Problem) })
				for _, v := range all {
					if v.Finished {
						k.report(kafkaimport.Event{Topic: v.Topic, Message: "finished, so only the source's end offsets are checked"})
					}
				}
				if err == nil && len(all) == 0 { // a script must not take that for a match
					err = &kafkaimport.StopError{Cause: "no topic is being imported from this source", Remedy: "verify a topic before you finish it", Absent: true}
				}
				if err == nil {
					err = terminal.PrintItems(k.Terminal, all, "TOPIC EQUAL DIFFERENCES LAG", func(v kafkaimport.Verified) []any {
						return []any{v.Topic, v.Records, v.Differences, k.lagCell(v.Lag, v.LagUnknown)}
					})
				}
				if err != nil {
					return err
				}
				return problems(k, all, "not verified", unchanged, func(v kafkaimport.Verified) (string, string) { return v.Topic, v.Problem })
			})
		},
	}
	k.addRateFlag(cmd)
	return cmd
}

func (k *kafkaImport) moveCommand() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "move GROUP...",
		Short: "Copy the final offsets of groups whose consumers have stopped",
		Long: `Wait until a group has no members in the source, its offsets have rested for 5 s, and the records before
them have been imported. Then copy the offsets, and read them back. Start the consumers with Margay's
address only after that. GROUP may be a pattern, such as '*'.

Margay records the move, and then ignores the group's offsets in the source. A repeated move changes
nothing. To move a group again that has gone back to the source, name it in full and add --force.`,
		Example:     command.Examples("kafka-import move", "--from client.properties billing", "--from kafka.yaml '*' --wait 5m"),
		Args:        namesArgs(1),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, args []string) error {
			const effect = "only the groups that are reported as moved may start in Margay"
			return k.with(cmd, effect, func(im *kafkaimport.Importer) error {
				all, err := im.Move(cmd.Context(), k.selection(args, false), force)
				for _, m := range all {
					text := fmt.Sprintf("group %s has moved, with %s: start its consumers in Margay", k.Bold(human.Printable(m.Group)), human.Count(m.Offsets, "offset"))
					if m.Already {
						text = fmt.Sprintf("group %s has moved already, and keeps its offsets in Margay", k.Bold(human.Printable(m.Group)))
					}
					if m.Problem == "" || k.Format() == output.JSON {
						err = errors.Join(err, k.PrintOutcome(m, m.Group, text))
					}
				}
				return cmp.Or(err, problems(k, all, "not moved", effect, func(m kafkaimport.Moved) (string, string) { return m.Group, m.Problem }))
			})
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "also overwrite offsets that are ahead in Margay or absent in the source, leave out those in topics that are not being imported, and accept those outside the copy's records")
	return cmd
}

func (k *kafkaImport) finishCommand() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "finish TOPIC...",
		Short: "End the import of topics, and open them to producers",
		Long: `Wait until a topic's groups have no members in the source, and their offsets have been copied. The
source must have no open transaction in the topic, and both sides must have had the same end offsets
for 10 s. The keys of a compacted topic are compared, which reads it on both sides. Then give the topic
its retention, and let producers in. The source's retention.bytes is raised if it would delete records.
A repeated finish changes nothing.
The import cannot be resumed, and nothing copies Margay's records back to the source.

--force skips all checks, for a source that is lost. Consumers may then repeat records, the last records
may be missing, and transactions may be partial.`,
		Example:     command.Examples("kafka-import finish", "--from client.properties orders", "--from kafka.yaml 'orders*' --force --yes"),
		Args:        namesArgs(1),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, args []string) error {
			return k.finish(cmd, args, force)
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "finish without any check, also if the source does not respond")
	k.addAcceptLossFlag(cmd)
	k.addIgnoreGroupFlag(cmd)
	terminal.AddYesFlag(cmd)
	return cmd
}

func (k *kafkaImport) finish(cmd *cobra.Command, args []string, force bool) error {
	const effect = "only the topics that are reported as finished are sure to accept producers"
	step := (*kafkaimport.Importer).Finish
	loss := "ends the import of " + human.Printable(strings.Join(args, ", "))
	if force {
		step = (*kafkaimport.Importer).Force
		loss += " unchecked: consumers may repeat records, the last records may be missing, and transactions may be partial"
	}
	var all []kafkaimport.Finished
	err := k.WithConsent(cmd, loss, func() error {
		return k.with(cmd, effect, func(im *kafkaimport.Importer) (err error) {
			all, err = step(im, cmd.Context(), k.selection(args, true))
			return err
		})
	})
	for _, f := range all {
		if f.Already && k.Format() != output.Text && k.omitsFinished(args, f.Topic, f.Problem) {
			continue
		}
		if f.Problem == "" || k.Format() == output.JSON {
			err = cmp.Or(err, k.PrintOutcome(f, f.Topic, "topic "+k.Bold(f.Topic)+" is finished: start its producers in Margay"))
		}
	}
	summary := "not finished"
	if slices.ContainsFunc(all, func(f kafkaimport.Finished) bool { return f.Already && f.Problem != "" }) {
		summary = "not finished, or incomplete since the cut-over"
	}
	return cmp.Or(err, problems(k, all, summary, effect, func(f kafkaimport.Finished) (string, string) { return f.Topic, f.Problem }))
}
