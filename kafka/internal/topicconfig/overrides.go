// SPDX-License-Identifier: Apache-2.0

package topicconfig

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/control"
)

// Overrides holds the well-formed values of the configs that a topic sets, by name.
type Overrides map[string]string

// Edit is one change to a topic's overrides.
type Edit struct {
	Op          kmsg.IncrementalAlterConfigOp
	Name, Value string
}

func invalid(format string, args ...any) *errcode.Error {
	return errcode.New(errcode.InvalidConfig, format, args...)
}

func compareName(r row, name string) int { return cmp.Compare(r.name, name) }

// row returns nil for an unknown name.
func (t *Table) row(name string) *row {
	if i, found := slices.BinarySearchFunc(t.rows, name, compareName); found {
		return &t.rows[i]
	}
	return nil
}

// Overrides returns the overrides of a log's topic.
func (t *Table) Overrides(l *control.Log) Overrides {
	o := Overrides{}
	policy := PolicyOf(l)
	for name, text := range control.KafkaConfigsOf(l.KafkaConfigs) {
		// The REST API accepts any name and value, and a change of the log can void a promise.
		r := t.row(name)
		if r == nil {
			continue
		}
		value, ok := r.kind.canonical(text)
		if ok && r.reasonAgainst(value, l, policy) == "" {
			o[name] = value
		}
	}
	t.reconcile(o, l)
	return o
}

func (r *row) reasonAgainst(value string, l *control.Log, p Policy) string {
	if r.refuse == nil {
		return ""
	}
	return r.refuse(value, l, p)
}

// Wanted is what a request wants a topic's configs to be.
type Wanted struct {
	overrides Overrides
	// setsRetention is set if the request names cleanup.policy or retention.ms, or turns expireUnknown on.
	setsRetention bool
}

// Policy returns the wanted cleanup policy.
func (w Wanted) Policy() Policy { return w.overrides.policy() }

// Edit applies edits to a copy of o, which may be nil. It checks names and the syntax of values.
func (t *Table) Edit(o Overrides, edits []Edit) (Wanted, *errcode.Error) {
	w := Wanted{overrides: Overrides{}}
	maps.Copy(w.overrides, o)
	for _, e := range edits {
		if refusal := t.edit(w.overrides, e); refusal != nil {
			return Wanted{}, refusal
		}
		w.setsRetention = w.setsRetention || e.Name == cleanupPolicy || e.Name == retentionMillis
		if e.Name == expireUnknown && w.overrides[expireUnknown] == "true" { // false must expire nothing more
			w.setsRetention = true
		}
	}
	return w, nil
}

func (t *Table) edit(o Overrides, e Edit) *errcode.Error {
	r := t.row(e.Name)
	if r == nil {
		return invalid("unknown topic config %.100q", e.Name)
	}
	text := e.Value
	switch e.Op {
	case kmsg.IncrementalAlterConfigOpSet:
	case kmsg.IncrementalAlterConfigOpDelete:
		delete(o, e.Name)
		return nil
	case kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract:
		if r.kind.typ != kmsg.ConfigTypeList {
			return invalid("%s is not a list, so items cannot be appended or subtracted", e.Name)
		}
		current, ok := o[e.Name]
		if !ok {
			current = r.fallback
		}
		text = editList(current, e)
	default:
		return errcode.New(errcode.InvalidRequest, "%s: unknown operation %d", e.Name, e.Op)
	}
	if len(text) > control.MaxKafkaConfigs {
		return invalid("%s: the value has more than %d bytes", e.Name, control.MaxKafkaConfigs)
	}
	value, ok := r.kind.canonical(strings.TrimSpace(text))
	if !ok {
		return invalid("%s=%.100q: want %s", e.Name, text, r.kind.want)
	}
	o[e.Name] = value
	return nil
}

func editList(current string, e Edit) string {
	items := splitList(current)
	for _, item := range splitList(e.Value) {
		switch {
		case len(items) > control.MaxKafkaConfigs: // too long already, and the search is quadratic
		case e.Op == kmsg.IncrementalAlterConfigOpSubtract:
			items = slices.DeleteFunc(items, func(have string) bool { return have == item })
		case !slices.Contains(items, item):
			items = append(items, item)
		}
	}
	return strings.Join(items, ",")
}

// Apply returns l with the settings that give its topic the wanted configs, or the reason why it
// cannot honor them. The caller validates the result as it would any log.
func (t *Table) Apply(l control.Log, w Wanted) (control.Log, *errcode.Error) {
	o, policy := w.overrides, w.Policy()
	if l.Tiered && o[remoteStorage] != "true" {
		return l, invalid("%s must stay true: the store may hold the only copy of old records", remoteStorage)
	}
	t.update(&l, o)
	if refusal := setCompaction(&l, policy); refusal != nil {
		return l, refusal
	}
	for _, name := range slices.Sorted(maps.Keys(o)) {
		if reason := t.row(name).reasonAgainst(o[name], &l, policy); reason != "" {
			return l, invalid("%s=%s: %s", name, o[name], reason)
		}
	}
	if most, ok := o[maxCompactionLag]; ok && parse(o[minCompactionLag]) > parse(most) {
		return l, invalid("%s=%s is above %s=%s", minCompactionLag, o[minCompactionLag], maxCompactionLag, most)
	}
	// A stored policy makes the broker apply the log's TTL to records that have none. A request must
	// ask for that: in a native cache, such records are meant to stay. A policy from before the log was
	// a cache is no such request.
	stored, _ := storedPolicy(&l)
	t.store(&l, o, policy.Compact && (parsePolicy(stored).Compact || w.setsRetention))
	return l, nil
}

// store sets l.KafkaConfigs to the overrides that the other settings of l do not reproduce. Most
// topics need none.
func (t *Table) store(l *control.Log, o Overrides, withPolicy bool) {
	kept := maps.Clone(o)
	for _, name := range slices.Sorted(maps.Keys(o)) {
		if name == cleanupPolicy && withPolicy {
			continue
		}
		delete(kept, name)
		l.KafkaConfigs = control.FormatKafkaConfigs(kept)
		if !maps.Equal(t.Overrides(l), o) {
			kept[name] = o[name]
		}
	}
	l.KafkaConfigs = control.FormatKafkaConfigs(kept)
}
