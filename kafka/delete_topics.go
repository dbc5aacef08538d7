// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

// deletion is a topic as a DeleteTopics request names it.
type deletion struct {
	named bool
	name  string
	id    batch.LogID
}

func deletionsOf(r *kmsg.DeleteTopicsRequest) (all []deletion) {
	for _, name := range r.TopicNames {
		all = append(all, deletion{named: true, name: name})
	}
	for _, t := range r.Topics {
		d := deletion{id: t.TopicID}
		if t.Topic != nil {
			d.named, d.name = true, *t.Topic
		}
		all = append(all, d)
	}
	return all
}

func (c *conn) deleteTopics(ctx context.Context, r *kmsg.DeleteTopicsRequest) kmsg.Response {
	asked, repeated := firstOfEach(deletionsOf(r), func(d deletion) deletion { return d })
	topics, lookups := make([]topic, len(asked)), make([]*errcode.Error, len(asked))
	mentions := map[batch.LogID]int{} // a topic may be listed by its name and by its id
	for i, d := range asked {
		topics[i], lookups[i] = c.topicToDelete(d)
		if lookups[i] == nil {
			mentions[topics[i].ID]++
		}
	}
	work, release := c.srv.admin.outlive(ctx)
	defer release()
	refusals := c.changeEach(work, len(asked), changeTimeout(r.TimeoutMillis), func(ctx context.Context, a admin, i int) *errcode.Error {
		switch t := topics[i]; {
		case repeated[asked[i]], lookups[i] == nil && mentions[t.ID] > 1:
			return errcode.New(errcode.InvalidRequest, "the request names the topic more than once")
		case lookups[i] != nil:
			return lookups[i]
		case asked[i].named:
			return adminError(a.plane.Logs(t.Preset).Delete(ctx, t.Tenant, t.Namespace, t.Name, 0))
		default:
			return a.deleteByID(ctx, t)
		}
	})
	out := kmsg.NewPtrDeleteTopicsResponse()
	var deleted []string
	for i, d := range asked {
		result := kmsg.DeleteTopicsResponseTopic{TopicID: d.id}
		if d.named {
			result.Topic = &d.name
		}
		result.ErrorCode, result.ErrorMessage = refusals[i].Fields()
		if refusals[i] == nil {
			result.Topic, result.TopicID = &topics[i].name, topics[i].ID
			deleted = append(deleted, topics[i].name)
		}
		out.Topics = append(out.Topics, result)
	}
	c.awaitTopics(ctx, deleted, false)
	return out
}

func (c *conn) topicToDelete(d deletion) (topic, *errcode.Error) {
	switch hasID := d.id != (batch.LogID{}); {
	case d.named == hasID:
		return topic{}, errcode.New(errcode.InvalidRequest, "give either the topic's name or its id")
	case d.named:
		return c.topic(d.name, token.Manage)
	}
	return c.topicByID(d.id, token.Manage)
}

// deleteByID deletes t, and never a later log of the same name.
func (a admin) deleteByID(ctx context.Context, t topic) *errcode.Error {
	logs := a.plane.Logs(t.Preset)
	for {
		d, err := logs.Get(ctx, t.Tenant, t.Namespace, t.Name)
		if errors.Is(err, code.NotFound) || err == nil && d.ID != t.ID.String() {
			return errcode.New(errcode.UnknownTopicID, "there is no such topic")
		}
		if err != nil {
			return adminError(err)
		}
		err = logs.Delete(ctx, t.Tenant, t.Namespace, t.Name, d.Version)
		if !errors.Is(err, code.Conflict) {
			return adminError(err)
		}
	}
}
