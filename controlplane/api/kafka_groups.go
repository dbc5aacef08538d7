// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/controlplane/catalog"
	"margay.dev/internal/narrow"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// KafkaGroups serves one request about Kafka groups. It does not set a group's totals.
// Reset and Delete call allow with the full name of each affected log, and stop at its error.
type KafkaGroups interface {
	// Groups returns the groups in order. If it also returns an error, some are missing.
	Groups(ctx context.Context, match func(tenant, namespace string) bool) ([]control.KafkaGroup, error)
	Group(ctx context.Context, tenant, namespace, group string) (control.KafkaGroup, error)
	// Reset also takes the kafka_name setting of r.Log, which may be empty.
	Reset(ctx context.Context, tenant, namespace, group string, r control.KafkaReset, kafkaName string, allow func(log string) error) (control.KafkaGroup, error)
	Delete(ctx context.Context, tenant, namespace, group string, allow func(log string) error) error
	KafkaGroupPager
	KafkaTransactions
	KeyPlacer
	Close()
}

// KafkaGroupInput is the path of a Kafka group.
type KafkaGroupInput struct {
	NamespaceInput
	Group string `path:"group" doc:"The group.id of Kafka clients" example:"billing"`
}

type kafkaResetInput struct {
	KafkaGroupInput
	Body control.KafkaReset
}

// kafkaRoutes serves Kafka groups. Its zero value has none.
type kafkaRoutes struct{ dataRoutes }

func (k kafkaRoutes) register() {
	op := func(id, method, suffix, summary string) huma.Operation {
		needs := onLog(token.Manage)
		if method == http.MethodGet {
			needs = onLog(token.Subscribe, token.Manage)
		}
		return huma.Operation{
			OperationID: id, Method: method, Path: namespacePath + "/kafka-groups" + suffix, Summary: summary,
			Tags: []string{"kafka-groups"}, Metadata: needs,
		}
	}
	register(k.API, op("list-kafka-groups", http.MethodGet, "", "List the Kafka groups with their members and lag"), k.list)
	register(k.API, op("get-kafka-group", http.MethodGet, "/{group}", "Get a Kafka group with its members and lag"),
		func(ctx context.Context, in *KafkaGroupInput) (*payload[control.KafkaGroup], error) {
			return k.onGroup(ctx, in, func(ctx context.Context, groups KafkaGroups) (control.KafkaGroup, error) {
				g, err := groups.Group(ctx, in.Tenant, in.Namespace, in.Group)
				if errors.Is(err, code.NotFound) || (err == nil && !maySeeGroup(ctx, &g)) {
					err = noKafkaGroup(in) // the response must not show that a hidden group exists
				}
				return g, err
			})
		})
	register(k.API, op("reset-kafka-group", http.MethodPost, "/{group}/reset", "Move the offsets of a Kafka group without members"), k.reset)
	register(k.API, op("delete-kafka-group", http.MethodDelete, "/{group}", "Delete a Kafka group without members, and its offsets"),
		func(ctx context.Context, in *KafkaGroupInput) (*struct{}, error) {
			_, err := k.onGroup(ctx, in, func(ctx context.Context, groups KafkaGroups) (control.KafkaGroup, error) {
				return control.KafkaGroup{}, groups.Delete(ctx, in.Tenant, in.Namespace, in.Group, mayChangeOffsets(ctx))
			})
			return nil, err
		})
}

func (k kafkaRoutes) reset(ctx context.Context, in *kafkaResetInput) (*payload[control.KafkaGroup], error) {
	in.Body.Log = control.StoredName(in.Body.Log)
	log := catalog.Name{Tenant: in.Tenant, Namespace: in.Namespace, Name: in.Body.Log}
	req := of(ctx)
	req.preview = in.Body.DryRun
	req.note("to", in.Body.To)
	req.note("log", in.Body.Log)
	reset := func(ctx context.Context, groups KafkaGroups) (g control.KafkaGroup, err error) {
		kafkaName, err := k.kafkaName(ctx, log)
		if err != nil {
			return g, err
		}
		g, err = groups.Reset(ctx, in.Tenant, in.Namespace, in.Group, in.Body, kafkaName, mayChangeOffsets(ctx))
		req.note("offsets", movedOffsets(&g, &in.Body))
		return g, err
	}
	if !in.Body.Create {
		return k.onGroup(ctx, &in.KafkaGroupInput, reset)
	}
	if err := k.prepareNewGroup(ctx, log, in.Body.DryRun); err != nil {
		return nil, err
	}
	return k.visibleResult(ctx, reset)
}

// movedOffsets lists the commits that a reset has made, as in "orders:0@12,orders:1@9".
func movedOffsets(g *control.KafkaGroup, r *control.KafkaReset) string {
	var moved []string
	for _, o := range g.Offsets {
		inLog := r.Log == "" || o.Log == r.Log
		inShard := r.Shard == nil || o.Shard == *r.Shard
		if inLog && inShard && o.Offset != nil {
			moved = append(moved, fmt.Sprintf("%s:%d@%d", o.Topic, o.Shard, *o.Offset))
		}
	}
	return strings.Join(moved, ",")
}

// prepareNewGroup creates the cache of groups if no Kafka client has needed it yet.
func (k kafkaRoutes) prepareNewGroup(ctx context.Context, log catalog.Name, dryRun bool) error {
	if log.Name == "" {
		return code.New(code.BadRequest, "create a Kafka group: name the log in which it gets offsets")
	}
	// Only a caller that manages an existing log gets that far.
	if _, err := k.kafkaName(ctx, log); err != nil {
		return err
	}
	if dryRun || k.inUse(ctx) {
		return nil
	}
	return k.cfg.Logs.CreateKafkaGroups(ctx)
}

// inUse reports whether any Kafka client has used a group or a transaction. Otherwise there is nothing to ask brokers.
func (k kafkaRoutes) inUse(ctx context.Context) bool {
	tenant, namespace, name, err := control.SplitName(control.KafkaGroupsLog, "", "")
	if err != nil || k.API == nil {
		return false
	}
	_, err = k.cfg.Cluster.Shards(ctx, catalog.Name{Tenant: tenant, Namespace: namespace, Name: name})
	return err == nil
}

func (k kafkaRoutes) with(ctx context.Context, f func(context.Context, KafkaGroups) error) error {
	grants := []token.Grant{
		{Actions: []token.Action{token.Read, token.Write}, Resource: control.KafkaGroupsLog},
		{Actions: []token.Action{token.Subscribe, token.Consume}, Resource: token.AllResources},
	}
	return k.withGrants(ctx, grants, func(ctx context.Context, b Brokers) error {
		groups := k.cfg.DataPlane.OpenKafkaGroups(b)
		defer groups.Close()
		return f(ctx, groups)
	})
}

// groups returns the groups of the matching namespaces, with the offsets in the visible logs.
func (k kafkaRoutes) groups(ctx context.Context, match func(tenant, namespace string) bool, visible func(log string) bool) (all []control.KafkaGroup, complete bool) {
	if !k.inUse(ctx) {
		return nil, true
	}
	err := k.with(ctx, func(ctx context.Context, groups KafkaGroups) (err error) {
		all, err = groups.Groups(ctx, match)
		complete = err == nil
		return nil
	})
	for i := range all {
		sumOffsets(&all[i], visible)
	}
	return all, complete && err == nil
}

// sumOffsets removes the offsets in logs that are not visible, and sums the rest.
func sumOffsets(g *control.KafkaGroup, visible func(log string) bool) {
	hidden := func(o control.KafkaOffset) bool { return !visible(control.FullName(g.Tenant, g.Namespace, o.Log)) }
	g.Offsets, g.Unassigned = slices.DeleteFunc(g.Offsets, hidden), slices.DeleteFunc(g.Unassigned, hidden)
	for _, o := range slices.Concat(g.Offsets, g.Unassigned) {
		g.Incomplete = g.Incomplete || o.Latest == nil
		g.Uncommitted += o.Uncommitted
		if o.Lag != nil {
			g.Lag += *o.Lag
		}
	}
	g.LagIsLowerBound = g.Incomplete || g.Uncommitted > 0
}

// maySeeRows returns the test of whether the caller may see a group's rows in a log.
func maySeeRows(ctx context.Context, g *control.KafkaGroup) func(log string) bool {
	claims, kind := claimsOf(ctx), control.ConsumerKafka
	if g.Protocol == control.KafkaProtocolShare { // its rows describe queue groups
		kind = control.ConsumerGroup
	}
	return func(log string) bool { return maySeeConsumers(claims, log, kind) }
}

// maySeeAllGroups reports whether the caller may know of every Kafka group in a namespace.
func maySeeAllGroups(ctx context.Context, tenant, namespace string) bool {
	return maySeeConsumers(claimsOf(ctx), control.FullName(tenant, namespace, "*"), control.ConsumerKafka)
}

// maySeeGroup reports whether the caller may know of a group. Call it before [sumOffsets] removes rows.
func maySeeGroup(ctx context.Context, g *control.KafkaGroup) bool {
	allowed := maySeeRows(ctx, g)
	visible := func(o control.KafkaOffset) bool { return allowed(control.FullName(g.Tenant, g.Namespace, o.Log)) }
	return maySeeAllGroups(ctx, g.Tenant, g.Namespace) || slices.ContainsFunc(g.Offsets, visible)
}

// addCommands notes which commands the caller may run on a group. Call it before [sumOffsets] removes rows.
func addCommands(ctx context.Context, g *control.KafkaGroup) {
	manages := func(log string) bool {
		return mayChangeOffsets(ctx)(control.FullName(g.Tenant, g.Namespace, log)) == nil
	}
	if g.Protocol == control.KafkaProtocolShare { // its queue groups have its positions
		g.Deletable = manages("*")
		return
	}
	g.Deletable = narrow.AllowsSomeWholeLog(claimsOf(ctx), g.Tenant, g.Namespace, token.Manage)
	for _, o := range g.Offsets {
		if manages(o.Log) {
			g.Resettable = append(g.Resettable, o.Topic)
		} else {
			g.Deletable = false
		}
	}
	g.Resettable = slices.Compact(g.Resettable) // the rows are in order of log
}

// hideMembers removes a group's members, unless the caller may see all of its rows. If it has none, the caller
// needs a grant on the whole namespace. Call it before [sumOffsets] removes rows.
func hideMembers(g *control.KafkaGroup, visible func(log string) bool) {
	hidden := func(o control.KafkaOffset) bool { return !visible(control.FullName(g.Tenant, g.Namespace, o.Log)) }
	rows := g.Offsets
	if len(rows) == 0 {
		rows = []control.KafkaOffset{{Log: "*"}}
	}
	if !slices.ContainsFunc(rows, hidden) {
		return
	}
	g.Members, g.MembersHidden = []control.KafkaMember{}, true
	for i := range g.Offsets {
		g.Offsets[i].Member = ""
	}
}

// mayChangeOffsets requires manage. Grants name no groups, so a subscriber could otherwise reset another
// application's. Its error does not name the log, which the caller may not be allowed to see.
func mayChangeOffsets(ctx context.Context) func(log string) error {
	claims := claimsOf(ctx)
	return func(log string) error {
		if !claims.Allows(token.Manage, log) {
			return code.New(code.PermissionDenied, "the token does not grant manage on every log whose offsets would change")
		}
		return nil
	}
}

// onGroup runs an operation on one group, and returns what the caller may see of its result.
func (k kafkaRoutes) onGroup(ctx context.Context, in *KafkaGroupInput, f func(context.Context, KafkaGroups) (control.KafkaGroup, error)) (*payload[control.KafkaGroup], error) {
	if !k.inUse(ctx) {
		return nil, noKafkaGroup(in)
	}
	return k.visibleResult(ctx, f)
}

func noKafkaGroup(in *KafkaGroupInput) error {
	return code.New(code.NotFound, "there is no Kafka group %.255q in %s/%s", in.Group, in.Tenant, in.Namespace)
}

// visibleResult is like onGroup, also if there is no cache of groups.
func (k kafkaRoutes) visibleResult(ctx context.Context, f func(context.Context, KafkaGroups) (control.KafkaGroup, error)) (*payload[control.KafkaGroup], error) {
	out := &payload[control.KafkaGroup]{}
	return out, k.with(ctx, func(ctx context.Context, groups KafkaGroups) (err error) {
		out.Body, err = f(ctx, groups)
		visible := maySeeRows(ctx, &out.Body)
		addCommands(ctx, &out.Body)
		hideMembers(&out.Body, visible)
		sumOffsets(&out.Body, visible)
		return err
	})
}

// kafkaName checks the log that a reset names, if any, and returns its kafka_name setting.
func (k kafkaRoutes) kafkaName(ctx context.Context, name catalog.Name) (string, error) {
	if name.Name == "" {
		return "", nil
	}
	if !control.ValidName(name.Name) {
		return "", code.New(code.BadRequest, "log %.100q is not a valid name: %s", name.Name, control.KafkaNameRule)
	}
	if err := mayChangeOffsets(ctx)(control.FullName(name.Tenant, name.Namespace, name.Name)); err != nil {
		return "", err
	}
	l, err := k.cfg.Logs.Store.Log(ctx, name)
	if errors.Is(err, catalog.ErrNotFound) {
		err = code.New(code.NotFound, "there is no log %s", name)
	}
	return l.KafkaName, err
}
