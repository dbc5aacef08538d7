// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"margay.dev/controlplane/catalog"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// scriptedBackend stores nothing. Each commit returns the next error sent to it.
type scriptedBackend chan error

func (scriptedBackend) Load(context.Context, Head) ([]Row, bool, error)   { return nil, false, nil }
func (b scriptedBackend) Commit(context.Context, Head, Head, []Row) error { return <-b }
func (scriptedBackend) Close() error                                      { return nil }

func TestConcurrentCreationsShareACommit(t *testing.T) {
	for _, failure := range []error{nil, catalog.ErrUncertain} {
		synctest.Test(t, func(t *testing.T) {
			commits := make(scriptedBackend)
			s, _ := Open(t.Context(), commits, Options{Shared: true})
			go s.Transact(t.Context(), func(tx *Tx) error {
				tx.Quotas.Put(tx, "acme", "", Record[control.Quota]{Spec: control.Quota{Logs: 2}})
				return nil
			})
			synctest.Wait()
			for i, name := range []string{"a", "a", "b", "c"} {
				want := cmp.Or(failure, []error{nil, catalog.ErrExists, nil, code.TooMany}[i])
				l := control.Log{ID: batch.NewLogID(), Tenant: "acme", Namespace: "prod", Name: name, Shards: 1}
				go func() {
					_, err := s.CreatePlaced(WithIntent(t.Context(), &Intent{}), l, func(tx *Tx) error {
						tx.Assign(brokerapi.Assignment{Log: l.ID, Leader: []string{"n1", "n2"}[tx.Leads["n1"]]})
						return nil
					})
					if !errors.Is(err, want) {
						t.Errorf("creation %d: got %v, want %v", i, err, want)
					}
				}()
				synctest.Wait()
			}
			commits <- nil
			commits <- ErrStale
			commits <- failure
			synctest.Wait()
			each := 1
			if failure != nil {
				each = 0
			}
			if st := s.state; st.Leads["n1"] != each || st.Leads["n2"] != each || int(st.audit.lastID()) != 2*each {
				t.Errorf("leaders %v, audit log %v", st.Leads, st.audit)
			}
		})
	}
}

func TestCreationRespectsTheLimitOnScopes(t *testing.T) {
	commits := make(scriptedBackend)
	close(commits)
	s, _ := Open(t.Context(), commits, Options{})
	for i := range 10_000 {
		name := fmt.Sprint("s", i)
		setNested(s.state.Tenants.all(), "", name, Record[control.ScopeSpec]{})
		setNested(s.state.Namespaces.all(), "s0", name, Record[control.ScopeSpec]{})
	}
	for scope, want := range map[[2]string]error{
		{"s0", "s0"}: nil, {"s1", "new"}: nil, {"s0", "new"}: code.TooMany, {"new", "s0"}: code.TooMany,
	} {
		l := control.Log{ID: batch.NewLogID(), Tenant: scope[0], Namespace: scope[1], Name: "a", Shards: 1}
		if _, err := s.CreatePlaced(t.Context(), l, func(*Tx) error { return nil }); !errors.Is(err, want) {
			t.Errorf("in %v: got %v, want %v", scope, err, want)
		}
	}
}
