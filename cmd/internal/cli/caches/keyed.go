// SPDX-License-Identifier: Apache-2.0

package caches

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/publish"
	"margay.dev/cmd/internal/cli/records"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// completedKeys is how many keys a shell is offered.
const completedKeys = 100

// maxTransfer is how long beyond --timeout a value may keep arriving.
const maxTransfer = time.Hour

// keyed is a cache that a command uses: the handle, and its name as the user typed it.
type keyed struct {
	*client.Cache
	c          *client.Client
	full, name string
}

// cacheWithin connects to a cache and runs do, which must be done within --timeout.
func (a *app) cacheWithin(cmd *cobra.Command, cache string, do func(ctx context.Context, k *keyed) error) error {
	k, err := a.openCache(cmd.Context(), cache, client.WithDeliveryTimeout(min(a.Global.Timeout, client.MaxDeliveryTimeout)))
	if err != nil {
		return err
	}
	defer k.c.Close()
	timeout := a.Global.Timeout
	if cmd.Annotations[command.EffectAnnotation] != "" {
		// Prefer the client's own timeout error, which reports whether the write was stored, and
		// why not.
		timeout += publish.ResponseGrace
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
	defer cancel()
	return do(ctx, k)
}

// readCache is like [app.cacheWithin], but --timeout starts again as parts of a large value arrive.
func (a *app) readCache(ctx context.Context, cache string, do func(ctx context.Context, k *keyed) error) error {
	k, err := a.openCache(ctx, cache)
	if err != nil {
		return err
	}
	defer k.c.Close()
	// Without a deadline, the client's default would cut a longer --timeout short.
	ctx, cancel := context.WithDeadline(ctx, time.Now().Add(a.Global.Timeout).Add(maxTransfer))
	defer cancel()
	ctx, stop := wait.WithStallTimeout(ctx, a.Global.Timeout)
	defer stop()
	return do(ctx, k)
}

// openCache connects to a cache. The caller closes the client.
func (a *app) openCache(ctx context.Context, cache string, options ...client.Option) (*keyed, error) {
	c, full, name, err := a.Conn.ConnectTo(ctx, cache, options...)
	if err != nil {
		return nil, err
	}
	return &keyed{c.Cache(full), c, full, name}, nil
}

// about adds the cache's name to an error.
func (k *keyed) about(err error) error { return connect.AboutPreset(control.PresetCache, err, k.name) }

// aboutKey adds the key to an error. It distinguishes a missing key from a missing cache, which
// share an error code.
func (k *keyed) aboutKey(ctx context.Context, err error, key string) error {
	switch {
	case errors.Is(err, code.NotFound):
		if _, gone := k.c.Info(ctx, k.full); gone != nil {
			return k.about(gone)
		}
		return k.absent(1, key)
	case errors.Is(err, code.Conflict):
		return k.conflict(err, key)
	case errors.Is(err, code.TooMany):
		f := connect.AboutPreset(control.PresetCache, err, k.name)
		f.Do = "delete keys, or raise the limit: `margay cache update " + k.name + " --max-keys N`, or the node's storage.key_memory"
		return f
	}
	return k.about(err)
}

// absent returns the error for missing keys, given how many were requested.
func (k *keyed) absent(asked int, keys ...string) error {
	shown := make([]string, len(keys))
	for i, key := range keys {
		shown[i] = output.Show([]byte(key))
	}
	f := &exit.Error{
		Code: exit.NotThere, Do: "`margay cache keys " + k.name + "` lists the existing keys",
		Details: struct {
			Missing []string `json:"missing"`
		}{shown},
	}
	if len(keys) == 1 {
		f.Err = code.New(code.NotFound, "cache %s has no key %.200s", k.name, shown[0])
	} else {
		f.Err = code.New(code.NotFound, "cache %s is missing %d of %d keys: %.1000s", k.name, len(keys), asked, strings.Join(shown, ", "))
	}
	return f
}

// conflict reports the key's actual version after a failed condition.
func (k *keyed) conflict(err error, key string) error {
	version, _, ok := client.CurrentVersion(err)
	if !ok {
		return k.about(err)
	}
	f := &exit.Error{
		Err: code.New(code.Conflict, "cache %s: key %.200s has version %d", k.name, output.Show([]byte(key)), version),
		Do:  fmt.Sprintf("check the value with `margay get %s %s`, then retry with --if-version %d", k.name, human.Pasted(key), version),
		Details: struct {
			Version uint64 `json:"version"`
		}{version},
	}
	if version == 0 {
		f.Err = code.New(code.Conflict, "cache %s: key %.200s does not exist", k.name, output.Show([]byte(key)))
		f.Do = "to create it, retry with --if-absent"
	}
	return f
}

// printRawKey prints a key on a line of its own. If withValue is set, a tab and the value follow. It refuses an entry
// that a reader would take for other keys.
func (a *app) printRawKey(e *client.Entry, withValue bool) error {
	line := e.Key
	if withValue {
		line += "\t" + string(a.records.RawEntry(e))
	}
	if strings.Contains(line, "\n") || (withValue && strings.Contains(e.Key, "\t")) {
		return &exit.Error{
			Err:  fmt.Errorf("list key %.200q: raw output cannot show a line break, or a tab in a key that a value follows", e.Key),
			Code: exit.Usage, Data: "the listing is incomplete", Do: "use --output json",
		}
	}
	return a.Raw([]byte(line))
}

// writtenView is an acknowledged write of a key in JSON.
type writtenView struct {
	Key         string `json:"key"`
	KeyEncoding string `json:"key_encoding,omitempty"`
	Sum         *int64 `json:"sum,omitempty"`
	Deleted     bool   `json:"deleted,omitempty"`
	Version     uint64 `json:"version"`
}

func viewWritten(key string, version uint64) writtenView {
	v := writtenView{Version: version}
	v.Key, v.KeyEncoding = records.EncodeKey(key)
	return v
}

// completeKeys offers the caches and, after a cache, its keys.
func (a *app) completeKeys(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
	if len(args) == 0 {
		return a.Conn.CompleteLogs(control.PresetCache)(cmd, args, word)
	}
	const none = cobra.ShellCompDirectiveNoFileComp
	if a.Process.ReadEnvironment(cmd) != nil {
		return nil, none
	}
	a.Global.Timeout = min(a.Global.Timeout, time.Second)
	var keys []string
	err := a.cacheWithin(cmd, args[0], func(ctx context.Context, k *keyed) error {
		for e, err := range k.List(ctx, client.Prefix(word), client.KeysOnly()) {
			if err != nil || len(keys) == completedKeys {
				return err
			}
			keys = append(keys, e.Key)
		}
		return nil
	})
	if err != nil {
		return nil, none
	}
	return keys, none
}
