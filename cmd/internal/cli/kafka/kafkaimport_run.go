// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/kafka/importapi"
	"margay.dev/transfer/kafkaimport"
)

func (k *kafkaImport) runCommand() *cobra.Command {
	var o kafkaimport.RunOptions
	var configs []string
	var dryRun bool
	cmd := &cobra.Command{
		Use:   "run TOPIC...",
		Short: "Copy topics and their groups' offsets, and follow them",
		Long: `Create the topics in Margay with the source's partitions and configs, copy their committed records, and
follow new records, partitions, topics and commits until you interrupt it. In TOPIC, * stands for any
text; put such a pattern in quotes. After a kill, the same command resumes where Margay's topics end.

A topic can be read at once, but refuses producers and has no retention until "kafka-import finish".
A topic stops if the source truncates it, creates it again, or deletes records that were not copied.
The other topics continue, and the exit code is 4.`,
		Example: command.Examples("kafka-import run", "--from client.properties 'orders*' --dry-run",
			"--from client.properties 'orders*' payments --rate 50MB", "--from 10.0.0.7:9092 --to 127.0.0.1:9192 '*' --once"),
		Args:        namesArgs(1),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			o.Topics = k.selection(args, true)
			if o.Configs, err = parseTopicConfigs(configs); err != nil {
				return err
			}
			if cmd.Flags().Changed("replicas") && (o.Replicas < 1 || o.Replicas > math.MaxInt16) {
				return exit.Misuse("--replicas %d: want at least 1, and no more than there are brokers", o.Replicas)
			}
			if dryRun {
				return k.with(cmd, unchanged, func(im *kafkaimport.Importer) error { return k.plan(cmd.Context(), im, o) })
			}
			const effect = "Margay keeps what has been copied, and the same command resumes from there"
			return k.with(cmd, effect, func(im *kafkaimport.Importer) error { return k.copy(cmd.Context(), im.NewRun(o)) })
		},
	}
	f := cmd.Flags()
	f.BoolVar(&dryRun, "dry-run", false, "list what would be copied, the disk space that it needs and the configs that Margay refuses; change nothing")
	f.BoolVar(&o.Once, "once", false, "end when the records that exist now have been copied")
	f.IntVar(&o.Replicas, "replicas", 0, "replicas of each new topic (default: the cluster's)")
	f.StringArrayVar(&configs, "topic-config", nil, "NAME=VALUE of a topic config that new topics get instead of the source's, a retention at their cut-over; repeatable")
	k.addRateFlag(cmd)
	k.addAcceptLossFlag(cmd)
	return cmd
}

func parseTopicConfigs(given []string) (map[string]string, error) {
	configs := map[string]string{}
	for _, config := range given {
		name, value, found := strings.Cut(config, "=")
		name = strings.TrimSpace(name)
		switch {
		case !found || name == "":
			return nil, exit.Misuse("--topic-config %q: want NAME=VALUE", config)
		case strings.HasPrefix(name, importapi.ChosenPrefix):
			return nil, exit.Misuse("--topic-config %s: the import sets this config", name)
		}
		configs[name] = value
	}
	return configs, nil
}

func (k *kafkaImport) copy(ctx context.Context, run *kafkaimport.Run) error {
	var last kafkaimport.Progress
	var perSecond int64
	measured := time.Now()
	stop := k.LongProgress(func() string {
		p := run.Progress()
		if elapsed := time.Since(measured); elapsed >= 2*time.Second || last.Bytes == 0 {
			perSecond = int64(float64(p.Bytes-last.Bytes) / elapsed.Seconds())
			last, measured = p, time.Now()
		}
		return fmt.Sprintf("%s; %s/s", describeProgress(p), human.RoundSize(perSecond))
	})
	err := run.Copy(ctx)
	stop()
	if p := run.Progress(); p.Topics+p.Stopped > 0 || err == nil {
		err = errors.Join(err, k.PrintOutcome(p, fmt.Sprint(p.Records), describeProgress(p)))
	}
	return err
}

func describeProgress(p kafkaimport.Progress) string {
	lag := fmt.Sprint("a lag of ", p.Lag)
	switch {
	case p.LagUnknown && p.Lag > 0:
		lag = fmt.Sprint("a lag of at least ", p.Lag)
	case p.LagUnknown:
		lag = "an unknown lag"
	}
	text := fmt.Sprintf("copied %s (%s); importing %s with %s", human.Count(int(p.Records), "record"), human.RoundSize(p.Bytes), human.Count(p.Topics, "topic"), lag)
	if p.Stopped > 0 {
		text += fmt.Sprintf("; %s stopped", human.Count(p.Stopped, "topic"))
	}
	return text
}

func (k *kafkaImport) plan(ctx context.Context, im *kafkaimport.Importer, o kafkaimport.RunOptions) error {
	plans, err := im.Plan(ctx, o)
	if err != nil {
		return err
	}
	err = terminal.PrintItems(k.Terminal, plans, "TOPIC ACTION PARTITIONS OFFSETS SIZE REPLICAS GROUPS", func(p kafkaimport.Planned) []any {
		var size any = p.Bytes
		if k.Format() == output.Text {
			size = human.RoundSize(p.Bytes)
		}
		return []any{p.Topic, p.Action, p.Partitions, p.Offsets, size, p.Replicas, human.Printable(strings.Join(p.Groups, ","))}
	})
	if err == nil && k.Format() == output.Text {
		err = k.summarize(plans)
	}
	return cmp.Or(err, problems(k, plans, "would not be copied", unchanged, func(p kafkaimport.Planned) (string, string) { return p.Topic, p.Problem }))
}

// summarize prints the disk space, and each refused config once with its topics.
func (k *kafkaImport) summarize(plans []kafkaimport.Planned) error {
	var disk int64
	basis := "the source's sizes and converted samples"
	topics := map[string][]string{}
	for _, p := range plans {
		disk += p.DiskBytes * int64(p.Replicas)
		if p.Estimated {
			basis = "samples, because the source does not report its sizes"
		}
		for _, r := range p.Refused {
			line := r.Name + "=" + r.Value + ": " + r.Reason
			topics[line] = append(topics[line], p.Topic)
		}
	}
	err := k.Line("Margay needs about %s of disk space for all replicas, judged by %s", human.RoundSize(disk), basis)
	for _, line := range slices.Sorted(maps.Keys(topics)) {
		err = cmp.Or(err, k.Line("Margay refuses %s (%s)", line, strings.Join(topics[line], ", ")))
	}
	return err
}
