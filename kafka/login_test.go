// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/kafka/internal/admission"
	"margay.dev/kafka/internal/user"
	"margay.dev/wire/control"
)

func noPlaces() places { return places{leaveAnonymous: func() {}, leaveOpen: func() {}} }

// laggingDirectory has the login "old", and its control plane also has "new".
type laggingDirectory struct{ Directory }

func (laggingDirectory) KnownLogin(name brokerapi.LoginName) (l brokerapi.Login, _ VerifiedKey) {
	if name == "old" {
		l.KeyID = "1"
	}
	return l, VerifiedKey{}
}

func (laggingDirectory) FetchLogin(_ context.Context, name brokerapi.LoginName) (l brokerapi.Login, _ error) {
	if name == "new" {
		l.KeyID = "2"
	}
	return l, nil
}

func TestFailedProofsAreConfirmedAndThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{cfg: Config{Logins: Logins{Directory: laggingDirectory{}}}, logins: newLogins(control.ClientConfig{}, noKeys{}, 1)}
		expect := func(name brokerapi.LoginName, want error, delay time.Duration) {
			t.Helper()
			began := time.Now()
			c := &conn{srv: s, places: noPlaces(), user: &user.User{Host: "a"}, login: loginState{deadline: began.Add(time.Minute)}}
			_, err := c.findLogin(t.Context(), name, func(l brokerapi.Login) error {
				if !l.Exists() {
					return errors.New("unknown")
				}
				return nil
			})
			if !errors.Is(err, want) || time.Since(began) != delay {
				t.Fatalf("%s: got %v after %v, want %v after %v", name, err, time.Since(began), want, delay)
			}
		}
		expect("new", nil, 0)
		for range admission.FailureBurst {
			expect("missing", errInvalidKey, 0)
		}
		expect("missing", errInvalidKey, admission.FailureCost)
		expect("new", nil, 0)
		expect("old", nil, 0)
	})
}
