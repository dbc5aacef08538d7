// SPDX-License-Identifier: Apache-2.0

// Package rotation replaces the CA and the signing keys of joined nodes while they serve.
//
// The catalog holds the current step, a [trust.Authority]. Each member applies it to its files, and
// records that. A rotation has four phases:
//
//  1. Distributing begins with [Service.Start]. A new signing key signs, and the members trust the new
//     CA in addition to the old one. Each token lists both CAs.
//  2. Waiting begins once all running members have applied that. It revokes the old signing keys, so
//     that running clients fetch a token and learn the new CA. That cannot wait for the end: a thief with
//     a signing key could invite a node, and so get the new CA's key.
//  3. Switching begins with [Service.Finish]. The members take certificates from the new CA. Until then
//     they present the old ones, which clients that have yet to be updated need.
//  4. Stable begins once all running members have applied that. They drop the old CA.
//
// Any member moves on to phases 2 and 4, so no restart interrupts a rotation. No phase waits for a
// member that is down, which fetches the latest step from the others when it returns.
package rotation

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/internal/trust"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Service rotates the CA in a catalog. All fields are required.
type Service struct {
	Store *store.Store
	Wall  func() time.Time
	// Authority returns the certificate and key of this member's issuing CA in PEM format.
	Authority func() ([]byte, error)
	// Silent reports whether a broker is known to have stopped sending heartbeats.
	Silent func(st *store.State, name string) bool
	// RotateSigningKey adds a signing key, and returns once the brokers have it.
	RotateSigningKey func(context.Context, control.Rotation) (control.SigningKey, error)
}

// Status describes the CA and the progress of its rotation.
func (s *Service) Status(ctx context.Context) (out control.CAStatus, err error) {
	var a trust.Authority
	err = s.Store.View(ctx, func(st *store.State) (err error) {
		out.Pending, out.Away = s.lagging(st)
		a, err = s.current(st)
		return err
	})
	if err != nil {
		return out, err
	}
	issuer, other := a.Issuer()
	bundle := identity.CABundle([]byte(issuer + other))
	out.Phase, out.PEM = a.Phase, string(bundle)
	for _, ca := range control.ParseCAs(bundle) {
		sum := sha256.Sum256(ca.Raw)
		out.Authorities = append(out.Authorities, control.CAAuthority{
			Fingerprint: hex.EncodeToString(sum[:]),
			ExpiresAt:   ca.NotAfter.UTC(),
			Issuing:     slices.ContainsFunc(control.ParseCAs([]byte(issuer)), ca.Equal),
		})
	}
	return out, nil
}

// current returns the latest step. Before the first rotation, only the members' files have the CA.
func (s *Service) current(st *store.State) (trust.Authority, error) {
	if a := st.Authority(); a.Step != 0 {
		return a, nil
	}
	first, err := s.Authority()
	return trust.Authority{Phase: control.CAStable, New: string(first)}, err
}

// lagging returns the members that have yet to apply the latest step: those that run, and the others.
func (s *Service) lagging(st *store.State) (pending, away []string) {
	for _, m := range st.Members() {
		switch {
		case m.AuthorityStep >= st.Authority().Step:
		case !st.HasRun(m.Name) || s.Silent(st, m.Name):
			away = append(away, m.Name)
		default:
			pending = append(pending, m.Name)
		}
	}
	return pending, away
}

// SilentMembers returns the addresses of the members that send no heartbeats.
func (s *Service) SilentMembers() (addresses []string) {
	s.Store.Cached(func(st *store.State) {
		for _, m := range st.Members() {
			if s.Silent(st, m.Name) {
				addresses = append(addresses, m.Address)
			}
		}
	})
	return addresses
}

// checkStart returns an error unless a rotation can begin.
func checkStart(st *store.State) error {
	if err := st.CheckWritable(); err != nil { // the store would refuse only after the signing key has changed
		return err
	}
	if a := st.Authority(); a.Step != 0 && a.Phase != control.CAStable {
		return code.New(code.Conflict, "a rotation of the CA is in progress: see `margay ca status`, and end it with `margay ca finish`")
	}
	for _, m := range st.Members() {
		if m.Key == "" { // a holder of the old CA's key could take its place, and receive the new one
			return code.New(code.Conflict, "node %s has yet to record its public key: start it, or run `margay node remove %[1]s`", m.Name)
		}
	}
	for _, n := range st.NodeList() {
		if m := st.Member(n.ID); m.ID == "" || st.Expelled(m.ID) {
			return code.New(code.Conflict, "broker %s is not a member, so it would get no new certificate: drain and remove it", n.ID)
		}
	}
	return nil
}

// Start begins a rotation.
func (s *Service) Start(ctx context.Context) (control.CAStatus, error) {
	if err := s.Store.View(ctx, checkStart); err != nil {
		return control.CAStatus{}, err
	}
	// The audit entry belongs to the commit that begins the rotation.
	signer, err := s.RotateSigningKey(store.WithIntent(ctx, nil), control.Rotation{Delay: new(control.Duration(0))})
	if err != nil {
		return control.CAStatus{}, err
	}
	err = s.Store.Transact(ctx, func(tx *store.Tx) error {
		if err := checkStart(tx.State); err != nil {
			return err
		}
		a, err := s.current(tx.State)
		if err != nil {
			return err
		}
		next, err := identity.NextAuthority([]byte(a.New), s.Wall())
		if err != nil {
			return err
		}
		a.Old, a.New = a.New, string(next)
		a.Replaced = append(slices.Clip(a.Replaced), string(identity.CABundle([]byte(a.Old))))
		for _, k := range tx.SigningKeys() {
			if k.ID != signer.ID {
				a.OldSigningKeys = append(a.OldSigningKeys, k.ID)
			}
		}
		tx.RevokeInvitations() // a stolen node's command line may have one with uses left
		enter(tx, a, control.CADistributing)
		return nil
	})
	if err != nil {
		return control.CAStatus{}, err
	}
	return s.Status(ctx)
}

// Finish begins the switch to the new CA. If that has begun, it changes nothing.
func (s *Service) Finish(ctx context.Context) (control.CAStatus, error) {
	err := s.Store.Transact(ctx, func(tx *store.Tx) error {
		switch a := tx.Authority(); a.Phase {
		case control.CAWaiting:
			tx.RevokeInvitations() // they have the old CA's fingerprint
			enter(tx, a, control.CASwitching)
		case control.CASwitching:
		case control.CADistributing:
			pending, _ := s.lagging(tx.State)
			return code.New(code.Conflict, "the nodes are still learning the new CA (pending: %s): try again, or see their logs",
				strings.Join(pending, ", "))
		default:
			return code.New(code.Conflict, "no rotation of the CA is in progress: begin one with `margay ca rotate`")
		}
		return nil
	})
	if err != nil {
		return control.CAStatus{}, err
	}
	return s.Status(ctx)
}

// enter stores the step that follows a.
func enter(tx *store.Tx, a trust.Authority, phase string) {
	a.Phase = phase
	a.Step = max(a.Step+1, tx.Now().UnixMicro())
	a.Members = map[string]string{}
	for _, m := range tx.Members() {
		a.Members[m.ID] = m.Key
	}
	tx.PutAuthority(a)
}

// Advance ends a phase that only waits for the members, if all that run have applied it. It reports
// whether the catalog was in such a phase.
func (s *Service) Advance(ctx context.Context) (busy bool, err error) {
	var due bool
	check := func(st *store.State) {
		phase := st.Authority().Phase
		busy = phase == control.CADistributing || phase == control.CASwitching
		pending, _ := s.lagging(st)
		due = busy && len(pending) == 0
	}
	if s.Store.Cached(check); !due {
		return busy, nil
	}
	return true, s.Store.Transact(ctx, func(tx *store.Tx) error {
		check(tx.State)
		switch a := tx.Authority(); {
		case !due:
		case a.Phase == control.CADistributing:
			revokeSigningKeys(tx, a.OldSigningKeys)
			tx.RevokeInvitations() // a holder of those keys may have created more
			a.OldSigningKeys = nil
			enter(tx, a, control.CAWaiting)
		default:
			a.Old = ""
			enter(tx, a, control.CAStable)
		}
		return nil
	})
}

// revokeSigningKeys revokes the keys with the given ids, unless that would leave none. A catalog that
// was recovered from before the rotation lacks the new key.
func revokeSigningKeys(tx *store.Tx, ids []string) {
	if !slices.ContainsFunc(tx.SigningKeys(), func(k catalog.SigningKey) bool { return !slices.Contains(ids, k.ID) }) {
		return
	}
	for _, id := range ids {
		tx.RemoveSigningKey(id)
	}
}

// Report records that a member has applied a step. If the catalog was recovered from before that step,
// Report also restores it, because the members never go back.
func (s *Service) Report(ctx context.Context, name, id string, applied trust.Authority) error {
	var due bool
	check := func(st *store.State) {
		m := st.Member(name)
		due = m.ID == id && m.AuthorityStep < applied.Step
	}
	if s.Store.Cached(check); !due {
		return nil
	}
	return s.Store.Transact(ctx, func(tx *store.Tx) error {
		if check(tx.State); !due {
			return nil
		}
		if tx.Authority().Step < applied.Step {
			tx.PutAuthority(applied)
		}
		m := tx.Member(name)
		m.AuthorityStep = applied.Step
		tx.PutMember(name, m)
		return nil
	})
}
