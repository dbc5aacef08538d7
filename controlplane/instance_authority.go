// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/coordinator"
	"margay.dev/controlplane/internal/rotation"
	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/internal/trust"
	"margay.dev/wire/control"
	"margay.dev/wire/netdial"
	"margay.dev/wire/wait"
)

// This file is a member's part in a rotation of the CA. Package rotation describes the phases.

const (
	// authorityFile holds the latest step that the member knows. It is written before the certificates.
	authorityFile = "authority.json"
	fetchInterval = time.Second
	fetchTimeout  = 3 * time.Second
)

// authorityState is what an instance knows of rotations.
type authorityState struct {
	members atomic.Pointer[[]string]         // the addresses to fetch steps from
	saved   atomic.Pointer[trust.Authority]  // the authority that authorityFile holds
	service atomic.Pointer[rotation.Service] // nil until the catalog is open
	changed chan struct{}                    // holds a value once a step was applied, which must then be reported

	mu      sync.Mutex // serializes [instance.applyAuthority]
	applied int64      // the step that the node's listeners and clients use
	failing bool       // the last attempt failed, and was logged
}

// readAuthority returns the member's latest step, or the zero value.
func (m *Member) readAuthority() (a trust.Authority, err error) {
	path := filepath.Join(m.dir, authorityFile)
	b, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return a, nil
	case err != nil:
		return a, err
	case json.Unmarshal(b, &a) != nil:
		return a, fmt.Errorf("%s is %w", path, catalog.ErrDamaged)
	}
	return a, nil
}

// loadAuthority must precede the node's first [Member.Update].
func (in *instance) loadAuthority() error {
	m := in.cfg.Joined.Member
	a, err := m.readAuthority()
	in.authorities.changed = make(chan struct{}, 1)
	in.authorities.saved.Store(&a)
	in.authorities.members.Store(new(m.Addresses()))
	return err
}

// applyAuthority makes the node use a step, or its saved one if that is later. It returns the one in use.
func (in *instance) applyAuthority(a trust.Authority) (_ trust.Authority, err error) {
	s, joined := &in.authorities, in.cfg.Joined
	s.mu.Lock()
	defer s.mu.Unlock()
	defer func() {
		if err != nil && !s.failing {
			in.cfg.Logger.Error("cannot apply the rotation of the CA; retrying", "error", err)
		}
		s.failing = err != nil
	}()
	if a.Step > s.saved.Load().Step {
		if err := joined.Member.saveJSON(authorityFile, a); err != nil {
			return a, err
		}
		s.saved.Store(new(a))
	}
	a = *s.saved.Load()
	if a.Step == s.applied {
		return a, nil
	}
	issuer, other := a.Issuer()
	if err := identity.SaveAuthorities(in.cfg.Certs, []byte(issuer), []byte(other)); err != nil {
		return a, err
	}
	if err := joined.AuthorityChanged(); err != nil {
		return a, err
	}
	if _, err := in.cert.Reload(); err != nil {
		return a, err
	}
	s.applied = a.Step
	wait.Signal(s.changed)
	in.cfg.Logger.Info("applied the state of the cluster's CA", "phase", a.Phase)
	return a, nil
}

// rotations returns nil unless the node has joined and can follow a rotation.
func (in *instance) rotations(c *coordinator.Coordinator) *rotation.Service {
	if in.replica == nil || in.cfg.Joined.AuthorityChanged == nil {
		return nil
	}
	return &rotation.Service{
		Store: in.store, Wall: in.cfg.Wall, Authority: in.authority, Silent: c.Silent, RotateSigningKey: in.tenancy.Rotate,
	}
}

// followAuthority applies and reports each step in the catalog, until ctx ends.
func (in *instance) followAuthority(ctx context.Context, s *rotation.Service) {
	in.authorities.service.Store(s)
	for ctx.Err() == nil {
		changed := in.store.Changed()
		instances, _ := in.addresses()
		in.authorities.members.Store(&instances)
		var latest trust.Authority
		in.store.Cached(func(st *store.State) { latest = st.Authority() })
		applied, err := in.applyAuthority(latest)
		if err == nil {
			err = s.Report(ctx, in.cfg.Name, in.cfg.Joined.Member.ID(), applied) // the instance logs an outage
		}
		// A member that falls silent changes nothing in the catalog, so a phase that waits must be polled.
		var retry <-chan time.Time
		if busy, _ := s.Advance(ctx); busy || err != nil {
			retry = time.After(openRetry)
		}
		select {
		case <-changed:
		case <-in.authorities.changed:
		case <-retry:
		case <-ctx.Done():
		}
	}
}

// catchUpAuthority asks the members that this one has lost contact with for their latest step, until ctx
// ends. The cause may be a rotation that it has missed.
func (in *instance) catchUpAuthority(ctx context.Context) {
	for ctx.Err() == nil {
		if s := in.authorities.service.Load(); s == nil || in.front.fault.Load() != nil {
			in.fetchAuthority(ctx, *in.authorities.members.Load())
		} else {
			// After `margay node recover`, a member that missed a rotation has a catalog all by itself.
			in.fetchAuthority(ctx, s.SilentMembers())
		}
		wait.Sleep(ctx, fetchInterval)
	}
}

func (in *instance) fetchAuthority(ctx context.Context, addresses []string) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	dial := in.cfg.Joined.Dial
	if dial == nil {
		dial = netdial.Dialer{}.DialContext
	}
	// applyAuthority logs its failures, and the next call tries again.
	_, _ = in.applyAuthority(trust.Authority{}) // a crash may have interrupted the saved step
	if len(addresses) > 0 {                     // the members may also have moved
		addresses = slices.Concat(addresses, in.cfg.Joined.Seeds)
	}
	var asking sync.WaitGroup
	for _, address := range addresses {
		if address == in.cfg.Joined.Address {
			continue
		}
		// Failures are normal: a member may be down, or have seen no rotation.
		asking.Go(func() {
			raw, err := dial(ctx, "tcp", address)
			if err != nil {
				return
			}
			if a, err := rotation.Fetch(ctx, raw, in.cert.ClientTLS(""), in.replica.Roll()); err == nil {
				_, _ = in.applyAuthority(a)
			}
		})
	}
	asking.Wait()
}

func (in *instance) serveAuthority(w http.ResponseWriter, r *http.Request) {
	rotation.Serve(w, r, *in.authorities.saved.Load(), in.replica.Roll(), in.cfg.Joined.Member.ID())
}

// memberTLS configures one handshake of a member's listener, with the CAs that are trusted now.
func (in *instance) memberTLS(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	c := in.cert.PeerTLS()
	c.NextProtos = []string{"h2", "http/1.1"}
	c.ClientAuth = tls.VerifyClientCertIfGiven
	if hello.ServerName == rotation.ServerName {
		c.ClientAuth, c.ClientCAs = tls.RequireAnyClientCert, nil
	}
	return c, nil
}

// rotatedCA returns the trusted CAs for clients to learn. It is empty until the first rotation.
func (in *instance) rotatedCA() string {
	bundle := identity.CABundle(in.cert.CA())
	if all := control.ParseCAs(bundle); len(all) == 0 || control.CAGeneration(all[0]) == 1 {
		return ""
	}
	return string(bundle)
}
