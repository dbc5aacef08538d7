// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// Commit writes and deletes several keys at once, or changes nothing. It returns the new version of
// each record's key. A record with a nil Value deletes its key. [Record.With] gives a record its
// condition, and its [TTL] or [NoTTL]; without either, the cache's default TTL applies.
//
//	_, err := accounts.Commit(ctx,
//		client.Record{Key: []byte("ann"), Value: debited}.With(client.IfVersion(ann.Version)),
//		client.Record{Key: []byte("bob"), Value: credited}.With(client.IfVersion(bob.Version)))
//
// If a condition fails, the error is [ErrConflict], and [CurrentVersion] returns the record's index. If
// ctx ends while the commit is in flight, the error has the class [Unknown] and the commit continues.
//
// The records form one batch. Commit returns [ErrBadRequest] if there are several and the log is not a
// cache of one shard, or if two have the same key. [Cache.GetMany] sees all of a commit or none of it.
// Lists, watches and mirrors see one record at a time.
func (k *Cache) Commit(ctx context.Context, recs ...Record) (versions []uint64, err error) {
	if err := k.checkCommit(recs); err != nil {
		return nil, err
	}
	expected := recordOptions{}
	for i := range recs {
		expected.version = max(expected.version, recs[i].options.version)
	}
	first, err := writeByName(ctx, k.pub, &expected, func() (Ack, error) { return k.commit(ctx, recs) })
	if err != nil {
		return nil, err
	}
	versions = make([]uint64, len(recs))
	for i := range versions {
		versions[i] = first.Version() + uint64(i)
	}
	return versions, nil
}

// checkCommit rejects the records that no cache would commit together.
func (k *Cache) checkCommit(recs []Record) *Error {
	if len(recs) == 0 {
		return code.New(code.BadRequest, "commit to %s: there are no records", k.name)
	}
	seen := make(map[string]bool, len(recs))
	for i := range recs {
		key := string(recs[i].Key)
		if err := checkKey(k.name, key); err != nil {
			return err
		}
		if seen[key] { // the condition of the second record would not see the first
			return code.New(code.BadRequest, "commit to %s: key %.200q has several records: keep only the last", k.name, key)
		}
		seen[key] = true
	}
	return nil
}

// commit publishes the records as one batch, and returns the ack of the first.
func (k *Cache) commit(ctx context.Context, recs []Record) (Ack, error) {
	r, refused := k.resolve(ctx)
	if refused != nil {
		return Ack{}, refused
	}
	// Keys that happen to share a shard are refused too, or a program would work only until its keys change. Any other
	// log than a cache can get more shards.
	if len(recs) > 1 && (len(r.lanes) > 1 || r.info.Keep != wire.KeepNewest) {
		k.pub.drop(r) // the caller may follow the advice
		return Ack{}, code.New(code.BadRequest, "commit to %s: several keys need a cache of one shard: create it with --shards 1", k.name)
	}
	recs = slices.Clone(recs) // they belong to the application
	for i := range recs {
		recs[i].options.log = &r.info.Log // a recreated cache may have more shards
	}
	acks, err := k.pub.publishBatch(ctx, recs)
	if err != nil {
		return Ack{}, err
	}
	return acks[0].Ack, nil
}
