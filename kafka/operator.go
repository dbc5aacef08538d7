// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/link"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

// Operator reads and changes consumer groups from outside the brokers, over the native protocol. It
// serves one request of a user: it remembers routes and offsets, and must be closed.
//
// The methods that change a group call allow with the full name of each affected log, and return its
// error before they change anything.
type Operator struct {
	brokers link.Router
	bounds  link.Memo[groupstore.Partition, wire.OffsetsOk]
	holes   link.Memo[groupstore.Partition, wire.Holes]
	next    link.Memo[position, wire.OffsetsOk] // responses to NextRecord
}

// leaderWait is how long after its start an operator repeats the requests that brokers refuse.
const leaderWait = time.Second

// position is an offset in a partition.
type position struct {
	groupstore.Partition
	offset uint64
}

// NewOperator returns an operator that connects on demand, first to the seeds in their order. The
// token must grant read and write on [control.KafkaGroupsLog], and subscribe on the topics. The offsets of
// share groups also need consume.
func NewOperator(seeds []string, token string, dial func(ctx context.Context, address string) (session.Conn, error)) *Operator {
	return &Operator{brokers: link.Router{Seeds: seeds, Token: token, Dial: dial, RetryUntil: time.Now().Add(leaderWait)}}
}

// Close closes the connections. No other method may be running.
func (o *Operator) Close() { o.brokers.Close() }

func (o *Operator) store(ctx context.Context) (groupstore.Store, error) {
	info, err := o.brokers.Lookup(ctx, control.KafkaGroupsLog)
	if err != nil {
		return groupstore.Store{}, err
	}
	return groupstore.Store{Log: info.Log, Call: func(ctx context.Context, shard uint32, request, response wire.Frame) error {
		return o.brokers.Call(ctx, control.KafkaGroupsLog, shard, request, response)
	}}, nil
}

func (o *Operator) read(ctx context.Context, tenant, namespace, name string) (groupstore.Store, *groupstore.Group, error) {
	store, err := o.store(ctx)
	if err != nil {
		return store, nil, err
	}
	g, err := store.Read(ctx, groupstore.Name{Tenant: tenant, Namespace: namespace, Group: name})
	return store, g, err
}

// Group returns one group, or fails with code.NotFound.
func (o *Operator) Group(ctx context.Context, tenant, namespace, name string) (control.KafkaGroup, error) {
	_, g, err := o.read(ctx, tenant, namespace, name)
	if err != nil {
		return control.KafkaGroup{}, err
	}
	return o.describe(ctx, g), nil
}

func logOf(g *groupstore.Group, topicName string) string {
	return control.FullName(g.Name.Tenant, g.Name.Namespace, catalog.StoredName(topicName))
}

// deleted reports whether the log of a partition is certainly gone. Its name may be in use again.
func (o *Operator) deleted(ctx context.Context, log string, p groupstore.Partition) bool {
	info, err := o.brokers.Lookup(ctx, log)
	return errors.Is(err, code.NotFound) || (err == nil && info.Log != p.Log)
}

func (o *Operator) boundsOf(ctx context.Context, log string, p groupstore.Partition) (wire.OffsetsOk, error) {
	return o.bounds.Get(p, func() (bounds wire.OffsetsOk, err error) {
		err = o.brokers.Call(ctx, log, p.Shard, &wire.Offsets{Log: p.Log, Shard: p.Shard}, &bounds)
		return bounds, err
	})
}

// describe has a row for each partition that the group has committed or assigned. It leaves the
// group's totals to the caller, who may hide some rows.
func (o *Operator) describe(ctx context.Context, g *groupstore.Group) control.KafkaGroup {
	doc := control.KafkaGroup{
		Tenant: g.Name.Tenant, Namespace: g.Name.Namespace, Name: g.Name.Group, State: control.KafkaGroupRebalancing,
		Protocol: protocol.ProtocolOf(g.Summary), ProtocolType: g.Summary.ProtocolType, Generation: g.Membership.Generation,
		Members: []control.KafkaMember{},
	}
	switch g.Summary.State {
	case group.Empty:
		doc.State = control.KafkaGroupEmpty
	case group.Stable:
		doc.State = control.KafkaGroupStable
	}
	byShard := func(a, b control.KafkaOffset) int {
		return cmp.Or(cmp.Compare(a.Log, b.Log), cmp.Compare(a.Shard, b.Shard))
	}
	if g.Membership.Share != nil {
		o.describeShare(ctx, g, &doc)
		slices.SortFunc(doc.Offsets, byShard)
		return doc
	}
	rows := map[groupstore.Partition]control.KafkaOffset{}
	for p, committed := range g.Offsets {
		row := control.KafkaOffset{Topic: committed.Topic}
		if committed.Offset >= 0 { // clients commit -1 for no position
			row.Offset, row.Updated = &committed.Offset, committed.Time
		}
		if !o.deleted(ctx, logOf(g, row.Topic), p) {
			rows[p] = row
		}
	}
	for i := range g.Membership.Members {
		m := &g.Membership.Members[i]
		doc.Members = append(doc.Members, control.KafkaMember{ID: m.ID, InstanceID: m.InstanceID, ClientID: m.ClientID, Host: m.Host})
		if g.Membership.ProtocolType == "consumer" {
			o.addAssigned(ctx, g, m.ID, m.Assigned(), rows)
		}
	}
	for _, m := range g.Membership.Consumers {
		doc.Members = append(doc.Members, control.KafkaMember{ID: m.ID, InstanceID: m.InstanceID, ClientID: m.ClientID, Host: m.Host})
		held := map[string][]int32{}
		for _, t := range m.Held {
			held[t.Topic] = t.Partitions
		}
		o.addAssigned(ctx, g, m.ID, held, rows)
	}
	doc.Offsets = o.measureAll(ctx, g, rows)
	if others := o.unassigned(ctx, g, rows); len(others) > 0 {
		doc.Unassigned = o.measureAll(ctx, g, others)
	}
	slices.SortFunc(doc.Offsets, byShard)
	slices.SortFunc(doc.Unassigned, byShard)
	return doc
}

// measureAll measures the rows concurrently, because each costs up to four round trips.
func (o *Operator) measureAll(ctx context.Context, g *groupstore.Group, rows map[groupstore.Partition]control.KafkaOffset) []control.KafkaOffset {
	return protocol.ForEachGroup(slices.Collect(maps.Keys(rows)), func(p groupstore.Partition) control.KafkaOffset {
		return o.measure(ctx, g, p, rows[p])
	})
}

// measure completes a row with the bounds of its partition, if the leader responds.
func (o *Operator) measure(ctx context.Context, g *groupstore.Group, p groupstore.Partition, row control.KafkaOffset) control.KafkaOffset {
	row.Log, row.Shard = catalog.StoredName(row.Topic), p.Shard
	log := logOf(g, row.Topic)
	bounds, err := o.boundsOf(ctx, log, p)
	if err != nil {
		return row
	}
	var holes wire.Holes
	if bounds.Latest > 0 {
		// The holes come after the bounds, so they have every skip below the end.
		holes, err = o.holesOf(ctx, log, p)
		if err != nil { // a lag with the skip of a restore would be wrong by many orders of magnitude
			return row
		}
	}
	row.Latest = new(int64(bounds.Latest))
	from := bounds.Earliest
	if row.Offset != nil {
		committed := uint64(*row.Offset)
		row.SkippedOffsets = int64(committed - holes.Outside(0, committed))
		from = max(from, committed)
	}
	left := int64(holes.Outside(from, bounds.Latest))
	if left > 0 && o.isEmpty(ctx, log, p, from, bounds.Latest) {
		left = 0 // most clients commit only after a record, so they would never catch up
	}
	if row.Offset == nil {
		row.Uncommitted = left
	} else {
		row.Lag = &left
	}
	return row
}

func (o *Operator) holesOf(ctx context.Context, log string, p groupstore.Partition) (wire.Holes, error) {
	return o.holes.Get(p, func() (holes wire.Holes, err error) {
		err = o.brokers.Call(ctx, log, p.Shard, &wire.HoleList{Log: p.Log, Shard: p.Shard}, &holes)
		return holes, err
	})
}

// isEmpty reports whether the offsets [from, until) are known to have no record that a consumer would
// get. They may have expired, or be those of the retention's tombstones.
func (o *Operator) isEmpty(ctx context.Context, log string, p groupstore.Partition, from, until uint64) bool {
	// The last offset usually has a record, and all groups share that one request.
	for _, offset := range []uint64{until - 1, from} {
		next, err := o.next.Get(position{p, offset}, func() (next wire.OffsetsOk, err error) {
			err = o.brokers.Call(ctx, log, p.Shard, &wire.NextRecord{Log: p.Log, Shard: p.Shard, From: offset}, &next)
			return next, err
		})
		if err != nil || next.Earliest < until {
			return false
		}
	}
	return true
}

// unassigned returns a row for each other partition of the topics in rows. A consumer that starts again
// may get them all.
func (o *Operator) unassigned(ctx context.Context, g *groupstore.Group, rows map[groupstore.Partition]control.KafkaOffset) map[groupstore.Partition]control.KafkaOffset {
	others := map[groupstore.Partition]control.KafkaOffset{}
	topics := map[string]bool{}
	for _, row := range rows {
		topics[row.Topic] = true
	}
	for topicName := range topics {
		info, err := o.brokers.Lookup(ctx, logOf(g, topicName))
		if err != nil { // the rows of the topic have no bounds either, which shows the failure
			continue
		}
		for shard := range uint32(len(info.Shards)) {
			p := groupstore.Partition{Log: info.Log, Shard: shard}
			if _, listed := rows[p]; !listed {
				others[p] = control.KafkaOffset{Topic: topicName}
			}
		}
	}
	return others
}

// addAssigned notes a member in the rows of its partitions. Its assignment comes from a client.
func (o *Operator) addAssigned(ctx context.Context, g *groupstore.Group, member string, assigned map[string][]int32, rows map[groupstore.Partition]control.KafkaOffset) {
	for topicName, partitions := range assigned {
		if !control.ValidKafkaName(topicName) {
			continue
		}
		info, err := o.brokers.Lookup(ctx, logOf(g, topicName))
		for _, shard := range partitions {
			if err == nil && shard >= 0 && int(shard) < len(info.Shards) {
				p := groupstore.Partition{Log: info.Log, Shard: uint32(shard)}
				row := rows[p]
				row.Topic, row.Member = topicName, member
				rows[p] = row
			}
		}
	}
}

// Delete removes a group with its offsets. If it has members, or is a share group that still has queue groups,
// Delete fails with code.Conflict.
func (o *Operator) Delete(ctx context.Context, tenant, namespace, name string, allow func(log string) error) error {
	store, g, err := o.read(ctx, tenant, namespace, name)
	if err != nil {
		return err
	}
	if err := o.checkShareDeletion(ctx, g, allow); err != nil {
		return err
	}
	return store.Delete(ctx, g.Name, func(topicName string) error {
		return allow(control.FullName(tenant, namespace, catalog.StoredName(topicName)))
	})
}

// Reset moves a group's offsets, and returns the group as it is afterwards. kafkaName is that
// setting of r.Log, and may be empty. If the group has members, Reset fails with code.Conflict, unless
// it is a dry run.
func (o *Operator) Reset(ctx context.Context, tenant, namespace, name string, r control.KafkaReset, kafkaName string, allow func(log string) error) (doc control.KafkaGroup, err error) {
	if kafkaName != "" && catalog.StoredName(kafkaName) == r.Log { // otherwise it is another log's topic; see catalog.TopicOf
		r.Log = kafkaName
	}
	to, err := control.ParseStart(r.To, time.Now().UTC())
	if err != nil {
		return doc, code.New(code.BadRequest, "position %q: want earliest, latest, an offset or an RFC 3339 time", r.To)
	}
	if err := control.CheckPast(to.Time, time.Now()); err != nil { // other positions have the zero time
		return doc, err
	}
	store, g, err := o.readForReset(ctx, groupstore.Name{Tenant: tenant, Namespace: namespace, Group: name}, r)
	if err != nil {
		return doc, err
	}
	if g.Membership.Share != nil {
		return doc, errShareReset(g)
	}
	offsets, err := o.toReset(ctx, g, r, allow)
	switch {
	case err != nil:
		return doc, err
	case len(offsets) == 0:
		return doc, code.New(code.BadRequest, "Kafka group %q has committed in no existing log: name the log to reset", name)
	case to.Kind == control.StartAtOffset && len(offsets) > 1:
		return doc, code.New(code.BadRequest, "each of the %d shards has its own offsets: name one log and shard, or give a time", len(offsets))
	}
	if err := o.positionAll(ctx, g, offsets, to); err != nil {
		return doc, err
	}
	if !r.DryRun {
		if err := store.SetOffsets(ctx, g.Name, offsets); err != nil {
			return doc, err
		}
	}
	maps.Copy(g.Offsets, offsets)
	return o.describe(ctx, g), nil
}

// readForReset returns an empty group in place of a missing one, if the reset may create that.
func (o *Operator) readForReset(ctx context.Context, n groupstore.Name, r control.KafkaReset) (groupstore.Store, *groupstore.Group, error) {
	const retryInterval = 50 * time.Millisecond
	for {
		store, g, err := o.read(ctx, n.Tenant, n.Namespace, n.Group)
		if !r.Create || !errors.Is(err, code.NotFound) {
			return store, g, err
		}
		if hasCache := store.Call != nil; hasCache || r.DryRun {
			g = &groupstore.Group{Name: n, Summary: groupstore.Summary{State: group.Empty}}
			g.Offsets = map[groupstore.Partition]groupstore.Offset{}
			return store, g, nil
		}
		// The control plane has just created the cache of groups, and the broker has yet to learn of it.
		if !wait.Sleep(ctx, retryInterval) {
			return store, nil, err
		}
	}
}

// toReset returns the commits that a reset makes, without their offsets. It covers all partitions of a
// topic, because a consumer would start elsewhere in one without a commit.
func (o *Operator) toReset(ctx context.Context, g *groupstore.Group, r control.KafkaReset, allow func(string) error) (map[groupstore.Partition]groupstore.Offset, error) {
	topics := map[string]bool{}
	if r.Log != "" {
		topics[r.Log] = true
	} else if r.Shard != nil {
		return nil, code.New(code.BadRequest, "shard %d: name its log too", *r.Shard)
	}
	for p, committed := range g.Offsets {
		if r.Log == "" && !o.deleted(ctx, logOf(g, committed.Topic), p) {
			topics[committed.Topic] = true
		}
	}
	offsets, now := map[groupstore.Partition]groupstore.Offset{}, time.Now().UTC().Truncate(time.Millisecond)
	for topicName := range topics {
		log := logOf(g, topicName)
		if err := allow(log); err != nil {
			return nil, err
		}
		info, err := o.brokers.Lookup(ctx, log)
		if err != nil {
			return nil, err
		}
		if r.Shard != nil && int(*r.Shard) >= len(info.Shards) {
			return nil, code.New(code.BadRequest, "shard %d: %s has shards 0 to %d", *r.Shard, log, len(info.Shards)-1)
		}
		for shard := range uint32(len(info.Shards)) {
			if r.Shard == nil || *r.Shard == shard {
				offsets[groupstore.Partition{Log: info.Log, Shard: shard}] = groupstore.Offset{
					Topic: topicName, Time: now, Catalog: info.MapVersion, Generation: info.Shards[shard].Generation,
				}
			}
		}
	}
	return offsets, nil
}

// positionAll sets each of the offsets to a position. It asks the partitions concurrently.
func (o *Operator) positionAll(ctx context.Context, g *groupstore.Group, offsets map[groupstore.Partition]groupstore.Offset, to control.Start) error {
	const maxSearches = 16 // a search by time takes a lane
	var mu sync.Mutex
	var searches errgroup.Group
	searches.SetLimit(maxSearches)
	for p, next := range maps.Clone(offsets) {
		searches.Go(func() (err error) {
			next.Offset, err = o.position(ctx, logOf(g, next.Topic), p, to)
			mu.Lock()
			defer mu.Unlock()
			offsets[p] = next
			return err
		})
	}
	return searches.Wait()
}

// position returns the offset that a position stands for in a partition.
func (o *Operator) position(ctx context.Context, log string, p groupstore.Partition, to control.Start) (offset int64, err error) {
	bounds, err := o.boundsOf(ctx, log, p) // before a search by time, so that a later record is not skipped
	switch {
	case err != nil:
		return 0, err
	case to.Kind == control.StartEarliest:
		return int64(bounds.Earliest), nil
	case to.Kind == control.StartAtOffset && (to.Offset < bounds.Earliest || to.Offset > bounds.Latest):
		return 0, code.New(code.BadRequest, "offset %d: shard %d of %s has offsets %d to %d", to.Offset, p.Shard, log, bounds.Earliest, bounds.Latest)
	case to.Kind == control.StartAtOffset:
		return int64(to.Offset), nil
	case to.Kind == control.StartAtTime:
		err = o.brokers.AtLeader(ctx, log, p.Shard, func(n *link.Conn) (err error) {
			offset, _, err = n.FindTime(ctx, control.ShardRef(p), to.Time.UnixMilli())
			return err
		})
		if err != nil || offset >= 0 {
			return max(offset, int64(bounds.Earliest)), err // a queue's relocated messages precede that
		}
	}
	return int64(bounds.Latest), nil
}
