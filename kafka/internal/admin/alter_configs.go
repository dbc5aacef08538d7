// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/topicconfig"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// resource is a topic, a group or a broker in a request about configs.
type resource struct {
	typ  kmsg.ConfigResourceType
	name string
}

// alteration is one resource of an AlterConfigs or IncrementalAlterConfigs request.
type alteration struct {
	resource
	replace bool // configs without an edit return to their defaults
	edits   []topicconfig.Edit
	refusal *errcode.Error
}

func (a *alteration) add(op kmsg.IncrementalAlterConfigOp, name string, value *string) {
	switch {
	case op == kmsg.IncrementalAlterConfigOpDelete:
		a.edits = append(a.edits, topicconfig.Edit{Op: op, Name: name})
	case value == nil:
		a.refusal = errcode.New(errcode.InvalidRequest, "%.100q has a null value", name)
	default:
		a.edits = append(a.edits, topicconfig.Edit{Op: op, Name: name, Value: *value})
	}
}

// AlterConfigs replaces all overrides of each topic.
func (h *Handler) AlterConfigs(ctx context.Context, r *kmsg.AlterConfigsRequest) kmsg.Response {
	var all []alteration
	for _, asked := range r.Resources {
		a := alteration{resource: resource{asked.ResourceType, asked.ResourceName}, replace: true}
		for _, config := range asked.Configs {
			a.add(kmsg.IncrementalAlterConfigOpSet, config.Name, config.Value)
		}
		all = append(all, a)
	}
	out := kmsg.NewPtrAlterConfigsResponse()
	for _, a := range h.alterAll(ctx, all, r.ValidateOnly) {
		result := kmsg.AlterConfigsResponseResource{ResourceType: a.typ, ResourceName: a.name}
		result.ErrorCode, result.ErrorMessage = a.refusal.Fields()
		out.Resources = append(out.Resources, result)
	}
	return out
}

// IncrementalAlterConfigs changes the named overrides of each topic, and keeps the others.
func (h *Handler) IncrementalAlterConfigs(ctx context.Context, r *kmsg.IncrementalAlterConfigsRequest) kmsg.Response {
	var all []alteration
	for _, asked := range r.Resources {
		a := alteration{resource: resource{asked.ResourceType, asked.ResourceName}}
		for _, config := range asked.Configs {
			a.add(config.Op, config.Name, config.Value)
		}
		all = append(all, a)
	}
	out := kmsg.NewPtrIncrementalAlterConfigsResponse()
	for _, a := range h.alterAll(ctx, all, r.ValidateOnly) {
		result := kmsg.IncrementalAlterConfigsResponseResource{ResourceType: a.typ, ResourceName: a.name}
		result.ErrorCode, result.ErrorMessage = a.refusal.Fields()
		out.Resources = append(out.Resources, result)
	}
	return out
}

// alterAll returns one alteration for each resource, with its refusal if it failed.
func (h *Handler) alterAll(ctx context.Context, all []alteration, validateOnly bool) []alteration {
	all, repeated := firstOfEach(all, func(a alteration) resource { return a.resource })
	versions := make([]uint64, len(all))
	work, release := h.outlive(ctx)
	defer release()
	refusals := h.changeEach(work, len(all), protocol.RequestTimeout, func(ctx context.Context, a changer, i int) (refusal *errcode.Error) {
		if repeated[all[i].resource] {
			return errcode.New(errcode.InvalidRequest, "the request names the resource more than once")
		}
		versions[i], refusal = a.alter(ctx, &all[i], validateOnly)
		return refusal
	})
	var newest uint64
	for i := range all {
		all[i].refusal, newest = refusals[i], max(newest, versions[i])
	}
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	h.Catalog.AwaitRoutes(ctx, func() bool { return h.Catalog.Routes().Load().Version() >= newest })
	return all
}

func (a *alteration) check() *errcode.Error {
	if a.typ != kmsg.ConfigResourceTypeTopic && a.typ != kmsg.ConfigResourceTypeGroupConfig {
		return errcode.New(errcode.InvalidRequest, "only the configs of topics and share groups can change; a broker takes its settings from Margay's configuration")
	}
	if once, _ := firstOfEach(a.edits, func(e topicconfig.Edit) string { return e.Name }); len(once) < len(a.edits) {
		return errcode.New(errcode.InvalidRequest, "the request names a config more than once")
	}
	return a.refusal
}

// checkImport refuses every change of a topic's import source but an explicit deletion.
func (a *alteration) checkImport(old, next string) *errcode.Error {
	switch {
	case next == old:
	case next != "":
		return errcode.New(errcode.InvalidConfig, "%s can be set only at creation: delete the topic, and import it again", control.KafkaImportSource)
	case a.replace: // a tool that has never heard of the config would end the import permanently
		return errcode.New(errcode.InvalidConfig, "the request lacks %s: repeat it, or end the import with `margay kafka-import finish`", control.KafkaImportSource)
	}
	return nil
}

// alter changes a topic, and returns the version of the catalog that has the change.
//
// It starts from the control plane's entry, and updates only that version. The broker's copy may
// lag, and writing Log.KafkaConfigs from it would undo another client's change.
func (a changer) alter(ctx context.Context, change *alteration, validateOnly bool) (uint64, *errcode.Error) {
	if refusal := change.check(); refusal != nil {
		return 0, refusal
	}
	if change.typ == kmsg.ConfigResourceTypeGroupConfig {
		return 0, a.groups.AlterConfigs(ctx, change.name, change.edits, change.replace, validateOnly)
	}
	t, refusal := a.user.Topic(change.name, token.Manage)
	if refusal != nil {
		return 0, refusal
	}
	logs := a.plane.Logs(t.Preset)
	for {
		d, err := logs.Get(ctx, t.Tenant, t.Namespace, t.Name)
		if err != nil {
			return 0, adminError(err)
		}
		if d.ID != t.ID.String() {
			return 0, errcode.New(errcode.UnknownTopicOrPartition, "the topic was created again a moment ago: retry")
		}
		old := topicconfig.Current(*t.Log, &d)
		next, refusal := a.altered(old, change)
		if refusal != nil || validateOnly {
			return 0, refusal
		}
		if next == old {
			return old.Version, nil
		}
		d, err = logs.Update(ctx, t.Tenant, t.Namespace, t.Name, old.Version, topicconfig.Patch(&old, &next))
		switch {
		case errors.Is(err, code.Conflict):
			continue
		case err != nil:
			return 0, adminError(err)
		}
		return d.Version, nil
	}
}

// altered returns a log as it would be after an alteration.
func (s *Service) altered(l control.Log, change *alteration) (control.Log, *errcode.Error) {
	var kept topicconfig.Overrides
	if !change.replace {
		kept = s.configs.Overrides(&l)
	}
	wanted, refusal := s.configs.Edit(kept, change.edits)
	if refusal != nil {
		return l, refusal
	}
	source := l.ImportSource
	l, refusal = s.configs.Apply(l, wanted)
	if refusal == nil {
		refusal = change.checkImport(source, l.ImportSource)
	}
	if refusal != nil {
		return l, refusal
	}
	if problems := l.ValidateFor(l.Replicas); len(problems) > 0 {
		return l, settingError(problems[0])
	}
	return l, nil
}
