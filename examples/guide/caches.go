// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"context"
	"errors"
	"fmt"
	"time"

	"margay.dev/client"
)

// Session is a cache's value.
type Session struct{ Cart []string }

func session(ctx context.Context, c *client.Client) error {
	sessions := c.CacheOf[Session]("sessions")
	if _, err := sessions.Put(ctx, "user/2", Session{}, client.TTL(30*time.Minute)); err != nil {
		return err // client.AsError(err).Class reports whether the value may be stored
	}
	s, err := sessions.Get(ctx, "user/2")
	if errors.Is(err, client.ErrNotFound) {
		return errors.New("signed out")
	}
	fmt.Println(s.Cart)
	return err
}

func addToCart(ctx context.Context, sessions *client.CacheOf[Session], item string) error {
	_, err := sessions.Update(ctx, "user/2", func(s *Session, _ bool) error {
		s.Cart = append(s.Cart, item)
		return nil
	})
	return err
}

// rename moves a value to a free key.
func rename(ctx context.Context, users *client.Cache, from, to string) error {
	old, err := users.Get(ctx, from)
	if err != nil {
		return err
	}
	_, err = users.Commit(ctx,
		client.Record{Key: []byte(to), Value: old.Value}.With(client.IfAbsent()),
		client.Record{Key: []byte(from)}.With(client.IfVersion(old.Version))) // no value: a deletion
	return err
}

// follow keeps a copy of the sessions in now.
func follow(ctx context.Context, sessions *client.CacheOf[Session], now map[string]Session) error {
	for item, err := range sessions.Watch(ctx, client.Prefix("user/"), client.WithSnapshot()) {
		switch {
		case err != nil:
			return err
		case item.Err != nil, item.Kind == client.Deleted, item.Kind == client.Expired:
			delete(now, item.Key) // item.Err: the value is no valid Session
		case item.Kind == client.Put:
			now[item.Key] = item.Value
		case item.Kind == client.Reset:
			clear(now) // a snapshot follows
		}
	}
	return nil
}

func mirrored(ctx context.Context, c *client.Client) error {
	flags, err := c.Cache("flags").Mirror(ctx, client.Prefix("checkout/"))
	if err != nil {
		return err
	}
	defer flags.Close()
	if e, ok := flags.Get("checkout/new"); ok && string(e.Value) == "on" {
		fmt.Println("the new checkout, as of version", e.Version)
	}
	return nil
}

// elect returns once this candidate leads. The version of the key is the token of its term, higher than any before.
func elect(ctx context.Context, locks *client.Cache, office, me string) (token uint64, err error) {
	for {
		token, err = locks.Put(ctx, office, []byte(me), client.IfAbsent(), client.TTL(10*time.Second))
		leads, _, conflict := client.CurrentVersion(err)
		if !conflict {
			return token, err
		}
		if err := vacant(ctx, locks, office, leads); err != nil {
			return 0, err
		}
	}
}

// vacant waits until the leader resigns or its lease expires.
func vacant(ctx context.Context, locks *client.Cache, office string, behind uint64) error {
	w, err := locks.Watch(ctx, client.Key(office), client.FromVersion(behind))
	if err != nil {
		return err
	}
	defer w.Close()
	for ch, err := range w.Changes(ctx) {
		if err != nil || ch.Kind != client.Put {
			return err
		}
	}
	return nil
}
