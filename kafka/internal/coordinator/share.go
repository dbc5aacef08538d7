// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/sharegroup"
)

// This file runs requests on share groups. A name belongs to a share group or to a consumer group until that
// is deleted, whereas a consumer group without members may change its protocol.

// shareResult is the response of a request on a share group.
type shareResult[T any] struct {
	value   T
	refusal *errcode.Error
}

// ChangeShare runs change on a share group, which need not exist, and returns its result once the group is
// stored. If the name is that of a consumer group, it fails with INCONSISTENT_GROUP_PROTOCOL.
func ChangeShare[T any](ctx context.Context, s *Shard, n groupstore.Name, change func(*sharegroup.Group) (T, *errcode.Error)) (T, *errcode.Error) {
	r, err := callOrFail(ctx, s, n, func(a *actor, respond func(shareResult[T])) {
		var r shareResult[T]
		g, refusal := a.shareGroup()
		if refusal != nil {
			respond(shareResult[T]{refusal: refusal})
			return
		}
		g.Limits = a.limits()
		if !a.exists && a.account().groups <= 0 { // configs create a group too
			g.Limits = group.Limits{}
		}
		r.value, r.refusal = change(g)
		a.followShare(g)
		respond(r)
	})
	if err != nil {
		return r.value, errcode.New(codeOf(err), "the group's coordinator has changed or is busy").OrReadOnly(err)
	}
	return r.value, r.refusal
}

// ReadShare is like [ChangeShare] for a function that changes nothing. It also works on a read-only site.
func ReadShare[T any](ctx context.Context, s *Shard, n groupstore.Name, read func(*sharegroup.Group) T) (T, *errcode.Error) {
	r, failure := query(ctx, s, n, func(a *actor, respond func(shareResult[T])) {
		g, refusal := a.shareGroup()
		if refusal != nil {
			respond(shareResult[T]{refusal: refusal})
			return
		}
		respond(shareResult[T]{value: read(g)})
	})
	if failure != errcode.None {
		return r.value, errcode.New(failure, "the group's coordinator has changed or is busy")
	}
	return r.value, r.refusal
}

// shareGroup returns the group's core, or a new one if the name is unused.
func (a *actor) shareGroup() (*sharegroup.Group, *errcode.Error) {
	if g, ok := a.core.(*sharegroup.Group); ok {
		return g, nil
	}
	if a.exists {
		return nil, errcode.New(errcode.InconsistentGroupProtocol, "the name is that of a consumer group: delete that, or choose another name")
	}
	return sharegroup.New(a.shareTopic), nil
}

// followShare creates or removes the stored group after a change of g.
func (a *actor) followShare(g *sharegroup.Group) {
	switch {
	case g.Exists() && !a.exists:
		a.replaceCore(g)
		a.exists = true
	case !g.Exists() && a.exists && a.transactions.open == 0: // otherwise it is empty, and expires later
		a.remove()
	}
	if g.Len() > 0 {
		a.idle = 0
	}
}

func (a *actor) isShare() bool {
	_, ok := a.core.(*sharegroup.Group)
	return ok
}

// keepsShare reports whether the group must not expire. Its queue groups would stay, and DeleteGroups could
// no longer reach them.
func (a *actor) keepsShare() bool {
	g, ok := a.core.(*sharegroup.Group)
	return ok && g.HoldsState()
}

// shareTopic implements [sharegroup.Topics].
func (a *actor) shareTopic(name string) (group.History, []string) {
	t := a.topic(name)
	leaders := make([]string, t.Partitions)
	copy(leaders, a.shard.leaders(a.name, name)) // the topic may have changed between the two lookups
	return t.History, leaders
}
