// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"time"

	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/coordinator"
	"margay.dev/controlplane/internal/invite"
	"margay.dev/controlplane/internal/peers"
	"margay.dev/controlplane/internal/raftdb"
	"margay.dev/controlplane/internal/rotation"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/netdial"
	"margay.dev/wire/token"
)

// MemberConfig makes an instance that of a joined node, which keeps its own copy of the catalog.
type MemberConfig struct {
	Member *Member
	// Address is the host:port at which the others reach [InstanceConfig.Listener].
	Address string
	// Seeds are further host:port addresses at which to look for members that have moved.
	Seeds []string
	// SecretFile, if set, holds the secret with which peers join without an invitation.
	SecretFile string
	// Dial opens TCP connections to the other members. It is optional.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// BeforeWrite, if set, is called before each write to the catalog's log. It lets a local cluster make
	// the write hang or fail.
	BeforeWrite func() error
	// Changed is called before [InstanceConfig.Ready], and whenever the members or brokers change. It
	// receives the host:port of each instance and of each broker.
	Changed func(instances, brokers []string)
	// Waiting, if set, is called before [InstanceConfig.Ready] whenever the catalog cannot be opened. It
	// receives the cause and its remedy, in a form that unauthenticated callers may see.
	Waiting func(reason string)
	// Wrap, if set, adds routes to the instance's port. It sees each path before that is cleaned.
	Wrap func(instance http.Handler) http.Handler
	// WrapConnections is the number of further connections to admit for those routes, so that their
	// long responses cannot lock out the other members.
	WrapConnections int
	// Verifier, if set, is called at the start with a function for [tls.Config.VerifyConnection] that
	// accepts only the instances of members.
	Verifier func(func(tls.ConnectionState) error)
	// AuthorityChanged is called when a rotation has changed the member's CAs. It must call [Member.Renew],
	// and make the rest of the node use the result. If it is nil, the node takes no part in rotations.
	AuthorityChanged func() error
}

// openReplica starts this node's part of the replicated catalog.
func (in *instance) openReplica() (err error) {
	m := in.cfg.Joined
	if err := in.loadAuthority(); err != nil {
		return err
	}
	in.replica, err = raftdb.Open(raftdb.Options{
		Dir: m.Member.catalogDir(), Self: raftdb.Member{ID: m.Member.ID(), Address: m.Address},
		Seeds: append(m.Member.Addresses(), m.Seeds...), Dial: in.dialMember, Identify: serverOf, Welcomed: m.Member.welcomed(), Logger: in.cfg.Logger,
		BeforeWrite: m.BeforeWrite,
	})
	if err != nil {
		return err
	}
	if err := in.checkOwnKey(); err != nil {
		return errors.Join(err, in.replica.Close())
	}
	if m.Verifier != nil {
		m.Verifier(in.verifyInstance)
	}
	return nil
}

// lastCommitWait is how long a stopping instance may take to store its buffered audit entries.
const lastCommitWait = 200 * time.Millisecond

// closeReplica closes the replica after ctx has ended. That also ends any wait for a majority, which
// is gone if all nodes are stopping.
func (in *instance) closeReplica(ctx context.Context) {
	<-ctx.Done()
	time.Sleep(lastCommitWait)
	if err := in.replica.Close(); err != nil {
		in.cfg.Logger.Error("cannot close the catalog", "error", err)
	}
}

func (in *instance) dialMember(ctx context.Context, address string) (net.Conn, error) {
	dial := in.cfg.Joined.Dial
	if dial == nil {
		dial = netdial.Dialer{}.DialContext
	}
	raw, err := dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	// A member is recognized by its id and key, at any address. Every member's certificate has this name.
	conn := tls.Client(raw, in.cert.ClientTLS("localhost"))
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(explainHandshake(err), raw.Close())
	}
	if serverOf(conn).ID == "" {
		return nil, errors.Join(errors.New("the server is not a joined node"), raw.Close())
	}
	return conn, nil
}

// sharedReplica keeps a store that fails to open from closing the replica, which must keep voting.
type sharedReplica struct{ *raftdb.DB }

func (sharedReplica) Close() error { return nil }

// serveMembers adds the routes that only the instance's own listener has.
func (in *instance) serveMembers(mux *http.ServeMux) {
	mux.HandleFunc(raftdb.Prefix, func(w http.ResponseWriter, r *http.Request) {
		from := peerOf(r.TLS)
		if from.ID == "" {
			coordinator.WriteProblem(w, code.New(code.PermissionDenied, "a member's client certificate is required"))
			return
		}
		in.replica.Serve(w, r, from)
	})
	mux.HandleFunc("GET "+rotation.Path, in.serveAuthority)
	mux.Handle("POST "+peers.Path, peers.MemberHandler(in.cfg.Name, peers.SecretFile(in.cfg.Joined.SecretFile)))
	mux.HandleFunc("POST "+invite.Path, func(w http.ResponseWriter, r *http.Request) {
		if join := in.front.join.Load(); join != nil {
			(*join).ServeHTTP(w, r)
			return
		}
		in.front.unavailable(w)
	})
}

// MajorityAdvice is the remedy for a joined cluster whose catalog has no majority.
const MajorityAdvice = raftdb.MajorityAdvice

// ErrNotMember is wrapped by the error of [Run] if the catalog does not list the instance's node.
var ErrNotMember = errors.New("this node was removed from the cluster, or replaced by another at its address")

// announceAddress stores the member's address if it has changed, and checks that the others reach it.
func (in *instance) announceAddress(ctx context.Context) error {
	joined := in.cfg.Joined
	err := in.store.Transact(ctx, func(tx *store.Tx) error {
		m := tx.Member(in.cfg.Name)
		if m.ID != joined.Member.ID() || tx.Expelled(m.ID) {
			return ErrNotMember
		}
		if m.Address != joined.Address {
			m.Address = joined.Address
			tx.PutMember(in.cfg.Name, m)
		}
		return nil
	})
	if err != nil {
		return err
	}
	// A cluster's first node does this before it admits anyone, so that no welcome lacks its key.
	if err := in.recordKey(ctx); err != nil {
		return err
	}
	return in.replica.AwaitCopy(ctx)
}

// members returns the members as of now, for [raftdb.DB.Manage].
func (in *instance) members(ctx context.Context) (all []raftdb.Member, err error) {
	err = in.store.View(ctx, func(st *store.State) error {
		for _, m := range st.Members() {
			all = append(all, raftdb.Member{ID: m.ID, Address: m.Address, Draining: st.Nodes[m.Name].Draining, Starting: !st.HasRun(m.Name)})
		}
		return nil
	})
	return all, err
}

// caughtUp implements [InstanceInfo.CaughtUp]. If a voter stopped while this member's vote is still due,
// the catalog could lose its majority.
func (in *instance) caughtUp(ctx context.Context) error {
	if err := in.replica.CaughtUp(ctx); err != nil {
		return err
	}
	members, err := in.members(ctx)
	if err == nil && raftdb.AwaitsVote(in.cfg.Joined.Member.ID(), members, in.replica.Voters()) {
		return errors.New("this node is waiting for its vote on the catalog")
	}
	return err
}

// addresses returns the host:port of each member's instance and of each broker.
func (in *instance) addresses() (instances, brokers []string) {
	in.store.Cached(func(st *store.State) {
		for _, m := range st.Members() {
			instances = append(instances, m.Address)
		}
		for _, n := range st.NodeList() {
			brokers = append(brokers, n.Address)
		}
	})
	return instances, brokers
}

func (in *instance) authority() ([]byte, error) { return identity.ReadAuthority(in.cfg.Certs) }

func (in *instance) invitations(c *coordinator.Coordinator) *invite.Service {
	if in.replica == nil {
		return nil
	}
	return &invite.Service{
		Store: in.store, Wall: in.cfg.Wall, Authority: in.authority, Silent: c.Silent, Needing: c.Needing,
		Sponsor: &invite.Sponsor{Name: in.cfg.Name, Key: in.key}, IsPeer: peers.SecretFile(in.cfg.Joined.SecretFile).Proves,
	}
}

// export adds the CA of joined nodes, which exists nowhere else.
func (in *instance) export(ctx context.Context) (control.CatalogExport, error) {
	e, err := in.store.Export(ctx)
	if err != nil || in.replica == nil {
		return e, err
	}
	authority, err := in.authority()
	e.Authority = string(authority)
	return e, err
}

// ensureKey implements [InstanceInfo.EnsureKey].
func (in *instance) ensureKey(ctx context.Context, name, have string) (string, error) {
	if _, _, err := in.issuer.Exchange(ctx, have); !errors.Is(err, code.Unauthenticated) {
		return have, err
	}
	plain, row := identity.NewAPIKey(name, control.DefaultTenant, []token.Grant{token.FullGrant()}, in.cfg.Wall().UTC())
	return plain, in.store.Transact(ctx, func(tx *store.Tx) error { return tx.AddNodeKey(row, in.cfg.Name) })
}
