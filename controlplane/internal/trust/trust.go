// SPDX-License-Identifier: Apache-2.0

// Package trust decides whether a process is a member of a joined cluster. It is pure.
//
// Every member holds the CA's key, and keeps it after its removal. A certificate therefore proves only
// that its holder was once a member. Each member judges the others by its own copy of the catalog,
// which yields a [Roll].
package trust

import (
	"errors"
	"fmt"
)

// The reasons for refusing a process.
var (
	ErrRemoved = errors.New("it was removed from the cluster")
	ErrUnknown = errors.New("this node's copy of the catalog does not list it")
)

// Peer is the other side of a connection, as its certificate describes it.
type Peer struct {
	ID string
}

// Member is what the catalog holds to recognize a member.
type Member struct{}

// Roll lists the present and former members by id, as of one version of the catalog. It is shared and
// must not be modified. A node that has yet to receive the catalog has an empty one, which admits all.
type Roll struct {
	Members map[string]Member
	Removed map[string]bool
}

// Lists reports whether the roll has an id, as that of a present or a former member.
func (r Roll) Lists(id string) bool {
	_, present := r.Members[id]
	return present || r.Removed[id]
}

// Refutes returns an error if the roll proves that p is not a member. No later version can change that.
func (r Roll) Refutes(p Peer) error {
	if r.Removed[p.ID] {
		return ErrRemoved
	}
	return nil
}

// Admit returns an error unless p may act as a member. An id that the roll lacks may have been admitted
// while this node was away, and may now be the leader from which it must catch up.
func (r Roll) Admit(p Peer) error { return r.Refutes(p) }

// AdmitRecovery returns an error unless p may replace this node's catalog with one that the member with
// the id by has recovered. by is empty if p's release does not report it.
func (r Roll) AdmitRecovery(p Peer, by string) error {
	switch err := r.Refutes(p); {
	case err != nil:
		return err
	case r.Removed[by]: // p missed the removal, and has taken that node's catalog
		return fmt.Errorf("its catalog was recovered by member %s: %w", by, ErrRemoved)
	case len(r.Members) > 0 && !r.Lists(p.ID): // release 6567854b leaves no trace of a removed member
		return ErrUnknown
	}
	return nil
}
