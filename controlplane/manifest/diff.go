// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"margay.dev/wire/control"
)

// This file finds what a manifest would lose: data, which needs consent, and omitted settings, which
// are refused. It reads the diff, because [Cluster.Apply] makes no other changes.

// maxNamed bounds the resources that one question or error names.
const maxNamed = 10

func isLog(kind string) bool {
	return kind == control.PresetStream || kind == control.PresetCache || kind == control.PresetQueue
}

// changedSettings describes each setting that differs, as the catalog's diff does.
func changedSettings[S any](have, want S) (changes []string) {
	before, after := jsonFields(have), jsonFields(want)
	all := maps.Clone(before)
	maps.Copy(all, after)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if was, is := cmp.Or(string(before[name]), "none"), cmp.Or(string(after[name]), "none"); was != is {
			changes = append(changes, fmt.Sprintf("%s: %s -> %s", name, was, is))
		}
	}
	return changes
}

// newSettings describes the settings of something new, except those that blank has too.
func newSettings[S any](blank, want S) (changes []string) {
	unset, fields := jsonFields(blank), jsonFields(want)
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if string(fields[name]) != string(unset[name]) {
			changes = append(changes, fmt.Sprintf("%s: none -> %s", name, fields[name]))
		}
	}
	return changes
}

func jsonFields(settings any) (fields map[string]json.RawMessage) {
	text, _ := json.Marshal(settings) // plain data
	_ = json.Unmarshal(text, &fields)
	return fields
}

// sidesOf returns the old and the new values of an update's fields, which have the form "name: OLD -> NEW".
// Each side is a JSON value, or "none", which becomes null.
func sidesOf(change control.DiffEntry) (from, to map[string]json.RawMessage) {
	from, to = map[string]json.RawMessage{}, map[string]json.RawMessage{}
	for _, field := range change.Fields {
		name, values, _ := strings.Cut(field, ": ")
		before, rest := cutValue(values)
		after, _ := cutValue(strings.TrimPrefix(rest, " -> "))
		from[name], to[name] = before, after
	}
	return from, to
}

func cutValue(text string) (value json.RawMessage, rest string) {
	if json.NewDecoder(strings.NewReader(text)).Decode(&value) != nil {
		return json.RawMessage("null"), strings.TrimPrefix(text, "none")
	}
	return value, text[len(value):]
}

// lossesOfLogs describes the data that the updates of logs can delete or skip.
func lossesOfLogs(changes []control.DiffEntry) (losses []string, _ error) {
	for _, change := range changes {
		if change.Action != "update" || !isLog(change.Kind) {
			continue
		}
		from, to := sidesOf(change)
		var logs [2]control.LogDocument
		text, _ := json.Marshal([]any{from, to}) // sidesOf returns valid JSON
		if err := json.Unmarshal(text, &logs); err != nil {
			return nil, fmt.Errorf("read the changes of %s: %w", change.Name, err)
		}
		if lost := control.LossOfLogUpdate(&logs[0], &logs[1]); lost != "" {
			losses = append(losses, lost+" ("+change.Name+")")
		}
	}
	return losses, nil
}

// OmissionRemedy is the advice for an [Error] of the kind [OmitsSettings].
const OmissionRemedy = "copy them from `margay export`, or remove them explicitly, as with `filter: {}`, `throttle: {}`, " +
	"`order: none`, `max_running: 0`, `ttl: 0s` or `blocked: []`"

// checkOmissions refuses updates that change a setting which the file does not state. A file with one
// setting of a group would otherwise remove its filter, and one of a provider would unblock its users.
func checkOmissions(f File, changes []control.DiffEntry) error {
	if f.stated == nil {
		return nil
	}
	var faults []string
	for _, change := range changes {
		if change.Action != "update" || isLog(change.Kind) { // a log keeps its omitted settings
			continue
		}
		if omitted := omittedSettings(f, change); len(omitted) > 0 {
			faults = append(faults, fmt.Sprintf("%s %s would lose its %s", change.Kind, change.Name, strings.Join(omitted, ", ")))
		}
	}
	if len(faults) == 0 {
		return nil
	}
	return &Error{OmitsSettings, fmt.Errorf("the manifest omits settings that are in use: %s", joinFirst(faults))}
}

func omittedSettings(f File, change control.DiffEntry) (omitted []string) {
	from, _ := sidesOf(change)
	for _, name := range slices.Sorted(maps.Keys(from)) {
		if !f.states(change.Kind, change.Name, name) {
			omitted = append(omitted, name)
			continue
		}
		if name != "throttle" {
			continue
		}
		// A throttle is replaced as a whole, so each of its limits counts as a setting.
		for _, limit := range slices.Sorted(maps.Keys(jsonFields(from[name]))) {
			if !f.states(name, change.Name, limit) {
				omitted = append(omitted, name+"."+limit)
			}
		}
	}
	return omitted
}

func joinFirst(items []string) string {
	if len(items) <= maxNamed {
		return strings.Join(items, "; ")
	}
	return fmt.Sprintf("%s; and %d more", strings.Join(items[:maxNamed], "; "), len(items)-maxNamed)
}
