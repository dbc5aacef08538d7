// SPDX-License-Identifier: Apache-2.0

package caches

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/publish"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire"
)

// deletesInFlight bounds one command's pending deletions.
const deletesInFlight = 64

type delFlags struct {
	ifVersion publish.ExpectedVersion
	prefix    string
	all       bool
}

func (a *app) delCommand() *cobra.Command {
	var f delFlags
	cmd := &cobra.Command{
		Use:   "del CACHE KEY...",
		Short: "Delete keys from a cache, by name or by prefix",
		Long: `Delete each KEY and notify its watchers. Deleting a key that does not exist succeeds. To detect that
case, use --if-version with the version that 'margay get' shows.

--prefix deletes the keys with a prefix, and --all deletes every key. Both print a count. They are
not atomic: a key that is written concurrently may or may not be deleted.

The old values stay on the disks until they are compacted; see 'margay cache compact'. In a stream,
del only writes tombstones, and the earlier records remain until retention deletes them.`,
		Example: `  margay del sessions user/1 user/2
  margay del locks cleaner --if-version 12
  margay del sessions --prefix user/1/`,
		Args:              cobra.MinimumNArgs(1),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.completeKeys,
		RunE: func(cmd *cobra.Command, args []string) error {
			given := cmd.Flags().Changed
			if err := f.check(args[1:], given); err != nil {
				return err
			}
			if given("prefix") || f.all {
				return a.WithConsent(cmd, f.loss(args[0]), func() error { return a.delPrefix(cmd, args[0], f.prefix) })
			}
			var options []client.DeleteOption
			if given("if-version") {
				options = append(options, f.ifVersion.Condition())
			}
			return a.cacheWithin(cmd, args[0], func(ctx context.Context, k *keyed) error {
				return a.del(ctx, k, args[1:], options)
			})
		},
	}
	flags := cmd.Flags()
	flags.Var(&f.ifVersion, "if-version", "delete only if the key has this version"+publish.GenerationHelp)
	flags.StringVar(&f.prefix, "prefix", "", "delete the keys with this prefix")
	flags.BoolVar(&f.all, "all", false, "delete every key")
	terminal.AddYesFlag(cmd)
	return cmd
}

// loss describes what --prefix or --all deletes.
func (f *delFlags) loss(cache string) string {
	if f.all {
		return "deletes every key of " + cache
	}
	return fmt.Sprintf("deletes the keys of %s that begin with %q", cache, f.prefix)
}

func (f *delFlags) check(keys []string, given func(flag string) bool) error {
	many := given("prefix") || f.all
	switch {
	case given("prefix") && f.all:
		return exit.Misuse("--prefix and --all cannot be used together")
	case many && len(keys) > 0:
		return exit.Misuse("KEY cannot be used with --prefix or --all")
	case !many && len(keys) == 0:
		return exit.Misuse("no key: give KEY, --prefix or --all")
	case given("prefix") && f.prefix == "": // probably an unset variable
		return exit.Misuse("--prefix is empty: to delete every key, use --all")
	case given("if-version") && (many || len(keys) > 1):
		return exit.Misuse("--if-version requires exactly one key")
	}
	return nil
}

// del deletes keys concurrently, so that many share a flush, and prints them in order.
func (a *app) del(ctx context.Context, k *keyed, keys []string, options []client.DeleteOption) error {
	tombstones, err := a.keepsHistory(ctx, k)
	if err != nil {
		return err
	}
	versions, errs := make([]uint64, len(keys)), make([]error, len(keys))
	var deletes errgroup.Group
	deletes.SetLimit(deletesInFlight)
	for i, key := range keys {
		deletes.Go(func() error {
			versions[i], errs[i] = k.Delete(ctx, key, options...)
			return nil
		})
	}
	_ = deletes.Wait() // errs has the error of each key
	done := 0
	var first error
	for i, key := range keys {
		if errs[i] != nil {
			if first == nil {
				first = k.aboutKey(ctx, errs[i], key)
			}
			continue
		}
		done++
		if err := a.printDeleted(k, key, versions[i], tombstones); err != nil {
			return err
		}
	}
	if tombstones && done > 0 {
		a.warnOfHistory(k)
	}
	if f, ok := errors.AsType[*exit.Error](first); ok && len(keys) > 1 {
		f.Data = fmt.Sprintf("%d of %s were deleted", done, human.Count(len(keys), "key"))
		if done > 0 { // the other exit codes promise that nothing was changed
			f.Code = exit.Unknown
		}
	}
	return first
}

// keepsHistory reports whether a log keeps a key's earlier records after its deletion.
func (a *app) keepsHistory(ctx context.Context, k *keyed) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	info, err := k.c.Info(ctx, k.full)
	if err != nil {
		return false, k.about(err)
	}
	return info.Keep != wire.KeepNewest, nil
}

func (a *app) warnOfHistory(k *keyed) {
	a.Warn("note: %s is not a cache, so del has only written tombstones; the earlier records remain until retention deletes them", k.name)
}

func (a *app) printDeleted(k *keyed, key string, version uint64, tombstone bool) error {
	v := viewWritten(key, version)
	v.Deleted = true
	outcome := "deleted"
	if tombstone {
		outcome = "has a tombstone"
	}
	return a.PrintOutcome(v, human.Digits(version), a.writtenText(k, key, outcome, version))
}

// writtenText describes a change of key, which gave it the version.
func (a *app) writtenText(k *keyed, key, outcome string, version uint64) string {
	return fmt.Sprintf("%s %s %s%s", a.Bold(k.name), a.Bold(output.Show([]byte(key))), outcome, a.Dim(fmt.Sprintf(" (version %d)", version)))
}

// delPrefix has no overall timeout, only the client's per deletion: a cache can be large.
func (a *app) delPrefix(cmd *cobra.Command, cache, prefix string) error {
	k, err := a.openCache(cmd.Context(), cache)
	if err != nil {
		return err
	}
	defer k.c.Close()
	tombstones, err := a.keepsHistory(cmd.Context(), k)
	if err != nil {
		return err
	}
	var n int
	if prefix == "" { // only --all passes the check of the flags without one
		n, err = k.DeleteAll(cmd.Context())
	} else {
		n, err = k.DeletePrefix(cmd.Context(), prefix)
	}
	if tombstones && n > 0 {
		defer a.warnOfHistory(k)
	}
	if err != nil {
		f := &exit.Error{Err: k.about(err), Data: human.Count(n, "key") + " deleted; the others may still exist"}
		if inner, ok := errors.AsType[*exit.Error](f.Err); ok {
			f.Do = inner.Do
		}
		return f
	}
	outcome := human.Count(n, "key") + " deleted"
	if tombstones {
		outcome = human.Count(n, "tombstone") + " written"
	}
	return a.PrintOutcome(map[string]int{"deleted": n}, strconv.Itoa(n), a.Bold(k.name)+": "+outcome)
}

func (a *app) incrCommand() *cobra.Command {
	var ttl, initialTTL command.Duration
	cmd := &cobra.Command{
		Use:   "incr CACHE KEY [DELTA]",
		Short: "Increment a number in a cache and print the result",
		Long: `Add DELTA (default 1) to the number at KEY. A missing key counts as 0. Increments are atomic, and
one that is resent after a lost response is applied only once.

Write -- before a negative DELTA. If neither --ttl nor the cache sets a TTL, the key keeps its
current expiry time. --initial-ttl sets a TTL only if the increment creates the key, as a rate limit needs.`,
		Example: `  margay incr limits calls/user-1 --initial-ttl 1m
  margay incr stock lamps -- -2`,
		Args:              cobra.RangeArgs(2, 3),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.completeKeys,
		RunE: func(cmd *cobra.Command, args []string) error {
			delta := int64(1)
			if len(args) == 3 {
				var err error
				if delta, err = strconv.ParseInt(args[2], 10, 64); err != nil {
					return exit.Misuse("DELTA %q: want a signed 64-bit whole number", args[2])
				}
			}
			var options []client.AddOption
			if cmd.Flags().Changed("ttl") {
				options = append(options, life(ttl))
			}
			if cmd.Flags().Changed("initial-ttl") {
				if cmd.Flags().Changed("ttl") {
					return exit.Misuse("--ttl restarts the key's lifetime, and --initial-ttl keeps it: use only one")
				}
				if initialTTL <= 0 {
					return exit.Misuse("--initial-ttl: want a positive duration, such as 1m")
				}
				options = append(options, client.InitialTTL(time.Duration(initialTTL)))
			}
			return a.cacheWithin(cmd, args[0], func(ctx context.Context, k *keyed) error {
				return a.incr(ctx, k, args[1], delta, options)
			})
		},
	}
	cmd.Flags().Var(&ttl, "ttl", "new time to live, from now; 0s keeps the current expiry time")
	cmd.Flags().Var(&initialTTL, "initial-ttl", "time to live if the increment creates the key; an existing key keeps its expiry time")
	cmd.SetFlagErrorFunc(command.Dashed("a negative number", "margay incr CACHE KEY -- -2"))
	return cmd
}

func (a *app) incr(ctx context.Context, k *keyed, key string, delta int64, options []client.AddOption) error {
	sum, version, err := k.Add(ctx, key, delta, options...)
	if err != nil && version != 0 { // the increment was applied, and only its sum is lost
		return err
	}
	if err != nil {
		return k.aboutKey(ctx, err, key)
	}
	v := viewWritten(key, version)
	v.Sum = &sum
	raw := strconv.FormatInt(sum, 10)
	return a.PrintOutcome(v, raw, a.writtenText(k, key, "is "+raw, version))
}

func (a *app) touchCommand() *cobra.Command {
	var ttl command.Duration
	cmd := &cobra.Command{
		Use:   "touch CACHE KEY",
		Short: "Change the time to live of a key",
		Long:  `Make KEY expire --ttl from now, or never with --ttl 0s. The value is unchanged and gets a new version. If the key does not exist, the command exits with code 5, and if the cache does not, with code 4.`,
		Example: `  margay touch sessions user/1 --ttl 30m
  margay touch sessions user/1 --ttl 0s`,
		Args:              cobra.ExactArgs(2),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.completeKeys,
		RunE: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("ttl") {
				return exit.Misuse("--ttl is required; use 0s for no expiry")
			}
			return a.cacheWithin(cmd, args[0], func(ctx context.Context, k *keyed) error {
				return a.touch(ctx, k, args[1], ttl)
			})
		},
	}
	cmd.Flags().Var(&ttl, "ttl", "new time to live, from now; 0s means no expiry")
	return cmd
}

func (a *app) touch(ctx context.Context, k *keyed, key string, ttl command.Duration) error {
	var version uint64
	var err error
	words := "never expires"
	if ttl == 0 {
		version, err = k.Persist(ctx, key)
	} else {
		version, err = k.Touch(ctx, key, time.Duration(ttl))
		words = "expires in " + ttl.String()
	}
	if err != nil {
		return k.aboutKey(ctx, err, key)
	}
	return a.PrintOutcome(viewWritten(key, version), human.Digits(version), a.writtenText(k, key, words, version))
}
