// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"margay.dev/client/admin"
	"margay.dev/client/outbox"
)

const userCount = 3

// setup creates the queue and the tables, and empties the tables. A sweep resets only Margay.
func (s *service) setup(ctx context.Context) error {
	a, err := admin.FromContext(s.cluster)
	if err != nil {
		return err
	}
	defer a.Close()
	if _, err := a.EnsureQueue(ctx, admin.QueueSpec{Name: "welcomes"}); err != nil {
		return err
	}
	_, err = s.pool.Exec(ctx, outbox.Schema+`
		CREATE TABLE IF NOT EXISTS signup_users (name text PRIMARY KEY, welcomed boolean NOT NULL DEFAULT false);
		DELETE FROM signup_users;
		DELETE FROM margay_outbox WHERE log = 'welcomes'`)
	return err
}

// test signs users up one by one. It waits for the outbox after each, because a sweep cannot see the
// rows that wait there.
func (s *service) test(ctx context.Context) error {
	for n := range userCount {
		if err := retry(ctx, func() error { return s.put(ctx, fmt.Sprint("user-", n)) }); err != nil {
			return err
		}
		if err := retry(ctx, func() error { return s.expect(ctx, 0, "margay_outbox WHERE log = 'welcomes'") }); err != nil {
			return err
		}
	}
	return nil
}

func (s *service) put(ctx context.Context, name string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://"+s.listen+"/users/"+name, nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("sign up %s: %s", name, response.Status)
	}
	return nil
}

// retry repeats try until it succeeds, for up to a minute.
func retry(ctx context.Context, try func() error) error {
	deadline := time.Now().Add(time.Minute)
	for {
		err := try()
		if err == nil || ctx.Err() != nil || time.Now().After(deadline) {
			return err
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// check returns an error unless each user was welcomed.
func (s *service) check(ctx context.Context) error {
	return s.expect(ctx, userCount, "signup_users WHERE welcomed")
}

func (s *service) expect(ctx context.Context, want int, rows string) error {
	var got int
	if err := s.pool.QueryRow(ctx, "SELECT count(*) FROM "+rows).Scan(&got); err != nil {
		return err
	}
	if got != want {
		return fmt.Errorf("%d rows in %s, want %d", got, rows, want)
	}
	return nil
}
