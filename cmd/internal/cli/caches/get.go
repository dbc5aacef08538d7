// SPDX-License-Identifier: Apache-2.0

package caches

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/records"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

type getFlags struct {
	stale   bool
	atLeast uint64
}

func (a *app) getCommand() *cobra.Command {
	var f getFlags
	cmd := &cobra.Command{
		Use:   "get CACHE KEY...",
		Short: "Print the values of keys in a cache",
		Long: `Print the value of each KEY. Text output shows the version, the key, the value and the remaining
time to live. Raw output is the value and a newline. Missing keys are reported on standard error,
and the command exits with code 5. If the cache does not exist, it exits with code 4.

A read sees every write that was acknowledged before it began. --stale allows a reply from any
replica, which may lag. --at-least waits until that replica has reached a version from the same
shard. On a single node, neither changes the result.`,
		Example: `  margay get sessions user/1
  margay get flags checkout/new checkout/old --output json`,
		Args:              cobra.MinimumNArgs(2),
		ValidArgsFunction: a.completeKeys,
		RunE: func(cmd *cobra.Command, args []string) error {
			if f.atLeast > 0 && len(args) > 2 {
				return exit.Misuse("--at-least requires exactly one key: versions from different shards are not comparable")
			}
			stored, err := a.storedKeys(cmd.Context(), args[0], args[1:], f.stale)
			if err != nil {
				return err
			}
			return a.readCache(cmd.Context(), args[0], func(ctx context.Context, k *keyed) error {
				return a.get(ctx, k, args[1:], stored, &f)
			})
		},
	}
	cmd.Flags().BoolVar(&f.stale, "stale", false, "allow a possibly outdated reply from any replica")
	cmd.Flags().Uint64Var(&f.atLeast, "at-least", 0, "wait until the replica has reached this version")
	return cmd
}

// get prints keys. stored has each of them as the cache does, which differs with --key-schema.
func (a *app) get(ctx context.Context, k *keyed, keys, stored []string, f *getFlags) error {
	found, err := k.lookUp(ctx, stored, f)
	if err != nil {
		return err
	}
	var missing []string
	for i, key := range keys {
		e, ok := found[stored[i]]
		if !ok {
			missing = append(missing, key)
			continue
		}
		if err := a.printEntry(&e); err != nil {
			return err
		}
	}
	if len(missing) > 0 {
		return k.absent(len(keys), missing...)
	}
	return nil
}

// lookUp reads keys in one request, unless the flags require one request per key.
func (k *keyed) lookUp(ctx context.Context, keys []string, f *getFlags) (map[string]client.Entry, error) {
	if !f.stale && f.atLeast == 0 {
		found, err := k.GetMany(ctx, keys...)
		if err != nil {
			return nil, k.about(err)
		}
		return found, nil
	}
	var options []client.GetOption
	if f.stale {
		options = append(options, client.Stale())
	}
	if f.atLeast > 0 {
		options = append(options, client.AtLeast(f.atLeast))
	}
	found := map[string]client.Entry{}
	for _, key := range keys {
		e, err := k.Get(ctx, key, options...)
		switch {
		case err == nil:
			found[key] = e
		case !errors.Is(err, code.NotFound):
			return nil, k.about(err)
		}
	}
	return found, nil
}

func (a *app) printEntry(e *client.Entry) error {
	switch a.Format() {
	case output.JSON:
		return a.JSON(a.records.ViewDecodedKey(e, true))
	case output.Raw:
		return a.Raw(a.records.RawEntry(e))
	case output.Text: // handled below
	}
	return a.Line("%s", a.records.TextEntry(e))
}

type keysFlags struct {
	records.SelectFlags
	values bool
	count  bool
	stale  bool
	after  string
	limit  uint64
}

func (a *app) cacheKeysCommand() *cobra.Command {
	var f keysFlags
	cmd := &cobra.Command{
		Use:   "keys CACHE",
		Short: "List or count the keys of a cache",
		Long: `Print the keys in byte order, one per line. With --values, text output matches 'margay get', and raw
output is KEY, a tab and VALUE, which 'margay put --lines --raw' reads back exactly. It fails at a
key with a tab, and at a key or value with a newline; use --output json for those.

The listing is read in pages and is not a snapshot. A key that changes meanwhile appears once, as it
was when its page was read. --count queries each shard separately.`,
		Example: `  margay cache keys sessions --prefix user/
  margay cache keys flags --values --output raw`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: a.Conn.CompleteLogs(control.PresetCache),
		RunE: func(cmd *cobra.Command, args []string) error {
			selectors, err := f.Selectors(cmd.Flags().Changed)
			if err != nil {
				return err
			}
			if f.count && (f.values || f.stale || cmd.Flags().Changed("after") || f.limit > 0) {
				return exit.Misuse("--count can be combined only with --prefix or --pattern")
			}
			a.Conn.ReportUnavailable(args[0])
			if f.count {
				return a.cacheWithin(cmd, args[0], func(ctx context.Context, k *keyed) error { return a.countKeys(ctx, k, selectors) })
			}
			return a.listKeys(cmd, args[0], &f, selectors)
		},
	}
	f.Define(cmd, false)
	flags := cmd.Flags()
	flags.BoolVar(&f.values, "values", false, "show the values too")
	flags.BoolVar(&f.count, "count", false, "print only the number of keys")
	flags.BoolVar(&f.stale, "stale", false, "allow a possibly outdated reply from any replica")
	flags.StringVar(&f.after, "after", "", "start after this key, which need not exist")
	flags.Uint64Var(&f.limit, "limit", 0, "stop after this many keys")
	return a.records.Decodable(cmd)
}

func (a *app) countKeys(ctx context.Context, k *keyed, selectors []client.Selector) error {
	n, err := k.Count(ctx, selectors...)
	if err != nil {
		return k.about(err)
	}
	return a.PrintOutcome(map[string]uint64{"keys": n}, human.Digits(n), human.Digits(n))
}

// listKeys has no overall timeout, only the client's per page: a cache can be large, and its reader
// slow.
func (a *app) listKeys(cmd *cobra.Command, cache string, f *keysFlags, selectors []client.Selector) error {
	k, err := a.openCache(cmd.Context(), cache)
	if err != nil {
		return err
	}
	defer k.c.Close()
	var options []client.ListOption
	for _, s := range selectors {
		options = append(options, s)
	}
	if !f.values {
		options = append(options, client.KeysOnly())
	}
	if f.stale {
		options = append(options, client.Stale())
	}
	if cmd.Flags().Changed("after") {
		options = append(options, client.After(f.after))
	}
	n := uint64(0)
	for e, err := range k.List(cmd.Context(), options...) {
		if err != nil {
			return k.about(err)
		}
		if err := a.printListed(&e, f.values); err != nil {
			return err
		}
		if n++; n == f.limit {
			return nil
		}
	}
	return nil
}

func (a *app) printListed(e *client.Entry, values bool) error {
	switch {
	case a.Format() == output.JSON:
		return a.JSON(a.records.ViewDecodedKey(e, values))
	case a.Format() == output.Raw:
		return a.printRawKey(e, values)
	case values:
		return a.Line("%s", a.records.TextEntry(e))
	}
	return a.Line("%s", a.records.TextKey(e))
}
