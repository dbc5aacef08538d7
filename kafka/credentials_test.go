// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// tokenService is a control plane that issues numbered tokens, or fails with a code.
type tokenService struct {
	*logins
	exchanges, failure atomic.Int32
}

func newTokenService(t *testing.T) *tokenService {
	t.Helper()
	s := &tokenService{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		var body any = control.TokenResponse{Token: fmt.Sprint(s.exchanges.Add(1)), ExpiresAt: time.Now().Add(time.Hour)}
		if c := code.Code(s.failure.Load()); c != 0 {
			problem := control.NewProblem(code.New(c, "refused"), "")
			w.Header().Set("Content-Type", control.ProblemType)
			w.WriteHeader(problem.Status)
			body = problem
		}
		_ = json.NewEncoder(w).Encode(body)
	}))
	t.Cleanup(server.Close)
	s.logins = newLogins(control.ClientConfig{Address: server.URL, Timeout: time.Minute}, noKeys{})
	return s
}

func (s *tokenService) credential(ctx context.Context, key, host string) (*credential, error) {
	return s.credentialFor(ctx, keyProof{s.keys, key}, host)
}

func isDenied(err error) bool {
	_, denied := errors.AsType[deniedError](err)
	return denied
}

func TestTokensAreSharedRenewedAndWithdrawn(t *testing.T) {
	s := newTokenService(t)
	c, err := s.credential(t.Context(), "key", "a")
	if again, _ := s.credential(t.Context(), "key", "b"); err != nil || again != c || s.exchanges.Load() != 1 {
		t.Fatalf("%d exchanges: %v", s.exchanges.Load(), err)
	}
	renew := func(failure code.Code) (string, error) {
		s.failure.Store(int32(failure))
		c.latest.renewAt, c.failedAt = time.Time{}, time.Time{}
		got, err := c.token(t.Context(), "")
		return got.text, err
	}
	if got, err := renew(0); got != "2" {
		t.Errorf("renewal: %q, %v", got, err)
	}
	if got, err := renew(code.Internal); got != "2" {
		t.Errorf("renewal during an outage: %q, %v", got, err)
	}
	if _, err := s.credential(t.Context(), "other", "a"); err == nil || isDenied(err) {
		t.Errorf("a new key during an outage: %v", err)
	}
	if got, err := renew(code.Unauthenticated); got != "" || !isDenied(err) {
		t.Errorf("renewal of a revoked key: %q, %v", got, err)
	}
}

func TestFailedLoginsThrottleOnlyNewKeysOfTheirHost(t *testing.T) {
	s := newTokenService(t)
	if _, err := s.credential(t.Context(), "good", "a"); err != nil {
		t.Fatal(err)
	}
	s.failure.Store(int32(code.Unauthenticated))
	if _, err := s.credential(t.Context(), "bad", "a"); !isDenied(err) || s.debts["a"].IsZero() || len(s.cached) != 1 {
		t.Fatalf("%v, with %d cached keys", err, len(s.cached))
	}
	future := time.Now().Add(time.Hour)
	for range 2 * failureBurst {
		s.charge("a", future)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := s.credential(ctx, "bad", "a"); err == nil || s.exchanges.Load() != 2 {
		t.Errorf("throttled key: %v after %d exchanges", err, s.exchanges.Load())
	}
	if _, err := s.credential(t.Context(), "good", "a"); err != nil || s.throttle("b", future) != 0 {
		t.Errorf("the cached key or another host is affected: %v", err)
	}
}
