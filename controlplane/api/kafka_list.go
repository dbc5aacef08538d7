// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"slices"
	"time"

	"margay.dev/wire/control"
)

const (
	// pageRows ends a page of Kafka groups early, once it has this many members and offsets.
	pageRows = 5000
	// pageStep is how many groups are read before the rows of a page are counted again.
	pageStep = 100
	// pageTime ends a page early if the brokers are far away, so that it arrives within the caller's timeout.
	pageTime = time.Second
)

// KafkaGroupPager is the part of [KafkaGroups] that reads a page of groups without the others.
// If a method also returns an error, some groups are missing.
type KafkaGroupPager interface {
	// Names returns the sorted names of a namespace's groups.
	Names(ctx context.Context, tenant, namespace string) ([]string, error)
	// Named returns those of the named groups that exist, in the same order.
	Named(ctx context.Context, tenant, namespace string, names []string) ([]control.KafkaGroup, error)
}

type kafkaGroupsInput struct {
	NamespaceInput
	PageInput
	Log string `query:"log" maxLength:"400" doc:"Return only the groups that use this log of the namespace, with their offsets and lag in it"`
}

// kafkaListing holds the names of the groups that a request matches, and a way to read them.
type kafkaListing struct {
	names    []string
	read     func(names []string) ([]control.KafkaGroup, error) // with their totals
	complete bool
}

func (k kafkaRoutes) list(ctx context.Context, in *kafkaGroupsInput) (*payload[control.KafkaGroupPage], error) {
	out := &payload[control.KafkaGroupPage]{}
	var err error
	out.Body, err = kafkaListing{complete: true}.page(in.PageInput)
	if err != nil {
		return nil, err
	}
	if !k.inUse(ctx) {
		return out, nil
	}
	err = k.with(ctx, func(ctx context.Context, groups KafkaGroups) (err error) {
		out.Body, err = listKafkaGroups(ctx, groups, in).page(in.PageInput)
		return err
	})
	out.Body.Incomplete = out.Body.Incomplete || err != nil
	return out, nil
}

func listKafkaGroups(ctx context.Context, groups KafkaGroups, in *kafkaGroupsInput) kafkaListing {
	sumVisible := func(g *control.KafkaGroup) {
		allowed := maySeeRows(ctx, g)
		addCommands(ctx, g)
		hideMembers(g, allowed)
		sumOffsets(g, func(log string) bool {
			return allowed(log) && (in.Log == "" || log == control.FullName(in.Tenant, in.Namespace, control.StoredName(in.Log)))
		})
	}
	if in.Log == "" && maySeeAllGroups(ctx, in.Tenant, in.Namespace) {
		names, err := groups.Names(ctx, in.Tenant, in.Namespace)
		return kafkaListing{names: names, complete: err == nil, read: func(names []string) ([]control.KafkaGroup, error) {
			some, err := groups.Named(ctx, in.Tenant, in.Namespace, names)
			for i := range some {
				sumVisible(&some[i])
			}
			return some, err
		}}
	}
	// Only its offsets show whether a group uses a log that was asked for, and that the caller may see. So all are read.
	all, err := groups.Groups(ctx, func(tenant, namespace string) bool { return tenant == in.Tenant && namespace == in.Namespace })
	listing, byName := kafkaListing{complete: err == nil}, map[string]control.KafkaGroup{}
	for _, g := range all {
		sumVisible(&g)
		if len(g.Offsets) > 0 {
			listing.names, byName[g.Name] = append(listing.names, g.Name), g
		}
	}
	listing.read = func(names []string) (some []control.KafkaGroup, _ error) {
		for _, name := range names {
			some = append(some, byName[name])
		}
		return some, nil
	}
	return listing
}

// page reads the groups of one page. It fails only for an invalid cursor.
func (l kafkaListing) page(in PageInput) (control.KafkaGroupPage, error) {
	names, err := pageOf(l.names, in, func(name string) string { return name })
	out := control.KafkaGroupPage{Incomplete: !l.complete}
	out.Items, out.Total, out.Next = []control.KafkaGroup{}, names.Total, names.Next
	rows := 0
	start := time.Now()
	for step := range slices.Chunk(names.Items, pageStep) {
		if len(out.Items) > 0 && time.Since(start) > pageTime {
			out.Next = cursorAfter(out.Items[len(out.Items)-1].Name)
			return out, nil
		}
		groups, readErr := l.read(step)
		out.Incomplete = out.Incomplete || readErr != nil
		for _, g := range groups {
			if rows >= pageRows {
				out.Next = cursorAfter(out.Items[len(out.Items)-1].Name)
				return out, nil
			}
			out.Items = append(out.Items, g)
			rows += len(g.Members) + len(g.Offsets) + len(g.Unassigned)
		}
	}
	return out, err
}
