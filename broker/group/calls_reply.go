// SPDX-License-Identifier: Apache-2.0

package group

import (
	"fmt"
	"strings"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file has the part of a settlement that concerns replies.

func (t *Token) acks() bool { return t.Op == Ack || t.Op == ErrorReply }

// storeReply appends a token's reply, unless its message is no pending call of the group.
func (g *Group) storeReply(x *Settlement, t *Token) {
	if t.Op == ErrorReply { // settle has checked that a caller awaits it
		message := t.Reply
		if x.NoSpace { // so that it fits the reserve of control entries
			message = asReason(message)
		}
		g.env.calls.addReply(batch.Reply{Offset: t.Offset, Value: []byte(message), ErrorType: t.Reason})
	}
	if t.Replies && g.env.calls.awaits(g, t.Offset) {
		g.env.calls.addReply(batch.Reply{Offset: t.Offset, Value: []byte(t.Reply)})
	}
}

// cannotStoreReply reports whether a token's reply needs space that the log does not have. One that is no
// larger than a reason uses the reserve of control entries.
func (g *Group) cannotStoreReply(x *Settlement, t *Token) bool {
	return x.NoSpace && t.Replies && len(t.Reply) > batch.MaxGroupReason && g.env.calls.awaits(g, t.Offset)
}

// rejectForSpace makes a call a dead letter, and returns the code with which its reply is refused. Waiting
// for space would stop the group, whose backlog may be what takes that space.
func (g *Group) rejectForSpace(x *Settlement, t *Token) code.Code {
	c, ok := g.holder(x, t.Offset, t.HandOut, false)
	if !ok {
		return code.NoLongerOwner
	}
	reason := fmt.Sprintf("its reply of %d bytes was not stored, because the disk or a quota is full", len(t.Reply))
	g.work.claims.fail(t.Offset, c, 0, batch.DeadRejected, reason)
	return code.StorageFull
}

// rejectInstead rejects a message whose error reply no caller awaits, and reports whether the claim held. The
// dead letter is the only trace of the failure.
func (g *Group) rejectInstead(x *Settlement, t *Token) bool {
	c, ok := g.holder(x, t.Offset, t.HandOut, false)
	if !ok {
		return false
	}
	g.work.claims.fail(t.Offset, c, 0, batch.DeadRejected, asReason(batch.ErrorText(t.Reason, t.Reply)))
	return true
}

// asReason shortens a text to the size of a reason, without splitting a character.
func asReason(s string) string {
	if len(s) <= batch.MaxGroupReason {
		return s
	}
	return strings.Clone(strings.ToValidUTF8(s[:batch.MaxGroupReason], ""))
}
