// SPDX-License-Identifier: Apache-2.0

package tier

import (
	"bytes"
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"strings"
	"time"

	"margay.dev/wire/wait"
)

// This file finds out whether a store's owner still runs, without comparing clocks and without periodic
// writes:
//
//  1. Each broker of the owner keeps a presence object, and deletes it when it stops.
//  2. A claimant overwrites the presence objects that it finds with a question.
//  3. A running broker reads its object every [PresenceInterval], and restores it.
//  4. If none is restored in time, the brokers were killed, and the claimant deletes their objects.
//
// Step 2 must not delete the objects: an interrupted claimant's next attempt would find nothing to wait for.

const (
	// PresencePrefix begins the name of a presence object. The broker's name follows.
	PresencePrefix = "running/"
	// PresenceInterval is how often a broker must call [ShowPresence].
	PresenceInterval = 15 * time.Second
	// PresenceWait is how long [AwaitOwnerStopped] waits for the brokers' responses.
	PresenceWait = 2 * PresenceInterval

	presenceRunning = "running\n"
	presenceAsked   = "asked\n"
)

// ErrOwnerRunning means that a broker of the store's owner has just shown that it runs.
var ErrOwnerRunning = errors.New("its owner is still running")

// ShowPresence makes sure that a broker's presence object says that it runs. It writes only to a store
// that owner has claimed.
func ShowPresence(ctx context.Context, s Store, owner Owner, broker string) error {
	running, err := showsRunning(ctx, s, PresencePrefix+broker)
	if err != nil {
		return err
	}
	if running {
		return nil // the object needs no change
	}
	if err := CheckOwner(ctx, s, owner); err != nil {
		return err
	}
	return putBytes(ctx, s, PresencePrefix+broker, []byte(presenceRunning))
}

// EndPresence deletes a broker's presence object, unless the store has passed to another owner, which
// may have a broker of the same name.
func EndPresence(ctx context.Context, s Store, owner Owner, broker string) error {
	if err := CheckOwner(ctx, s, owner); err != nil {
		return err
	}
	return s.Delete(ctx, PresencePrefix+broker)
}

// AwaitOwnerStopped returns an error that matches [ErrOwnerRunning] if a broker still uses the store.
// Unless all brokers have stopped cleanly, it calls waiting, and then takes up to [PresenceWait].
//
// It cannot see a broker that cannot reach the store.
func AwaitOwnerStopped(ctx context.Context, s Store, waiting func()) error {
	present, err := s.List(ctx, PresencePrefix)
	if err != nil {
		return err
	}
	var asked []string
	for _, o := range present {
		if _, unfinished := Unfinished(o.Name); unfinished {
			continue
		}
		if err := putBytes(ctx, s, o.Name, []byte(presenceAsked)); err != nil {
			return err
		}
		asked = append(asked, o.Name)
	}
	if len(asked) == 0 {
		return nil
	}
	waiting()
	if err := awaitSilence(ctx, s, asked); err != nil {
		return err
	}
	for _, name := range asked {
		if err := s.Delete(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// awaitSilence returns nil if none of the presence objects is restored within [PresenceWait].
func awaitSilence(ctx context.Context, s Store, asked []string) error {
	deadline := time.Now().Add(PresenceWait)
	for last := false; !last; {
		if !wait.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
		last = time.Now().After(deadline) // the last round must begin after it, however slow the store is
		for _, name := range asked {
			running, err := showsRunning(ctx, s, name)
			if err != nil {
				return err
			}
			if running {
				return fmt.Errorf("claim %s: %w, with the broker %q", s, ErrOwnerRunning, strings.TrimPrefix(name, PresencePrefix))
			}
		}
	}
	return nil
}

func showsRunning(ctx context.Context, s Store, name string) (bool, error) {
	data, err := s.Get(ctx, name, 0, int64(len(presenceRunning)))
	if errors.Is(err, ErrNotFound) {
		return false, nil
	}
	return string(data) == presenceRunning, err
}

func putBytes(ctx context.Context, s Store, name string, data []byte) error {
	return s.Put(ctx, name, bytes.NewReader(data), int64(len(data)), md5.Sum(data))
}
