// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"margay.dev/controlplane/internal/invite"
	"margay.dev/controlplane/internal/raftdb"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
)

// This file turns a single node's control plane into the first member of a cluster:
//
//  1. The first invitation, or [Server.BeginFounding], commits the node's row as a member.
//  2. The node stops its broker and its API.
//  3. [Server.Found] copies the catalog and the CA into a member's directory.
//
// After a crash, the row makes the next start take step 3. The directory appears atomically, and
// from then on the node does not read the old files.

// retiredCatalog is the name of a single node's catalog once a member's directory has replaced it.
const retiredCatalog = CatalogName + ".before-cluster"

func (s *Server) invitations() *invite.Service {
	if s.cfg.MemberAddress == nil {
		return nil
	}
	return &invite.Service{
		Store: s.store, Wall: s.cfg.Wall,
		Authority: func() ([]byte, error) { return s.certs.ExportCA(), nil },
		Founder:   s.firstMember,
		// The request's context ends once its response is written.
		Founded: func(ctx context.Context) { context.AfterFunc(ctx, s.cfg.Invited) },
	}
}

// firstMember returns the node as a cluster's first member, or why it cannot become that.
func (s *Server) firstMember(ctx context.Context) (store.NamedMember, error) {
	if m := s.founder(); m.ID != "" { // earlier tokens have its address
		return store.NamedMember{Name: s.cfg.Node, Member: m}, nil
	}
	if name := s.privatelyTiered(); name != "" {
		return store.NamedMember{}, code.New(code.Conflict, "this node cannot become a cluster: %s is tiered to its data directory: "+
			"stop the node, copy tier/ to a shared store, and set tier.url", name)
	}
	address, err := s.cfg.MemberAddress(ctx)
	if err != nil {
		return store.NamedMember{}, code.New(code.Conflict, "this node cannot become a cluster: %w", err)
	}
	return store.NamedMember{Name: s.cfg.Node, ID: randomHex(memberIDBytes), Address: address}, nil
}

// privatelyTiered returns the name of a log whose objects another leader could not read, or "".
func (s *Server) privatelyTiered() (name string) {
	s.store.Cached(func(st *store.State) {
		for n, id := range st.Names {
			if s.cfg.PrivateTier && st.Logs[id].Tiered {
				name = max(name, n.String()) // the same one in every response
			}
		}
	})
	return name
}

// BeginFounding makes [Server.Found] due without an invitation. It needs [Config.MemberAddress].
func (s *Server) BeginFounding(ctx context.Context) error {
	first, err := s.firstMember(ctx)
	if err != nil {
		return err
	}
	return s.store.Transact(ctx, func(tx *store.Tx) error {
		tx.PutMember(first.Name, first.Member)
		return nil
	})
}

func (s *Server) founder() (m store.Member) {
	s.store.Cached(func(st *store.State) { m = st.Member(s.cfg.Node) })
	return m
}

// Founding reports whether [Server.Found] is due.
func (s *Server) Founding() bool { return s.founder().ID != "" }

// Found closes the server and creates the directory of a cluster's first member, for [OpenMember].
// If it fails before that directory exists, the single node can start again.
func (s *Server) Found(ctx context.Context, dir string) error {
	s.stop()
	s.running.Wait()
	first := s.founder()
	rows, head, err := s.store.Freeze(ctx)
	if err := errors.Join(err, s.store.Close()); err != nil {
		return err
	}
	state := memberState{Name: s.cfg.Node, ID: first.ID, Address: first.Address, Members: []string{first.Address}}
	err = installMember(dir, s.cluster, state, s.certs.ExportCA(), func(m *Member) error {
		return raftdb.Found(m.catalogDir(), raftdb.Member{ID: first.ID, Address: first.Address}, head, rows)
	})
	if err != nil {
		return err
	}
	return os.Rename(filepath.Join(s.cfg.Dir, CatalogName), filepath.Join(s.cfg.Dir, retiredCatalog))
}
