// SPDX-License-Identifier: Apache-2.0

package invite

import (
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"net/http"
	"slices"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	defaultTTL = time.Hour
	maxTTL     = 7 * 24 * time.Hour
	maxCount   = 100
	// keepEnded is how long an expired invitation stays listed, and is refused with its cause.
	keepEnded = 7 * 24 * time.Hour
)

// Service manages the invitations in a catalog.
type Service struct {
	Store *store.Store
	Wall  func() time.Time
	// Authority returns the CA's certificate and key in PEM format.
	Authority func() ([]byte, error)
	// Silent reports whether a broker is known to have stopped sending heartbeats. Only
	// [Service.Redeem] needs it.
	Silent func(st *store.State, name string) bool
	// Sponsor signs the admissions. Only [Service.Redeem] needs it.
	Sponsor *Sponsor
	// Needing names the shards that would lose their majority or last copy with a node's data
	// directory, or returns "". Only [Service.Redeem] needs it.
	Needing func(st *store.State, name string) string
	// IsPeer, if set, reports whether a request has proved the peers' secret.
	IsPeer func(*http.Request) bool

	// Founder is set on a single node. It returns the node as a cluster's first member, or why it
	// cannot become that. Founded is called after the commit that lists the member.
	Founder func(context.Context) (store.NamedMember, error)
	Founded func(context.Context)
}

// Create stores a new invitation and returns it with its token.
func (s *Service) Create(ctx context.Context, r control.InvitationRequest) (out control.Invitation, err error) {
	count, ttl := cmp.Or(r.Count, 1), cmp.Or(time.Duration(r.TTL), defaultTTL)
	switch {
	case count < 1 || count > maxCount:
		return out, code.New(code.BadRequest, "count %d is not between 1 and %d", count, maxCount)
	case ttl < 0 || ttl > maxTTL:
		return out, code.New(code.BadRequest, "ttl %v is not between 0s and %v", r.TTL, control.Duration(maxTTL))
	}
	authority, err := s.Authority()
	if err != nil {
		return out, err
	}
	var founder store.NamedMember
	if s.Founder != nil {
		if founder, err = s.Founder(ctx); err != nil {
			return out, err
		}
	}
	t := Token{fingerprint: fingerprint(authority)}
	_, _ = rand.Read(t.secret[:]) // never fails
	id, now := idOf(t.secret[:]), s.Wall()
	var creator string
	if intent := store.IntentOf(ctx); intent != nil {
		intent.Entry.Resource += "/" + id
		creator = intent.Entry.Subject
	}
	err = s.Store.Transact(ctx, func(tx *store.Tx) error {
		if t.addresses = s.addresses(tx.State); s.Founder != nil {
			if err := checkMemoryLogs(tx.State, r); err != nil {
				return err
			}
			tx.PutMember(founder.Name, founder.Member)
			t.addresses = []string{founder.Address}
		}
		for old, i := range tx.Invitations.Of("") {
			if now.Sub(i.Spec.ExpiresAt) > keepEnded {
				tx.Invitations.Remove(tx, "", old)
			}
		}
		i := store.Invitation{Hash: hashOf(t.secret[:]), Count: count, ExpiresAt: now.Add(ttl).UTC(), Creator: creator}
		out = describe(tx.State, id, tx.Invitations.Put(tx, "", id, store.Record[store.Invitation]{Spec: i}), now)
		return tx.Invitations.Admit("", 1)
	})
	if err != nil {
		return control.Invitation{}, err
	}
	if s.Founder != nil {
		s.Founded(ctx)
	}
	out.Token, out.Addresses = t.text(), t.addresses
	return out, nil
}

// addresses returns the members for a token. It prefers those that run.
func (s *Service) addresses(st *store.State) []string {
	var running, silent []string
	for _, m := range st.Members() {
		if s.Silent != nil && s.Silent(st, m.Name) {
			silent = append(silent, m.Address)
		} else {
			running = append(running, m.Address)
		}
	}
	all := append(running, silent...)
	return all[:min(len(all), maxAddresses)]
}

// checkMemoryLogs refuses to restart a single node's broker if that loses records.
func checkMemoryLogs(st *store.State, r control.InvitationRequest) error {
	for _, id := range st.Names {
		if l := st.Logs[id]; l.Storage == control.StorageMemory && !r.DiscardMemory {
			return code.New(code.Conflict, "the first invitation restarts this node's broker, which empties memory logs such as %s: "+
				"accept that with --discard-memory", l.FullName())
		}
	}
	return nil
}

// stateOf calls an invitation open for as long as it can yield the CA's key.
func stateOf(st *store.State, i *store.Invitation, now time.Time) string {
	switch {
	case i.Revoked:
		return control.InvitationRevoked
	case len(i.Admitted) >= i.Count && !slices.ContainsFunc(i.Admitted, func(a store.Admission) bool { return isPending(st, a) }):
		return control.InvitationUsed
	case !now.Before(i.ExpiresAt):
		return control.InvitationExpired
	}
	return control.InvitationOpen
}

func describe(st *store.State, id string, r store.Record[store.Invitation], now time.Time) control.Invitation {
	d := control.Invitation{ID: id, State: stateOf(st, &r.Spec, now), Count: r.Spec.Count, CreatedAt: r.CreatedAt, ExpiresAt: r.Spec.ExpiresAt}
	for _, a := range r.Spec.Admitted {
		d.Joined = append(d.Joined, a.Name)
	}
	return d
}

// List returns the invitations, oldest first.
func (s *Service) List(ctx context.Context) (all []control.Invitation, err error) {
	err = s.Store.View(ctx, func(st *store.State) error {
		records := st.Invitations.Of("")
		for _, id := range slices.Sorted(maps.Keys(records)) {
			all = append(all, describe(st, id, records[id], s.Wall()))
		}
		return nil
	})
	slices.SortStableFunc(all, func(a, b control.Invitation) int { return a.CreatedAt.Compare(b.CreatedAt) })
	return all, err
}

// Revoke ends an invitation.
func (s *Service) Revoke(ctx context.Context, id string) error {
	return s.Store.Transact(ctx, func(tx *store.Tx) error {
		r, ok := tx.Invitations.Of("")[id]
		if !ok {
			return code.New(code.NotFound, "no invitation has that id: see `margay node invite list`").WithSubcode(code.UnscopedName)
		}
		r.Spec.Revoked = true
		tx.Invitations.Put(tx, "", id, r)
		return nil
	})
}
