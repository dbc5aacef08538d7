// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"weak"

	"margay.dev/broker/internal/accounting/quota"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

// granted caches the last authorization result for a routing table, token and log.
type granted struct {
	table   weak.Pointer[router.Map] // weak, or an idle lane would keep the shards of deleted logs
	claims  *token.Claims
	id      batch.LogID
	err     error
	limited bool // the grant covers only some keys
	account quota.Account
	name    string      // the log's name; set only for publishes
	rules   token.Rules // the publish rules of claims; set only for publishes
}

// mayPublish checks the publish grant, usually from the cache.
func (l *lane) mayPublish(m *router.Map, id batch.LogID) error {
	x, c := &l.publishes, l.conn
	if x.table.Value() == m && x.claims == c.claims.Load() && x.id == id && x.err == nil {
		return nil
	}
	c.mu.Lock()
	*x = granted{table: weak.Make(m), claims: c.claims.Load(), id: id, rules: c.publishRules}
	c.mu.Unlock()
	rl, found := m.ByID(router.LogID(id))
	var some, all bool
	if found && !isCache(rl) {
		some, all = x.rules.Allows(rl.Name)
	}
	if x.limited = !all; !some { // a cache, or a refusal
		x.limited, x.err = l.grantedOf(x.claims, rl, found, token.Write, token.Publish)
	}
	if x.err == nil {
		x.name, x.account = rl.Name, c.srv.cfg.Quotas.Account(rl.Name)
	}
	return x.err
}

// setClaims replaces the connection's token. The caller holds c.mu.
func (c *conn) setClaims(claims *token.Claims) {
	c.publishRules = claims.Rules(token.Publish)
	c.claims.Store(claims)
}

// mayPublishBatch checks the grants that depend on a batch's contents, after mayPublish.
func (l *lane) mayPublishBatch(m *router.Map, f *wire.Publish, b batch.Batch) error {
	if err := l.mayPublishKeys(b); err != nil {
		return err
	}
	if err := l.mayMisplace(m, f, b); err != nil {
		return err
	}
	if err := l.mayAdd(m, f, b); err != nil {
		return err
	}
	return l.maySettle(m, f.Log, b)
}

// mayMisplace refuses a Kafka producer's misplaced key if its grant is limited to keys. The refusal of
// its Scatter is not enough: a reviewed shard scatters the log by itself, and a token can be replaced.
func (l *lane) mayMisplace(m *router.Map, f *wire.Publish, b batch.Batch) error {
	if !l.publishes.limited || !l.conn.agreed().Has(wire.FeatureKafkaProducers) {
		return nil
	}
	rl, _ := m.ByID(router.LogID(f.Log)) // mayPublish has found it
	info := infoOf(rl)
	if keysMoved(info) { // readers of a grown stream ask every shard anyway
		return nil
	}
	home := homeIn(info)
	if anyKey(b, func(key []byte) bool { return home(key) != f.Shard }) {
		return errMayNotScatter(rl)
	}
	return nil
}

// mayAdd requires permission to read each key that the batch increments. The sum reveals the key's
// value, and so would an overflow error if the sum were withheld.
func (l *lane) mayAdd(m *router.Map, f *wire.Publish, b batch.Batch) error {
	if len(f.Derives) == 0 {
		return nil
	}
	claims := l.publishes.claims
	rl, _ := m.ByID(router.LogID(f.Log)) // mayPublish has found it
	if (isCache(rl) && claims.Allows(token.Read, rl.Name)) || claims.AllowsKey(token.Subscribe, rl.Name, nil) {
		return nil
	}
	var meta batch.Meta
	metas, next := b.Metas(), uint32(0)
	for _, d := range f.Derives { // in order of record
		for ; next <= d.Record; next++ {
			if ok, _ := metas.Next(&meta); !ok { // the batch has been checked
				return code.New(code.BadRequest, "derived record %d is not in the batch of %d", d.Record, b.Count())
			}
		}
		if d.Op.Adds() && !claims.AllowsKey(token.Subscribe, rl.Name, meta.Key) {
			denied := code.New(code.PermissionDenied, "an increment returns the value, and the token does not grant reading the key %.100q of %s", meta.Key, rl.Name)
			return blame(denied, uint64(d.Record), b.Count() > 1)
		}
	}
	return nil
}

// mayPublishKeys checks each record's key if the token is limited to some keys, after mayPublish.
func (l *lane) mayPublishKeys(b batch.Batch) error {
	x := &l.publishes
	if !x.limited {
		return nil
	}
	var meta batch.Meta
	var denied *code.Error
	var first uint64
	allowed := false
	for metas, i := b.Metas(), uint64(0); ; i++ {
		ok, err := metas.Next(&meta)
		if err != nil {
			return err
		}
		if !ok {
			break
		}
		if x.rules.AllowsKey(x.name, meta.Key) {
			allowed = true
		} else if denied == nil {
			first = i
			denied = code.New(code.PermissionDenied, "the token does not grant publishing the key %.100q to %s", meta.Key, x.name)
		}
	}
	if denied == nil {
		return nil
	}
	return blame(denied, first, allowed)
}

// blame adds the index of a denied record if others may be allowed. The client then resends the
// batch without it.
func blame(denied *code.Error, index uint64, others bool) *code.Error {
	if others {
		return denied.With(code.DetailIndex, index)
	}
	return denied
}

// maySettle requires the consume grant for a batch that settles messages.
func (l *lane) maySettle(m *router.Map, id batch.LogID, b batch.Batch) error {
	if !b.HasSettlement() {
		return nil
	}
	rl, found := m.ByID(router.LogID(id))
	return l.allow(rl, found, token.Consume)
}
