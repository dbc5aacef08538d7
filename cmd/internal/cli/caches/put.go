// SPDX-License-Identifier: Apache-2.0

package caches

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/publish"
	"margay.dev/cmd/internal/cli/records"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/lines"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
)

type putFlags struct {
	ttl       command.Duration
	headers   []string
	ifAbsent  bool
	ifVersion publish.ExpectedVersion
	lines     bool
	input     publish.LineFlags
}

func (a *app) putCommand() *cobra.Command {
	var f putFlags
	cmd := &cobra.Command{
		Use:   "put CACHE KEY [VALUE]",
		Short: "Set a key in a cache, or many keys with --lines",
		Long: `Set KEY to VALUE, or to the exact bytes of standard input. Once acknowledged, the write is as
durable as the cache's settings require, and every later read sees it.

Each write gives the key a higher version. --if-absent and --if-version are atomic: if several
writers expect the same version, one succeeds. The others exit with code 4 and print the current
version.

After --ttl the key expires, and watchers are notified once. --ttl 0s means no expiry. Without
--ttl, the cache's default replaces any earlier TTL of the key.

--lines reads KEY, a tab and VALUE from each line of standard input, as 'margay cache keys --values
-o raw' prints them. The input is UTF-8, or UTF-16 with a byte order mark, with any line ending.
Blank lines are skipped. Use --raw for binary data, or --format for a spreadsheet export. If a line
fails, the command stops and reports which lines were stored, which were not, and which are unknown.`,
		Example: `  margay put sessions user/1 token --ttl 30m
  margay put flags checkout/new on --if-version 7
  margay put flags --lines < flags.tsv`,
		Args:              cobra.RangeArgs(1, 3),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.completeKeys,
		RunE: func(cmd *cobra.Command, args []string) error {
			options, err := f.options(cmd.Flags().Changed)
			if err != nil {
				return err
			}
			if f.lines {
				return a.putLines(cmd, args, &f.input, options)
			}
			return a.put(cmd, args, options)
		},
	}
	flags := cmd.Flags()
	flags.Var(&f.ttl, "ttl", "time to live; 0s means no expiry")
	flags.StringArrayVar(&f.headers, "header", nil, "header to store with the value, as NAME=VALUE; may be repeated")
	flags.BoolVar(&f.ifAbsent, "if-absent", false, "put only if the key does not exist")
	flags.Var(&f.ifVersion, "if-version", "put only if the key has this version (0 if it does not exist)"+publish.GenerationHelp)
	flags.BoolVar(&f.lines, "lines", false, "put a key for each line of standard input, KEY<TAB>VALUE")
	f.input.DefineForPairs(cmd)
	cmd.SetFlagErrorFunc(command.Dashed("a value that begins with a dash", "margay put CACHE KEY -- -2"))
	return cmd
}

func (f *putFlags) options(given func(flag string) bool) ([]client.PutOption, error) {
	var options []client.PutOption
	switch {
	case f.ifAbsent && given("if-version"):
		return nil, exit.Misuse("--if-absent and --if-version cannot be used together")
	case f.lines && (f.ifAbsent || given("if-version")):
		return nil, exit.Misuse("--if-absent and --if-version apply to one key and cannot be used with --lines")
	case f.ifAbsent:
		options = append(options, client.IfAbsent())
	case given("if-version"):
		options = append(options, f.ifVersion.Condition())
	}
	if given("ttl") {
		options = append(options, life(f.ttl))
	}
	headers, err := publish.ParseHeaders(f.headers...)
	if err != nil {
		return nil, err
	}
	for _, h := range headers {
		options = append(options, client.Headers(h))
	}
	return options, f.input.Check(f.lines)
}

// life converts --ttl to an option. 0s means no expiry.
func life(ttl command.Duration) client.LifeOption {
	if ttl == 0 {
		return client.NoTTL()
	}
	return client.TTL(time.Duration(ttl))
}

func (a *app) put(cmd *cobra.Command, args []string, options []client.PutOption) error {
	if len(args) == 1 {
		return exit.Misuse("no key: give KEY, or --lines")
	}
	if len(args) == 2 && a.Streams.InTerminal {
		return exit.Misuse("no value: give VALUE, or pipe one in")
	}
	value, err := a.source.OneValue(args[1:])
	if err != nil {
		return err
	}
	ctx, key := cmd.Context(), args[1]
	stored, value, err := a.encoders.EncodePair([]byte(key), value)
	if err != nil {
		return err
	}
	k, err := a.openCache(ctx, args[0], a.Conn.DeliveryOptions(cmd, false)...)
	if err != nil {
		return err
	}
	defer k.c.Close()
	ack, err := k.PutAsync(ctx, string(stored), value, options...).Wait(ctx)
	if err != nil {
		ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout)
		defer cancel()
		return k.aboutKey(ctx, err, key)
	}
	a.warnOfEarlierForms(ctx, args[0], key, string(stored))
	if a.Format() == output.Text {
		return a.Line("%s %s version %d%s", a.Bold(k.name), a.Bold(output.Show([]byte(key))), ack.Version(), a.Dim(publish.ReachedByAck(ack)))
	}
	return a.printPut(0, key, ack)
}

// putView is an acknowledged put in JSON.
type putView struct {
	Key         string `json:"key"`
	KeyEncoding string `json:"key_encoding,omitempty"`
	publish.AckView
}

// printPut prints an acknowledgement, except in text format.
func (a *app) printPut(line uint64, key string, ack client.Ack) error {
	switch a.Format() {
	case output.JSON:
		v := putView{AckView: publish.ViewAck(line, ack)}
		v.Key, v.KeyEncoding = records.EncodeKey(key)
		return a.JSON(v)
	case output.Raw:
		return a.Line("%d", ack.Version())
	case output.Text: // a line per key would be noise
	}
	return nil
}

// putAck is the result of one line.
type putAck struct {
	key string
	ack client.Ack
}

func (a *app) putLines(cmd *cobra.Command, args []string, input *publish.LineFlags, options []client.PutOption) error {
	if len(args) > 1 {
		return exit.Misuse("KEY and --lines cannot be used together")
	}
	k, err := a.openCache(cmd.Context(), args[0], a.Conn.DeliveryOptions(cmd, true)...)
	if err != nil {
		return err
	}
	defer k.c.Close()
	mode, split := a.source.PairLines(input)
	return publish.RunLines(cmd.Context(), a.source, control.PresetCache, k.name, lines.Config[putAck]{
		Send: func(ctx context.Context, line []byte) (func(context.Context) (putAck, error), error) {
			key, value, err := split(line)
			if err != nil {
				return nil, err
			}
			stored, value, err := a.encoders.EncodePair(key, value)
			if err != nil {
				return nil, err
			}
			future, name := k.PutAsync(ctx, string(stored), value, options...), string(key)
			return func(ctx context.Context) (putAck, error) {
				ack, err := future.Wait(ctx)
				return putAck{name, ack}, err
			}, nil
		},
		Acked: func(line uint64, p putAck) error { return a.printPut(line, p.key, p.ack) },
		Mode:  mode,
	})
}
