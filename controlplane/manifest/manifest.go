// SPDX-License-Identifier: Apache-2.0

// Package manifest reads, compares and applies manifests, for `margay apply` and the REST API alike.
//
// [Read] validates a file. [NewPlan] compares it with a [Cluster], and [Plan.Apply] makes the changes. The
// catalog computes and commits its own part of them. Brokers store the groups and the schedules, so those take
// a request each, which the cluster authorizes like any other.
//
// This package is not an API: it changes freely between releases.
package manifest

import (
	"context"
	"crypto/sha256"
	"fmt"
	"iter"
	"slices"
	"time"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Cluster makes requests with the permissions of a manifest's caller.
type Cluster struct {
	// Diff returns the changes that the catalog needs for m, which has neither groups nor schedules.
	Diff func(ctx context.Context, m control.Manifest) (control.Diff, error)
	// Apply makes those changes. It must fail if m needs one by now that planned lacks.
	Apply func(ctx context.Context, m control.Manifest, planned control.Diff) error
	// Groups returns the consumer groups of a log.
	Groups func(Log) Groups
	// WithClient calls f with a new connection to the brokers.
	WithClient func(ctx context.Context, f func(context.Context, *client.Client) error) error

	Timeout time.Duration // time allowed to list the schedules of one queue
	Retries int           // further attempts to list a log's groups, if a busy broker does not respond in time
}

// Groups manages the consumer groups of one log; see [control.Groups].
type Groups interface {
	List(ctx context.Context) ([]control.GroupDocument, error)
	Create(ctx context.Context, spec control.GroupSpec) (control.GroupDocument, error)
	Update(ctx context.Context, group string, s control.GroupSettings) error
}

// Error is a failure whose report needs more than the code of its cause.
type Error struct {
	Kind ErrorKind
	Err  error
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// ErrorKind classifies an [Error].
type ErrorKind uint8

const (
	Invalid       ErrorKind = iota // the file has a fault that only the comparison could find; nothing was changed
	OmitsSettings                  // nothing was changed; see [OmissionRemedy]
	AppliedInPart                  // applying the file again makes the remaining changes
)

// Plan holds the changes that a [File] needs.
type Plan struct {
	// Diff lists all changes, in the order in which they are made.
	Diff      control.Diff
	Groups    []GroupChange
	Schedules []ScheduleChange

	cluster     Cluster
	catalog     control.Manifest // the file without its groups and schedules
	catalogDiff control.Diff
	newLogs     map[string]bool // full names of the logs that the plan creates
	growing     []Log           // queues that get more shards
	changed     bool            // set once Apply has made a change
}

// NewPlan compares a file with a cluster, and changes nothing.
func NewPlan(ctx context.Context, c Cluster, f File) (_ *Plan, err error) {
	p := &Plan{cluster: c, catalog: catalogOf(f.Manifest), newLogs: map[string]bool{}}
	if p.catalogDiff, err = c.Diff(ctx, p.catalog); err != nil {
		return nil, err
	}
	for _, change := range p.catalogDiff.Changes {
		if change.Action == "create" && isLog(change.Kind) {
			p.newLogs[change.Name] = true
		}
	}
	p.Diff = p.catalogDiff
	if p.Diff.Losses, err = lossesOfLogs(p.Diff.Changes); err != nil {
		return nil, err
	}
	if err := p.addGrowth(ctx, f); err != nil {
		return nil, err
	}
	if err := p.addGroups(ctx, f); err != nil {
		return nil, err
	}
	if err := p.addSchedules(ctx, f); err != nil {
		return nil, err
	}
	// Without such changes the digest is the catalog's, which every release computes alike.
	if others := p.Diff.Changes[len(p.catalogDiff.Changes):]; len(others) > 0 {
		text := fmt.Appendf(nil, "%q %q %q", p.Diff.Digest, others, p.Diff.Losses)
		for i := range p.Schedules { // the diff omits the message of a new schedule
			cfg := &p.Schedules[i].config
			text = fmt.Appendf(text, " %q %q", cfg.Value, cfg.Headers)
		}
		hash := sha256.Sum256(text)
		p.Diff.Digest = fmt.Sprintf("%x", hash[:16])
	}
	return p, checkOmissions(f, p.Diff.Changes)
}

// Creates reports whether the plan creates a log.
func (p *Plan) Creates(l Log) bool { return p.newLogs[l.FullName()] }

// Apply makes the plan's changes, if there are any and confirm returns nil. The argument of confirm describes
// the data that they can delete or skip. It completes "this permanently ...", or is empty.
func (p *Plan) Apply(ctx context.Context, confirm func(loss string) error) error {
	if len(p.Diff.Changes) == 0 {
		return nil
	}
	if err := confirm(joinFirst(p.Diff.Losses)); err != nil {
		return err
	}
	// Groups need their logs. Schedules come last, so that their first ticks find the groups.
	if err := p.cluster.Apply(ctx, p.catalog, p.catalogDiff); err != nil {
		return err
	}
	p.changed = len(p.catalogDiff.Changes) > 0
	err := p.awaitAddedShards(ctx)
	if err == nil {
		err = p.applyGroups(ctx)
	}
	if err == nil {
		err = p.applySchedules(ctx)
	}
	if err == nil || (!p.changed && isRefusal(err)) {
		return err
	}
	return &Error{AppliedInPart, err}
}

// isRefusal reports whether an error is about the caller or the site, so that every shard refuses the request alike.
func isRefusal(err error) bool {
	e := code.From(err)
	return e.Class != code.ClassUnknown && (e.Code == code.ReadOnly || e.Code == code.PermissionDenied)
}

// AddGroupsAndSchedules completes the catalog's export m. It uses neither c.Diff nor c.Apply.
func AddGroupsAndSchedules(ctx context.Context, c Cluster, m control.Manifest) error {
	if err := c.exportGroups(ctx, m); err != nil {
		return err
	}
	return c.exportSchedules(ctx, m)
}

// catalogOf returns a copy of m without its groups and schedules.
func catalogOf(m control.Manifest) control.Manifest {
	m.Tenants = slices.Clone(m.Tenants)
	for i := range m.Tenants {
		t := &m.Tenants[i]
		t.Namespaces = slices.Clone(t.Namespaces)
		for j := range t.Namespaces {
			n := &t.Namespaces[j]
			n.Streams, n.Caches, n.Queues = slices.Clone(n.Streams), slices.Clone(n.Caches), slices.Clone(n.Queues)
		}
	}
	for l := range Logs(m) {
		l.Groups, l.Schedules = nil, nil
	}
	return m
}

// Log is a log of a manifest, with its place in it.
type Log struct {
	Tenant, Namespace, Preset string
	*control.LogManifest
}

// FullName returns "tenant/namespace/name".
func (l Log) FullName() string { return control.FullName(l.Tenant, l.Namespace, l.Name) }

func (l Log) canHaveSchedules() bool {
	if l.Keep == nil {
		return l.Preset == control.PresetQueue
	}
	return *l.Keep == control.KeepUnsettled
}

// Logs yields a manifest's logs, which the caller may change.
func Logs(m control.Manifest) iter.Seq[Log] {
	presets := []string{control.PresetStream, control.PresetCache, control.PresetQueue}
	return func(yield func(Log) bool) {
		for _, t := range m.Tenants {
			for _, n := range t.Namespaces {
				for kind, logs := range [][]control.LogManifest{n.Streams, n.Caches, n.Queues} {
					for i := range logs {
						if !yield(Log{t.Name, n.Name, presets[kind], &logs[i]}) {
							return
						}
					}
				}
			}
		}
	}
}

// logsWhere returns the logs of a manifest that match.
func logsWhere(m control.Manifest, match func(Log) bool) []Log {
	return slices.DeleteFunc(slices.Collect(Logs(m)), func(l Log) bool { return !match(l) })
}
