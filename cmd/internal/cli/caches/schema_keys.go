// SPDX-License-Identifier: Apache-2.0

package caches

import (
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/code"
)

// This file finds stored keys for --key-schema. An encoded key begins with its schema's id, so each version of
// the subject gives the same key another form, and a log treats each form as a key of its own.

// storedForms returns for each key the forms that a cache has, newest first, or else its newest form. If the
// caller may not read the cache, it returns all forms.
func (a *app) storedForms(ctx context.Context, cache string, keys []string, stale bool) (stored [][]string, _ error) {
	for _, key := range keys {
		forms, err := a.encoders.Keys.Forms(key)
		if err != nil {
			return nil, err
		}
		stored = append(stored, forms)
	}
	all := slices.Concat(stored...)
	if len(all) == len(keys) { // there is no choice
		return stored, nil
	}
	err := a.readCache(ctx, cache, func(ctx context.Context, k *keyed) error {
		found, err := k.lookUp(ctx, all, &getFlags{stale: stale})
		if err != nil {
			return err
		}
		for i, forms := range stored {
			stored[i] = forms[:1]
			present := slices.DeleteFunc(slices.Clone(forms), func(form string) bool {
				_, ok := found[form]
				return !ok
			})
			if len(present) > 0 {
				stored[i] = present
			}
		}
		return nil
	})
	if errors.Is(err, code.PermissionDenied) {
		return stored, nil
	}
	return stored, err
}

// storedKeys returns the newest stored form of each key. Without --key-schema, it returns the keys.
func (a *app) storedKeys(ctx context.Context, cache string, keys []string, stale bool) (newest []string, _ error) {
	if a.encoders.Keys == nil {
		return keys, nil
	}
	stored, err := a.storedForms(ctx, cache, keys, stale)
	for i, forms := range stored {
		if err == nil && len(forms) > 1 {
			a.Warn("warning: key %.200s may be stored with %d versions of its schema; using the newest", output.Show([]byte(keys[i])), len(forms))
		}
		newest = append(newest, forms[0])
	}
	return newest, err
}

// warnOfEarlierForms follows a put, which writes the newest form as a serializer would. The put has succeeded, so
// a failure to look is not reported.
func (a *app) warnOfEarlierForms(ctx context.Context, cache, key, written string) {
	if a.encoders.Keys == nil {
		return
	}
	stored, err := a.storedForms(ctx, cache, []string{key}, false)
	if err == nil && !slices.Equal(stored[0], []string{written}) {
		a.Warn("warning: key %.200s may also be stored with another version of its schema; `margay del --key-schema` deletes all",
			output.Show([]byte(key)))
	}
}

// namingKeys gives --key-schema to a command that selects stored keys, because an encoded key begins with a
// zero byte, which no argument can hold. The keys are the values of --key, and up to count arguments after
// the log. It returns cmd.
func (a *app) namingKeys(cmd *cobra.Command, count int) *cobra.Command {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if a.encoders.Keys == nil {
			return run(cmd, args)
		}
		ctx, log := cmd.Context(), args[0]
		end := 1 + min(count, len(args)-1)
		keys, flag := args[1:end], cmd.Flags().Lookup("key")
		var err error
		switch {
		// A condition applies to one form. Otherwise a command that takes many keys gets all of them.
		case len(keys) > 0 && count > 1 && !cmd.Flags().Changed("if-version"):
			var stored [][]string
			stored, err = a.storedForms(ctx, log, keys, false)
			keys = slices.Concat(stored...)
		case len(keys) > 0:
			keys, err = a.storedKeys(ctx, log, keys, false)
		case flag != nil && flag.Changed:
			err = a.encodeKeyFlag(ctx, log, flag.Value)
		default:
			err = exit.Misuse("--key-schema requires a whole key")
		}
		if err != nil {
			return err
		}
		return run(cmd, slices.Concat(args[:1], keys, args[end:]))
	}
	return a.encoders.KeysEncodable(cmd)
}

// encodeKeyFlag gives --key the form of its key that a cache has.
func (a *app) encodeKeyFlag(ctx context.Context, log string, value pflag.Value) error {
	key := value.String()
	all, err := a.encoders.Keys.Forms(key)
	if err != nil {
		return err
	}
	if len(all) > 1 {
		a.Warn("warning: the key's schema has %d versions, and this follows only the newest that is stored; `margay sub --key` follows all", len(all))
	}
	stored, err := a.storedForms(ctx, log, []string{key}, false)
	if err != nil {
		return err
	}
	return value.Set(stored[0][0])
}
