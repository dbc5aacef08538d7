// SPDX-License-Identifier: Apache-2.0

package shareapi

import (
	"cmp"
	"context"
	"slices"
	"time"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupshards"
	"margay.dev/kafka/internal/sharegroup"
	"margay.dev/wire"
	"margay.dev/wire/control"
)

// prepare makes sure that every shard of a topic has the queue group, with the configs of the share group.
// The caller holds the group's lock, and has read stored and states under it. The steps are:
//
//  1. Record the topic, so that DeleteGroups finds whatever a failure leaves, and so that the next attempt
//     knows whether it completes a new queue group or an old one.
//  2. Create the queue group in the shards that lack it.
//  3. Copy the configs that have changed.
//  4. Record the number of partitions, which heartbeats then assign.
func (q queueGroup) prepare(ctx context.Context, g coordinated, stored *group.Share, states []*wire.GroupInfo) *errcode.Error {
	if refusal := sharegroup.CheckTopic(stored, q.topic.TopicName); refusal != nil {
		return refusal
	}
	found := sharegroup.Finding{Current: groupshards.HistoryOf(q.leaders.h.Catalog, q.topic), Shards: len(states), Exists: cmp.Or(states...) != nil}
	entry := group.ShareTopic{Name: q.topic.TopicName, History: found.Current, Catalog: q.leaders.h.Catalog.Routes().Load().Version()}
	if i := slices.IndexFunc(stored.Topics, func(t group.ShareTopic) bool { return t.Log == q.topic.ID }); i >= 0 {
		found.Recorded = &stored.Topics[i]
		entry.Catalog, entry.Applied = found.Recorded.Catalog, found.Recorded.Applied
	}
	entry.Creating = found.NewShards()
	// Any other entry keeps its history until step 4, or the next attempt would not see a rollback.
	if found.Recorded == nil || entry.Creating > 0 {
		if refusal := g.record(ctx, entry); refusal != nil {
			return refusal
		}
	}
	if refusal := q.complete(ctx, stored.Configs, states, entry.Creating); refusal != nil {
		return refusal
	}
	wanted := sharegroup.DeliveryOf(stored.Configs)
	if refusal := q.update(ctx, states, entry.Applied, wanted); refusal != nil {
		return refusal
	}
	entry.Partitions, entry.Creating, entry.Applied = len(states), 0, wanted
	return g.record(ctx, entry)
}

func (g coordinated) record(ctx context.Context, t group.ShareTopic) *errcode.Error {
	return g.change(ctx, func(g *sharegroup.Group) *errcode.Error { return g.Record(t) })
}

// complete creates the queue group in the shards that have no state, and fills in their ids and settings. As
// for native clients, the first shard decides both, unless another still has the queue group.
func (q queueGroup) complete(ctx context.Context, configs map[string]string, states []*wire.GroupInfo, newShards int) *errcode.Error {
	now, isQueue := time.Now(), q.topic.Keep == control.KeepUnsettled
	model := cmp.Or(cmp.Or(states...), &wire.GroupInfo{Settings: sharegroup.NewSettings(sharegroup.DeliveryOf(configs))})
	create := func(shard int) (wire.GroupDone, *errcode.Error) {
		return q.command(ctx, shard, wire.GroupCommand{
			Op: wire.GroupCreate, GroupID: model.ID, HasSettings: true, Settings: model.Settings,
			Position: sharegroup.Start(now, configs, isQueue, shard, newShards),
		})
	}
	if states[0] == nil {
		done, refusal := create(0)
		if refusal != nil {
			return refusal
		}
		if !done.Created && !done.Again { // a native client was quicker, and may want all messages
			newShards = 0
		}
		if model, refusal = q.state(ctx, 0, false); model == nil {
			return cmp.Or(refusal, errcode.New(errcode.CoordinatorNotAvailable, "queue group %s of %s has just been deleted", q.name, q.topic.TopicName))
		}
		states[0] = model
	}
	return q.eachShard(func(shard int) *errcode.Error {
		if states[shard] == nil {
			done, refusal := create(shard)
			if refusal != nil {
				return refusal
			}
			states[shard] = &wire.GroupInfo{ID: done.GroupID, Settings: model.Settings}
		}
		if states[shard].ID != model.ID {
			return errcode.New(errcode.UnknownServerError, "partitions 0 and %d of %s have different queue groups named %s: remove them with `margay group delete`",
				shard, q.topic.TopicName, q.name)
		}
		return nil
	})
}

// update copies the configs that have changed to the shards that have the queue group.
func (q queueGroup) update(ctx context.Context, states []*wire.GroupInfo, applied, wanted group.Delivery) *errcode.Error {
	return q.eachShard(func(shard int) *errcode.Error {
		have := states[shard]
		if have == nil {
			return nil
		}
		settings, differ := sharegroup.Updated(have.Settings, applied, wanted)
		if !differ {
			return nil
		}
		_, refusal := q.command(ctx, shard, wire.GroupCommand{
			Op: wire.GroupUpdate, GroupID: have.ID, HasSettings: true, Settings: settings, Keep: settings.EqualFields(have.Settings),
		})
		return refusal
	})
}
