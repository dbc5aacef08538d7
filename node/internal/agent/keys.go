// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/token"
	"margay.dev/wire/wait"
)

// KeysFileName is the saved [keyDirectory] in the data directory, in the form of [FileName]. Its
// modification time is that of the last confirmation.
const KeysFileName = "keys.snapshot"

const (
	keysFormat = "margay-keys 1"
	// keysRetry is the pause after a failed request for keys.
	keysRetry = time.Second
	// maxKeysLag is how much older than the catalog the directory may be. Revocations stay in the
	// catalog for an hour, so the catalog then lists every one that the directory has missed.
	maxKeysLag = 30 * time.Minute
)

type savedKeys struct {
	Cluster string `json:"cluster"`
	brokerapi.KeyChanges
}

// KeyClaims verifies an API key without the control plane, and returns the claims for its token.
// Their ExpiresAt is the key's own, or zero, and may have passed. KeyClaims reports false if the key
// is unknown or revoked, or if the broker has no recent copy of the keys.
func (a *Agent) KeyClaims(apiKey string) (token.Claims, bool) {
	if !a.hasRecentKeys() {
		return token.Claims{}, false
	}
	return a.keys.claims(apiKey, a.catalog.access())
}

func (a *Agent) hasRecentKeys() bool {
	_, confirmed := a.keys.state()
	return !confirmed.IsZero() && time.Since(confirmed)-a.Outage() <= maxKeysLag
}

// followKeys polls an instance for changes of the keys until ctx ends.
func (a *Agent) followKeys(ctx context.Context, in *instance) error {
	for reported := false; ctx.Err() == nil; {
		request := a.keys.request()
		var changes brokerapi.KeyChanges
		err := a.call(ctx, in, brokerapi.KeysPath, a.catalog.position(), request, &changes)
		if err == nil {
			a.keys.apply(request.Head, &changes, time.Now())
			reported = false
			continue
		}
		// The poll of the catalog resolves refusals, and reports an instance that is down.
		wait.Sleep(ctx, keysRetry) // the loop checks ctx
		if !reported && ctx.Err() == nil && time.Since(in.lastCurrent()) < keysRetry {
			a.log.Warn("cannot get the hashed API keys, so Kafka logins need the control plane; upgrade it if it is older than this broker",
				"url", in.url, "error", err)
			reported = true
		}
	}
	return ctx.Err()
}

// loadKeys reads the saved keys. A broker that does not follow the keys deletes them.
func (a *Agent) loadKeys() {
	path := filepath.Join(a.cfg.Dir, KeysFileName)
	if !a.cfg.FollowKeys {
		_ = os.Remove(path) // there is usually none
		return
	}
	var saved savedKeys
	var changes []brokerapi.KeyChanges
	info, err := os.Stat(path)
	if err == nil {
		changes, a.keysFile, err = readFile[brokerapi.KeyChanges](path, keysFormat, &saved)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		a.log.Warn("ignoring the saved API keys", "file", path, "error", err)
	case saved.Cluster != a.cfg.Cluster:
		a.log.Warn("ignoring the saved API keys of another cluster", "file", path)
	default:
		age := max(a.cfg.Wall().Sub(info.ModTime()), 0)
		for _, c := range append([]brokerapi.KeyChanges{saved.KeyChanges}, changes...) {
			a.keys.apply(a.keys.request().Head, &c, time.Now().Add(-age))
		}
	}
}

// keepKeysSaved saves the keys after changes, and once more when ctx ends. saved is the number of
// edits that the file has.
func (a *Agent) keepKeysSaved(ctx context.Context, saved uint64) error {
	path := filepath.Join(a.cfg.Dir, KeysFileName)
	for failing := false; ; {
		select {
		case <-a.keys.received:
		case <-ctx.Done():
		}
		stopping, began := ctx.Err(), time.Now()
		edits, confirmed := a.keys.state()
		stamp := func(file string) {
			_ = os.Chtimes(file, time.Time{}, a.cfg.Wall().Add(-time.Since(confirmed))) // an older time only distrusts the file sooner
		}
		compact := stopping != nil && edits > 0 && a.keysFile.hasChanges()
		if compact || edits != saved {
			err := a.saveKeys(path, stopping != nil, stamp)
			if err == nil {
				saved = edits
			} else if !failing {
				a.log.Warn("cannot save the hashed API keys; retrying", "error", err)
			}
			failing = err != nil
		} else if edits > 0 {
			stamp(path)
		}
		if stopping != nil {
			return stopping
		}
		wait.Sleep(ctx, 4*time.Since(began)) // saving takes at most a fifth of a core
	}
}

// saveKeys makes the keys durable. If whole is set, it leaves no changes in the file.
func (a *Agent) saveKeys(path string, whole bool, stamp func(string)) error {
	if !whole && a.keysFile.append(path, a.keys.takeUnsaved(), stamp) {
		return nil
	}
	return a.keysFile.replace(path, keysFormat, savedKeys{a.cfg.Cluster, a.keys.takeWhole()}, stamp)
}
