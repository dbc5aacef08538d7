// SPDX-License-Identifier: Apache-2.0

package shareapi

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/sharegroup"
	"margay.dev/kafka/internal/topicconfig"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// This file serves the configs of groups. Clients send those requests to any broker. That broker checks the
// grants and updates the queue groups, and calls the coordinator to read and change the record.

// callRetry is the pause before a call to a coordinator is repeated.
const callRetry = 100 * time.Millisecond

// configCall is a call to a group's coordinator, in JSON. Without a field, it only reads. It may be repeated.
type configCall struct {
	Edit *sharegroup.Edit `json:"edit,omitempty"`
	// Applied lists the topics whose queue groups now have some configs.
	Applied []group.ShareTopic `json:"applied,omitempty"`
}

// configReply is the reply to a [configCall], in JSON.
type configReply struct {
	// Group is the group after the call, without its members.
	Group   group.Share `json:"group"`
	Code    int16       `json:"code,omitempty"` // Kafka's error
	Message string      `json:"message,omitempty"`
}

// serveCall serves a [configCall].
func (s *Service) serveCall(ctx context.Context, n groupstore.Name, request json.RawMessage) (json.RawMessage, error) {
	var call configCall
	if err := json.Unmarshal(request, &call); err != nil {
		return nil, code.New(code.BadRequest, "read another Kafka listener's call about a share group: %w", err)
	}
	var reply configReply
	stored, refusal := s.runCall(ctx, n, &call)
	if refusal != nil {
		reply.Code, reply.Message = refusal.Code, refusal.Message
	} else if stored != nil {
		reply.Group = group.Share{Configs: stored.Configs, Reach: stored.Reach, Topics: stored.Topics}
	}
	return json.Marshal(reply)
}

func (s *Service) runCall(ctx context.Context, n groupstore.Name, call *configCall) (*group.Share, *errcode.Error) {
	g, refusal := s.coordinate(ctx, n)
	switch {
	case refusal != nil:
		return nil, refusal
	case call.Edit == nil && call.Applied == nil:
		return g.read(ctx)
	}
	return coordinator.ChangeShare(ctx, g.shard, n, func(g *sharegroup.Group) (*group.Share, *errcode.Error) {
		g.MarkApplied(call.Applied)
		if call.Edit != nil {
			if refusal := g.Configure(*call.Edit); refusal != nil {
				return nil, refusal
			}
		}
		return storedForm(g), nil
	})
}

// callCoordinator repeats a call until it has a result, or ctx ends. A group that does not exist is empty.
func (s *Service) callCoordinator(ctx context.Context, n groupstore.Name, call configCall) (group.Share, *errcode.Error) {
	for {
		stored, refusal := s.callOnce(ctx, n, call)
		if refusal == nil || !isPassing(refusal) {
			return stored, refusal
		}
		if !wait.Sleep(ctx, callRetry) {
			return stored, refusal
		}
	}
}

func (s *Service) callOnce(ctx context.Context, n groupstore.Name, call configCall) (none group.Share, _ *errcode.Error) {
	request, _ := json.Marshal(call) // never fails for this type
	body, err := s.Calls.CallShare(ctx, n, request)
	var reply configReply
	if err == nil {
		err = json.Unmarshal(body, &reply)
	}
	switch {
	case err != nil:
		return none, errcode.New(errcode.CoordinatorNotAvailable, "reach the group's coordinator: %s", code.From(err).Message)
	case reply.Code != errcode.None:
		return none, &errcode.Error{Code: reply.Code, Message: reply.Message}
	}
	return reply.Group, nil
}

// readConfigs returns a group without its members. It is empty if the group does not exist.
func (s *Service) readConfigs(ctx context.Context, n groupstore.Name) (group.Share, *errcode.Error) {
	if s.Groups.Cache() == nil { // no group has ever existed
		return group.Share{}, nil
	}
	return s.callCoordinator(ctx, n, configCall{})
}

// configError replaces the codes that clients do not retry in a response about configs.
func configError(refusal *errcode.Error) *errcode.Error {
	if refusal != nil && isPassing(refusal) {
		return &errcode.Error{Code: errcode.RequestTimedOut, Message: refusal.Message}
	}
	return refusal
}

// DescribeConfigs returns the configs of a share group, which need not exist. A consumer group has none.
func (h *Handler) DescribeConfigs(ctx context.Context, id string) ([]topicconfig.Config, *errcode.Error) {
	name, refusal := h.user.GroupName(id, adminActions()...)
	if refusal != nil {
		return nil, refusal
	}
	stored, refusal := h.readConfigs(ctx, name)
	if refusal != nil && refusal.Code == errcode.InconsistentGroupProtocol {
		return nil, nil
	}
	if refusal != nil {
		return nil, configError(refusal)
	}
	inEffect := sharegroup.ConfigsOf(h.queueSettings(ctx, name, stored.Topics))
	var all []topicconfig.Config
	for _, c := range sharegroup.Configs() {
		described := topicconfig.Config{Name: c.Name, Value: &c.Default, Source: kmsg.ConfigSourceDefaultConfig, IsDefault: true, ConfigType: c.Type, Documentation: &c.Doc}
		value, isSet := stored.Configs[c.Name]
		if actual, known := inEffect[c.Name]; known { // native commands change it too
			value, isSet = actual, isSet || actual != c.Default
		}
		if isSet {
			described.Value, described.Source, described.IsDefault = &value, kmsg.ConfigSourceGroupConfig, false
		}
		all = append(all, described)
	}
	return all, nil
}

// queueSettings returns the settings of the queue groups that the user may see, and whose first shard responds.
func (h *Handler) queueSettings(ctx context.Context, name groupstore.Name, topics []group.ShareTopic) (all []batch.GroupSettings) {
	l := h.newLeaders()
	defer l.close()
	states := protocol.ForEachGroup(topics, func(recorded group.ShareTopic) *wire.GroupInfo {
		t, refusal := h.user.TopicByID(recorded.Log, adminActions()...)
		if refusal != nil {
			return nil
		}
		state, _ := queueGroup{l, t, sharegroup.QueueGroup(name.Group)}.state(ctx, 0, false) // nil after an error
		return state
	})
	for _, state := range states {
		if state != nil {
			all = append(all, state.Settings)
		}
	}
	return all
}

// AlterConfigs changes the configs of a share group, and creates that if necessary. If replace is set, configs
// without an edit return to their defaults.
func (h *Handler) AlterConfigs(ctx context.Context, id string, edits []topicconfig.Edit, replace, validateOnly bool) *errcode.Error {
	name, refusal := h.user.GroupName(id, adminActions()...)
	if refusal != nil {
		return refusal
	}
	edit := sharegroup.Edit{Replace: replace, Reach: h.user.Reach(adminActions()...)}
	for _, e := range edits {
		if refusal := edit.Add(e.Op, e.Name, e.Value); refusal != nil {
			return refusal
		}
	}
	if refusal := h.Catalog.ReadOnly(); refusal != nil && !validateOnly {
		return errcode.New(errcode.PolicyViolation, "%s", refusal.Message) // as for a topic
	}
	stored, refusal := h.readConfigs(ctx, name)
	if refusal != nil {
		return configError(refusal)
	}
	for _, t := range stored.Topics { // the members would copy the configs to the topics that the user cannot change
		if h.user.Authorize(t.Name, adminActions()...) != nil {
			return errcode.New(errcode.GroupAuthorizationFailed, "the API key does not grant consume or manage on every topic of the share group")
		}
	}
	if _, refusal := edit.Apply(&stored); refusal != nil { // the coordinator checks again
		return refusal
	}
	if validateOnly || len(edit.Set)+len(stored.Configs) == 0 {
		return nil
	}
	return configError(h.configure(ctx, name, &edit))
}

func (h *Handler) configure(ctx context.Context, name groupstore.Name, edit *sharegroup.Edit) *errcode.Error {
	if err := h.Groups.Create(ctx); err != nil {
		return errcode.New(errcode.CoordinatorNotAvailable, "the first group needs a reachable control plane: %s", code.From(err).Message)
	}
	l := h.newLeaders()
	defer l.close()
	// Concurrent requests may reach the shards in another order than the record. Each therefore goes on until
	// the record has the configs that it applied last.
	for call := (configCall{Edit: edit}); ; {
		stored, refusal := h.callCoordinator(ctx, name, call)
		if refusal != nil {
			return refusal
		}
		wanted := sharegroup.DeliveryOf(stored.Configs)
		stale := slices.DeleteFunc(stored.Topics, func(t group.ShareTopic) bool { return t.Applied == wanted })
		if len(stale) == 0 {
			return nil
		}
		for i := range stale {
			refusal = cmp.Or(refusal, h.applyConfigs(ctx, l, name, &stale[i], wanted))
			stale[i].Applied = wanted
		}
		if refusal != nil {
			return errcode.New(refusal.Code, "the configs are stored, and the group's members will apply them; for now: %s", refusal.Message)
		}
		call = configCall{Applied: stale}
	}
}

func (h *Handler) applyConfigs(ctx context.Context, l *leaders, name groupstore.Name, recorded *group.ShareTopic, wanted group.Delivery) *errcode.Error {
	t, refusal := h.recordedTopic(recorded)
	if refusal != nil {
		return refusal
	}
	q := queueGroup{l, t, sharegroup.QueueGroup(name.Group)}
	states, refusal := q.states(ctx)
	if refusal != nil {
		return refusal
	}
	return q.update(ctx, states, recorded.Applied, wanted)
}
