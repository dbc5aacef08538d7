// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/user"
	"margay.dev/wire/control"
)

func TestControlPlaneThatHangsCostsOneTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &Handler{user: &user.User{ControlPlane: func() (*control.Client, error) {
			return control.NewClient(control.ClientConfig{Address: "http://127.0.0.1:1"}) // never called
		}}}
		began := time.Now()
		refusals := h.changeEach(t.Context(), 10*concurrentChanges, time.Minute, func(ctx context.Context, _ changer, _ int) *errcode.Error {
			<-ctx.Done()
			return errcode.New(errcode.RequestTimedOut, "no response")
		})
		if took := time.Since(began); took != time.Minute || slices.Contains(refusals, nil) {
			t.Errorf("after %v, the refusals are %v", took, refusals)
		}
	})
}

func TestChangeOutlivesItsClientButNotTheServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Config{})
		client, leave := context.WithCancel(t.Context())
		work, release := s.outlive(client)
		defer release()
		leave()
		synctest.Wait()
		if work.Err() != nil {
			t.Error("the change ends with its client")
		}
		s.Stop()
		synctest.Wait()
		if work.Err() == nil {
			t.Error("the change outlives the server")
		}
	})
}
