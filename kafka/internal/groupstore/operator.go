// SPDX-License-Identifier: Apache-2.0

package groupstore

import (
	"context"
	"errors"

	"margay.dev/kafka/internal/group"
	"margay.dev/wire/code"
)

// changeAttempts bounds the attempts of an operator's change while others write to the group.
const changeAttempts = 5

// Group is everything that is stored about a group. During a rebalance, Membership still describes
// the last generation that got assignments.
type Group struct {
	Name       Name
	Summary    Summary
	Membership Membership
	Offsets    map[Partition]Offset
	fence      Fence
}

// Read returns a group, or fails with code.NotFound.
func (s Store) Read(ctx context.Context, n Name) (*Group, error) {
	if !group.ValidName(n.Group) {
		return nil, code.New(code.BadRequest, "the name of a Kafka group must be 1 to %d bytes of UTF-8", group.MaxName)
	}
	h, err := s.Head(ctx, n)
	if err != nil {
		return nil, err
	}
	if h.Fence == (Fence{}) {
		return nil, noGroupError{code.New(code.NotFound, "there is no Kafka group %q in %s/%s", n.Group, n.Tenant, n.Namespace)}
	}
	g := &Group{Name: n, Summary: h.Summary, fence: h.Fence}
	if g.Membership, g.Offsets, err = s.Load(ctx, n); err != nil {
		return nil, err
	}
	return g, nil
}

// noGroupError differs from the error for a missing cache, which has the same code.
type noGroupError struct{ error }

func (e noGroupError) Unwrap() error { return e.error }

// SetOffsets commits offsets, and creates the group if necessary. If the group has members, it fails
// with code.Conflict.
func (s Store) SetOffsets(ctx context.Context, n Name, offsets map[Partition]Offset) error {
	return s.changeEmpty(ctx, n, true, func(g *Group, c *Change) error {
		c.Summary.Idle = 0
		for p, o := range offsets {
			if old, ok := g.Offsets[p]; ok {
				c.Summary.Offsets--
				c.Summary.Bytes -= old.Size()
				o.Succeed(old)
			}
			c.Offsets[p] = &o
			c.Summary.Offsets++
			c.Summary.Bytes += o.Size()
		}
		return nil
	})
}

// Delete removes a group with its offsets. If the group has members, it fails with code.Conflict.
// Each attempt calls allow with the topic of every offset that it would delete, and stops at its error.
func (s Store) Delete(ctx context.Context, n Name, allow func(topic string) error) error {
	return s.changeEmpty(ctx, n, false, func(g *Group, c *Change) error {
		c.Delete = true
		for p, o := range g.Offsets {
			if err := allow(o.Topic); err != nil {
				return err
			}
			c.Offsets[p] = nil
		}
		return nil
	})
}

// changeEmpty changes a group without members. Its coordinator notices the new fence before its next
// response.
func (s Store) changeEmpty(ctx context.Context, n Name, create bool, change func(*Group, *Change) error) error {
	for range changeAttempts {
		g, err := s.Read(ctx, n)
		if _, absent := errors.AsType[noGroupError](err); absent && create {
			g = &Group{Summary: Summary{State: group.Empty}}
		} else if err != nil {
			return err
		}
		c := Change{Summary: g.Summary, Offsets: map[Partition]*Offset{}}
		if err := change(g, &c); err != nil {
			return err
		}
		if g.Summary.Transactions > 0 {
			return code.New(code.Conflict, "Kafka group %q is part of an open transaction: wait for its end, or abort it", n.Group)
		}
		if g.Summary.Members > 0 { // they would overwrite the change with their own positions
			return code.New(code.Conflict, "Kafka group %q has members: stop its consumers first", n.Group)
		}
		// The fence makes the write fail if a member has joined since the read.
		_, err = s.Write(ctx, n, g.fence, c)
		if !errors.Is(err, code.Conflict) {
			return err
		}
	}
	return code.New(code.Conflict, "Kafka group %q keeps changing: stop its clients first", n.Group)
}
