// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/catalog"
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

// DeleteTopics deletes topics by name or id, and waits briefly until this broker knows that.
func (h *Handler) DeleteTopics(ctx context.Context, r *kmsg.DeleteTopicsRequest) kmsg.Response {
	asked, repeated := firstOfEach(deletionsOf(r), func(d deletion) deletion { return d })
	topics, lookups := make([]catalog.Topic, len(asked)), make([]*errcode.Error, len(asked))
	mentions := map[batch.LogID]int{} // a topic may be listed by its name and by its id
	for i, d := range asked {
		topics[i], lookups[i] = h.topicToDelete(d)
		if lookups[i] == nil {
			mentions[topics[i].ID]++
		}
	}
	work, release := h.outlive(ctx)
	defer release()
	refusals := h.changeEach(work, len(asked), changeTimeout(r.TimeoutMillis), func(ctx context.Context, a changer, i int) *errcode.Error {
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
			result.Topic, result.TopicID = &topics[i].TopicName, topics[i].ID
			deleted = append(deleted, topics[i].TopicName)
		}
		out.Topics = append(out.Topics, result)
	}
	h.awaitTopics(ctx, deleted, false)
	return out
}

func (h *Handler) topicToDelete(d deletion) (catalog.Topic, *errcode.Error) {
	switch hasID := d.id != (batch.LogID{}); {
	case d.named == hasID:
		return catalog.Topic{}, errcode.New(errcode.InvalidRequest, "give either the topic's name or its id")
	case d.named:
		return h.user.Topic(d.name, token.Manage)
	}
	return h.user.TopicByID(d.id, token.Manage)
}

// deleteByID deletes t, and never a later log of the same name.
func (a changer) deleteByID(ctx context.Context, t catalog.Topic) *errcode.Error {
	logs := a.plane.Logs(t.Preset)
	for {
		d, err := logs.Get(ctx, t.Tenant, t.Namespace, t.Name)
		if errors.Is(err, code.NotFound) || (err == nil && d.ID != t.ID.String()) {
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
