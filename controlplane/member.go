// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/invite"
	"margay.dev/controlplane/internal/raftdb"
	"margay.dev/internal/durable"
)

const (
	memberFile    = "member.json"
	memberFormat  = 1
	memberIDBytes = 16
)

// Member is the control plane's directory on a joined node. It holds the cluster's CA, the node's
// certificate and a copy of the catalog. Its methods must not be called concurrently.
type Member struct {
	dir   string
	state memberState
}

type memberState struct {
	Format  int    `json:"format"`
	Name    string `json:"name"`
	ID      string `json:"id"`
	Address string `json:"address"`
	// InterfaceHost is the advertised IP address if the machine had it at the last start.
	InterfaceHost string `json:"interface_host,omitempty"`
	// Members are the addresses of all instances, as last known.
	Members []string `json:"members"`
	// Keys maps the members' ids to their public keys, as of the admission. They apply until the node has
	// received the catalog.
	Keys map[string]string `json:"keys,omitempty"`
}

// OpenMember reads a member's directory. It returns nil if dir does not exist.
func OpenMember(dir string) (*Member, error) {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	m := &Member{dir: dir}
	path := filepath.Join(dir, memberFile)
	b, err := os.ReadFile(path)
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case json.Unmarshal(b, &m.state) != nil || (m.state.Format == memberFormat && m.state.ID == ""):
		return nil, fmt.Errorf("%s is missing or %w", path, catalog.ErrDamaged)
	case m.state.Format != memberFormat:
		return nil, fmt.Errorf("%s: %w", path, catalog.ErrNewer)
	}
	return m, nil
}

// Name returns the node's name.
func (m *Member) Name() string { return m.state.Name }

// ID returns the random id of this directory's membership.
func (m *Member) ID() string { return m.state.ID }

// Address returns the host:port at which the others last reached the node's instance.
func (m *Member) Address() string { return m.state.Address }

// Certs returns the directory with the CA and the node's certificate.
func (m *Member) Certs() string { return filepath.Join(m.dir, "certs") }

func (m *Member) catalogDir() string { return filepath.Join(m.dir, "catalog") }

// Addresses returns the host:port of each instance, as last saved.
func (m *Member) Addresses() []string { return slices.Clone(m.state.Members) }

// Update saves the node's own address and those of all instances, if they have changed.
func (m *Member) Update(own string, all []string) error {
	if own == m.state.Address && slices.Equal(all, m.state.Members) {
		return nil
	}
	next := Member{m.dir, m.state}
	next.state.Address, next.state.Members = own, all
	if err := next.save(); err != nil {
		return err
	}
	m.state.Address, m.state.Members = own, all
	return nil
}

// Renew issues the node's certificate if it is missing, near its expiry or for other hosts, and
// reports whether it did. Unlike the other methods, it may be called at any time.
func (m *Member) Renew(hosts []string) (bool, error) {
	return identity.RenewMember(m.Certs(), m.state.Name, m.state.ID, hosts, time.Now())
}

// Recover makes this member the catalog's only voter, and returns the time of the last change that it
// has. The node must be stopped. The other members get their votes back as they return.
func (m *Member) Recover() (time.Time, error) {
	head, err := raftdb.Recover(m.catalogDir(), raftdb.Member{ID: m.state.ID, Address: m.state.Address}, time.Now())
	return time.UnixMicro(head.Time), err
}

func (m *Member) save() error { return m.saveJSON(memberFile, m.state) }

func (m *Member) saveJSON(name string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return durable.WriteFileAlone(filepath.Join(m.dir, name), b, nil)
}

// installMember creates a member's directory, whole or not at all.
func installMember(dir, cluster string, state memberState, authority []byte, fill func(*Member) error) (err error) {
	state.Format = memberFormat
	m := &Member{dir: dir + ".new", state: state}
	if err := os.RemoveAll(m.dir); err != nil { // from an interrupted call
		return err
	}
	defer func() {
		if err != nil { // the CA's key must not stay on a host that is not a member
			err = errors.Join(err, os.RemoveAll(m.dir))
		}
	}()
	if err := identity.SaveAuthority(m.Certs(), authority); err != nil {
		return err
	}
	switch name, err := identity.ClusterName(m.Certs()); {
	case err != nil:
		return err
	case name != cluster:
		return fmt.Errorf("the CA %w cluster: %q, not %q", catalog.ErrForeign, name, cluster)
	}
	if err := fill(m); err != nil {
		return err
	}
	if err := m.save(); err != nil {
		return err
	}
	return durable.Rename(m.dir, dir)
}

func randomHex(n int) string {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return hex.EncodeToString(b)
}

// Invitation is the token of `margay node invite`. Printing it does not show its secret.
type Invitation struct{ token invite.Token }

// ParseInvitation reads a token. Its errors do not quote the text.
func ParseInvitation(text string) (*Invitation, error) {
	t, err := invite.Parse(text)
	if err != nil {
		return nil, err
	}
	return &Invitation{t}, nil
}

// String returns the invitation's public id.
func (i Invitation) String() string { return i.token.String() }

// GoString hides the secret from the %#v verb.
func (i Invitation) GoString() string { return i.String() }

// Loopback reports whether the invitation's cluster runs on one machine.
func (i *Invitation) Loopback() bool { return i.token.Loopback() }

// Includes reports whether m already belongs to the invitation's cluster.
func (i *Invitation) Includes(m *Member) (bool, error) {
	authority, err := identity.ReadAuthority(m.Certs())
	if err != nil || i.token.Trusts(authority) {
		return err == nil, err
	}
	rotated, err := m.readAuthority()
	return slices.ContainsFunc(append(rotated.Replaced, rotated.New), func(ca string) bool { return i.token.Trusts([]byte(ca)) }), err
}

// Admission is a cluster's consent to a new member.
type Admission struct {
	// Name is the node's name, and Cluster the cluster's.
	Name, Cluster string

	state     memberState
	authority func() []byte // a function, so that printing cannot show the key
	key       identity.MemberKey
}

// Redeem asks the cluster to admit a node. If name is empty, the cluster chooses one. address returns
// the host:port of the node's instance, given the IP address by which it reaches the cluster.
// Redeem connects with dial unless that is nil. Tests supply a simulated network.
func (i *Invitation) Redeem(
	ctx context.Context, dial func(ctx context.Context, network, address string) (net.Conn, error), name string, address func(localIP string) string,
) (*Admission, error) {
	return apply(name, func(r *invite.Request) (*invite.Welcome, error) {
		w, err := invite.Join(ctx, dial, i.token, func(localIP string) invite.Request {
			r.Address = address(localIP)
			return *r
		})
		return &w, err
	})
}

// apply draws a new member's id and key, and lets send add the address and ask for the admission. It
// returns nil if send does.
func apply(name string, send func(*invite.Request) (*invite.Welcome, error)) (*Admission, error) {
	key, err := identity.NewMemberKey()
	if err != nil {
		return nil, err
	}
	r := invite.Request{ID: randomHex(memberIDBytes), Name: name, Key: key.Public()}
	w, err := send(&r)
	if err != nil || w == nil {
		return nil, err
	}
	a := &Admission{
		Name: w.Name, authority: func() []byte { return []byte(w.Authority) },
		state: memberState{Name: w.Name, ID: r.ID, Address: r.Address, Members: w.Members, Keys: w.Keys}, key: key,
	}
	a.Cluster, err = identity.ClusterOfAuthority(a.authority())
	return a, err
}

// Install creates the member's directory, for [OpenMember].
func (a *Admission) Install(dir string) error {
	return installMember(dir, a.Cluster, a.state, a.authority(), func(m *Member) error {
		if err := a.key.Save(m.Certs(), a.Name); err != nil {
			return err
		}
		return raftdb.Create(m.catalogDir())
	})
}

// InterfaceHost returns the host of [Member.Address] if the machine had that IP address at the last call
// of [Member.SetHost], and otherwise "".
func (m *Member) InterfaceHost() string { return m.state.InterfaceHost }

// SetHost saves the host that the node advertises, and whether it is an IP address of the machine.
func (m *Member) SetHost(host string, isInterface bool) error {
	next := Member{m.dir, m.state}
	next.state.InterfaceHost = ""
	if isInterface {
		// Both change together. Otherwise, after a crash, the old address would pass for the operator's choice.
		_, port, _ := net.SplitHostPort(m.state.Address) // it has been bound
		next.state.Address, next.state.InterfaceHost = net.JoinHostPort(host, port), host
	}
	if next.state.InterfaceHost == m.state.InterfaceHost {
		return nil
	}
	if err := next.save(); err != nil {
		return err
	}
	m.state = next.state
	return nil
}
