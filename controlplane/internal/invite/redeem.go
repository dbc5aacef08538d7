// SPDX-License-Identifier: Apache-2.0

package invite

import (
	"cmp"
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/internal/trust"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// Path is where a member's instance redeems invitations.
const Path = "/internal/join/v1"

const (
	// silenceWait is how long a request waits for the member at its address to fall silent.
	silenceWait = 2 * brokerapi.HeartbeatLife
	silencePoll = 200 * time.Millisecond
)

// Request asks to join a cluster.
type Request struct {
	Secret  []byte `json:"secret"`
	ID      string `json:"id"`             // random, and new with each process
	Name    string `json:"name,omitempty"` // if empty, the cluster chooses
	Address string `json:"address"`        // address of the new member's instance
	// Formats is the range of the node's release.
	Formats control.FormatRange `json:"formats,omitzero"`
	// Key is the node's public key. It is required from format version 4.
	Key string `json:"key,omitempty"`
	// FromPeer is set by the member if the node has proved the peers' secret. It then needs no invitation.
	FromPeer bool `json:"-"`
}

// InvitationID returns the public id that belongs to the secret.
func (r *Request) InvitationID() string { return idOf(r.Secret) }

// Welcome is the response to a node that was admitted.
type Welcome struct {
	Name      string   `json:"name"`
	Authority string   `json:"authority"` // the CA's certificate and private key
	Members   []string `json:"members"`   // addresses, including the new one
	// Keys maps the members' ids to their public keys, from format version 4.
	Keys map[string]string `json:"keys,omitempty"`
}

// errRunning marks a refusal that ends if the member at the same address has only just stopped.
var errRunning = errors.New("is running at that address")

// errNeeded marks a refusal that ends if the brokers with the other copies have only just started.
var errNeeded = errors.New("holds the majority or last copy")

func checkAddress(address string) error {
	host, port, err := net.SplitHostPort(address)
	if n, bad := strconv.ParseUint(port, 10, 16); err != nil || bad != nil || n == 0 {
		return fmt.Errorf("%.100q is not HOST:PORT", address)
	}
	return identity.CheckHost(host)
}

func (r *Request) validate() error {
	if !control.ValidName(r.ID) {
		return errors.New("the member's id is not valid")
	}
	if r.Name != "" {
		if err := identity.CheckNode(r.Name); err != nil {
			return err
		}
	}
	return checkAddress(r.Address)
}

// Redeem admits a member. It commits the use of the invitation together with the member.
func (s *Service) Redeem(ctx context.Context, r Request) (w Welcome, err error) {
	if err := r.validate(); err != nil {
		return w, code.New(code.BadRequest, "%w", err)
	}
	authority, err := s.Authority()
	if err != nil {
		return w, err
	}
	admit := s.admitInvited
	if r.FromPeer {
		admit = s.admitPeer
	}
	for began := time.Now(); ; {
		err = s.Store.Transact(ctx, func(tx *store.Tx) (err error) {
			w, err = admit(tx, r)
			return err
		})
		mayPass := errors.Is(err, errRunning) || errors.Is(err, errNeeded)
		if !mayPass || time.Since(began) > silenceWait {
			break
		}
		wait.Sleep(ctx, silencePoll) // Transact reports it
	}
	if err != nil {
		return Welcome{}, err
	}
	w.Authority = string(authority)
	return w, nil
}

// admitInvited uses the request's invitation.
func (s *Service) admitInvited(tx *store.Tx, r Request) (w Welcome, err error) {
	id := r.InvitationID()
	record := tx.Invitations.Of("")[id]
	// Only the holder of the secret learns anything about the invitation or the cluster.
	if subtle.ConstantTimeCompare(record.Spec.Hash, hashOf(r.Secret)) != 1 {
		return w, code.New(code.Unauthenticated, "the cluster does not know this invitation")
	}
	i := &record.Spec
	if i.Admitted, err = otherUses(tx.State, i, r.Address, s.Wall()); err != nil {
		return w, err
	}
	if w, err = s.admit(tx, r, "invitation "+id); err != nil {
		return w, err
	}
	i.Admitted = append(i.Admitted, store.Admission{Name: w.Name, ID: r.ID, Address: r.Address})
	tx.Invitations.Put(tx, "", id, record)
	return w, nil
}

// admitPeer lets a node take the name of the member at its address. That member may have been named
// before it had peers, and no operator is there to correct the request.
func (s *Service) admitPeer(tx *store.Tx, r Request) (Welcome, error) {
	for _, m := range tx.Members() {
		if m.Address == r.Address {
			r.Name = m.Name
		}
	}
	return s.admit(tx, r, "the peers' secret")
}

// admit adds a node whose credential has been checked.
func (s *Service) admit(tx *store.Tx, r Request, credential string) (w Welcome, err error) {
	// A member that cannot read the catalog would use up the invitation, and might replace a silent one.
	if err := r.Formats.Check(tx.RequiredFormat()); err != nil {
		refusal := code.New(code.PermissionDenied, "the cluster %w", err)
		if tx.RequiredFormat() < r.Formats.Min {
			refusal = refusal.WithSubcode(code.EarlierFormat)
		}
		return w, refusal
	}
	if w.Name, err = s.chooseName(tx.State, r); err != nil {
		return w, err
	}
	for _, m := range tx.Members() {
		if Loopback(m.Address) != Loopback(r.Address) {
			return w, code.New(code.BadRequest, "this node advertises %s and the cluster %s, so they cannot reach each other: set --advertise",
				r.Address, m.Address)
		}
		if m.Name != w.Name {
			w.Members = append(w.Members, m.Address)
		}
	}
	w.Members = append(w.Members, r.Address)
	message := fmt.Sprintf("%s admitted %s at %s", credential, w.Name, r.Address)
	if tx.HasRun(w.Name) {
		message += ", in place of its earlier data directory"
	}
	if err := s.enroll(tx, r, &w); err != nil {
		return w, err
	}
	tx.Record(control.Event{Kind: control.EventRegistered, Node: w.Name, Message: message})
	return w, nil
}

// isPending reports whether a node was admitted but has not run, and so may repeat its join.
func isPending(st *store.State, a store.Admission) bool {
	return st.Member(a.Name).ID == a.ID && !st.HasRun(a.Name)
}

// otherUses checks that an invitation admits a node at address. It returns the earlier uses, less an
// interrupted one from that address.
func otherUses(st *store.State, i *store.Invitation, address string, now time.Time) ([]store.Admission, error) {
	refuse := func(why string) ([]store.Admission, error) {
		return nil, code.New(code.PermissionDenied, "the invitation %s: %s", why, adviceAt(st, address))
	}
	others := slices.DeleteFunc(slices.Clone(i.Admitted), func(a store.Admission) bool {
		return a.Address == address && isPending(st, a)
	})
	switch {
	case i.Revoked:
		return refuse("was revoked")
	case !now.Before(i.ExpiresAt):
		return refuse("expired at " + i.ExpiresAt.Format(time.RFC3339))
	case len(others) >= i.Count:
		return refuse("is used up")
	// The node may have started without its volume. Admitting it would write its copies off.
	case slices.ContainsFunc(others, func(a store.Admission) bool { return a.Address == address }):
		return refuse("has already admitted a node at " + address + ", whose data directory is now empty")
	}
	return others, nil
}

// adviceAt returns the remedy for a node at address whose invitation has ended. If a member has that
// address, the likely cause is that it was restarted without its volume.
func adviceAt(st *store.State, address string) string {
	const invite = "create another with `margay node invite`"
	for _, m := range st.Members() {
		if m.Address == address && st.HasRun(m.Name) {
			return fmt.Sprintf("node %s has this address, so mount its data directory and start it again; only if that is lost, %s", m.Name, invite)
		}
	}
	return invite
}

// checkReplacement refuses to replace a member whose copies are still needed, as `margay node remove`
// does. The cluster never accepts the directory of a replaced member again.
func (s *Service) checkReplacement(st *store.State, name string) error {
	if !st.HasRun(name) { // its directory is empty
		return nil
	}
	shards := s.Needing(st, name)
	if shards == "" {
		return nil
	}
	return code.New(code.AlreadyExists, "node %s has this address, and %w of %s: mount its data directory and start it again, "+
		"or start the other nodes that are down; if those copies are lost permanently, first accept that with `margay shard promote`",
		name, errNeeded, shards)
}

// chooseName returns the new member's name. A node at the address of a silent member replaces it.
func (s *Service) chooseName(st *store.State, r Request) (string, error) {
	for _, m := range st.Members() {
		switch {
		case m.Address != r.Address:
		case m.ID == r.ID && st.HasRun(m.Name): // ids are public, and it would vote without its log
			return "", code.New(code.AlreadyExists, "node %s has already run with this id", m.Name)
		case r.Name != "" && r.Name != m.Name:
			return "", code.New(code.AlreadyExists, "%s is the address of node %s: join under that name, or run `margay node remove %[2]s`", r.Address, m.Name)
		case st.HasRun(m.Name) && !s.Silent(st, m.Name):
			return "", code.New(code.AlreadyExists, "cannot join at %s: node %s %w", r.Address, m.Name, errRunning)
		default:
			return m.Name, s.checkReplacement(st, m.Name)
		}
	}
	name := cmp.Or(r.Name, "node-"+r.ID[:min(len(r.ID), 8)])
	if _, registered := st.Nodes[name]; registered || st.Member(name).ID != "" {
		return "", code.New(code.AlreadyExists, "another node is named %s: choose another --name, or run `margay node remove %[1]s` if it is gone", name)
	}
	if slices.ContainsFunc(st.Members(), func(m store.NamedMember) bool { return m.ID == r.ID }) {
		return "", code.New(code.AlreadyExists, "this node has already joined at another address: start it again")
	}
	return name, nil
}

// Sponsor is the member that redeems invitations.
type Sponsor struct {
	Name string
	Key  identity.MemberKey
}

// enroll stores the member that a request describes, and sets [Welcome.Keys]. w has the member's name.
func (s *Service) enroll(tx *store.Tx, r Request, w *Welcome) (err error) {
	if tx.Expelled(r.ID) {
		return code.New(code.AlreadyExists, "a removed node had this node's id: start it again")
	}
	m := store.Member{ID: r.ID, Address: r.Address, PriorStart: tx.Nodes[w.Name].Incarnation.StartID}
	if s.Sponsor != nil {
		if _, err := trust.ParseKey(r.Key); err != nil {
			return code.New(code.BadRequest, "the node's public key is missing or invalid: %w", err)
		}
		own := tx.Member(s.Sponsor.Name)
		sponsor := trust.Peer{ID: own.ID, Key: s.Sponsor.Key.Public()}
		m.Key = r.Key
		if m.Introduction, err = trust.Introduce(trust.Peer{ID: r.ID, Key: r.Key}, sponsor, s.Sponsor.Key.Signer(), own.Introduction); err != nil {
			return err
		}
		w.Keys = map[string]string{r.ID: r.Key}
		for _, other := range tx.Members() {
			if other.Name != w.Name {
				w.Keys[other.ID] = other.Key
			}
		}
	}
	tx.PutMember(w.Name, m)
	return nil
}
