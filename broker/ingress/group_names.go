// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"errors"

	"margay.dev/broker/internal/delivery/queue"
	"margay.dev/internal/narrow"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// A client whose grant is limited to keys creates only groups that are named after it. Otherwise it could
// create another application's group first, with a filter that hides that application's messages.

// ownsGroupName reports whether a client whose grant is limited to keys may create a group. Only a
// server issues a token without a name.
func (l *lane) ownsGroupName(group string) bool {
	holder := l.conn.claims.Load().Name
	return holder == "" || narrow.Owns(holder, group)
}

// requireExistingGroup checks a create by a client that does not own the group's name. The group must exist
// within the client's patterns. It may be missing in the command's shard if the first shard has it, because
// clients complete a creation, and copy groups into added shards.
func (l *lane) requireExistingGroup(ctx context.Context, f *wire.GroupCommand, patterns []string) error {
	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	query := wire.GroupQuery{Log: f.Log, Shard: f.Shard, Group: f.Group, Limit: 1}
	err := l.findGroup(ctx, &query, patterns)
	if errors.Is(err, code.NotFound) && f.Shard != 0 {
		query.Shard = 0
		err = l.findGroup(ctx, &query, patterns)
	}
	switch {
	case errors.Is(err, code.NotFound):
		holder := l.conn.claims.Load().Name
		return code.New(code.PermissionDenied, "group %q does not exist, and the token is limited to some keys: name the group %q or begin "+
			"its name with %q, or create it with a key that has consume or manage on the whole log", f.Group, holder, holder+"-")
	case err == nil, errors.Is(err, code.PermissionDenied):
		return err
	}
	// The error may name another shard's leader, which the client would take for that of the command's shard.
	return code.New(code.Unavailable, "find group %q in shard %d: %s", f.Group, query.Shard, code.From(err).Message).Retry(retryOpening)
}

// findGroup returns nil if a shard has a group that the client may consume. Another broker may lead the shard.
func (l *lane) findGroup(ctx context.Context, query *wire.GroupQuery, patterns []string) error {
	c := l.conn
	s, refused := led(c.srv.cfg.Table.Load(), query.Log, query.Shard)
	if refused == nil {
		_, err := queue.PermittedInfos(ctx, s, query, patterns)
		return checkRead(s, err)
	}
	if peers := c.srv.cfg.Peers; refused.Code != code.NotLeader || peers == nil || peers.Dial == nil {
		return refused
	}
	c.mu.Lock()
	token := c.token // the leader applies its patterns
	c.mu.Unlock()
	return c.srv.callBroker(ctx, refused.Address, token, query, &wire.GroupInfos{})
}
