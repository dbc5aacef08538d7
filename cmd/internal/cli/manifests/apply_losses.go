// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"margay.dev/cmd/internal/cli/loss"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/manifest"
	"margay.dev/wire/control"
)

// This file finds what a manifest would lose: data, which needs consent, and omitted settings, which
// are refused. It reads the diff, because the diff's digest ensures that exactly those changes are made.

// maxNamed bounds the resources that one question or error names.
const maxNamed = 10

func isLog(kind string) bool {
	return kind == control.PresetStream || kind == control.PresetCache || kind == control.PresetQueue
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

// lossOfChanges describes the data that the updates of logs and groups can delete or skip.
func lossOfChanges(changes []control.DiffEntry, groups []groupChange) (string, error) {
	var losses []string
	for _, change := range changes {
		if change.Action != "update" || !isLog(change.Kind) {
			continue
		}
		from, to := sidesOf(change)
		var logs [2]control.LogDocument
		text, _ := json.Marshal([]any{from, to}) // sidesOf returns valid JSON
		if err := json.Unmarshal(text, &logs); err != nil {
			return "", fmt.Errorf("read the changes of %s: %w", change.Name, err)
		}
		if lost := loss.OfLogUpdate(&logs[0], &logs[1]); lost != "" {
			losses = append(losses, lost+" ("+change.Name+")")
		}
	}
	for i := range groups {
		if groups[i].loss != "" {
			losses = append(losses, groups[i].loss)
		}
	}
	return joinFirst(losses), nil
}

// checkOmissions refuses updates that change a setting which the file does not state. A file with one
// setting of a group would otherwise remove its filter, and one of a provider would unblock its users.
func checkOmissions(f manifest.File, changes []control.DiffEntry) error {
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
	return &exit.Error{
		Err:  fmt.Errorf("the manifest omits settings that are in use: %s", joinFirst(faults)),
		Code: exit.Refused,
		Data: "nothing was changed",
		Do: "copy them from `margay export`, or remove them explicitly, as with `filter: {}`, `throttle: {}`, " +
			"`order: none`, `max_running: 0`, `ttl: 0s` or `blocked: []`",
	}
}

func omittedSettings(f manifest.File, change control.DiffEntry) (omitted []string) {
	from, _ := sidesOf(change)
	for _, name := range slices.Sorted(maps.Keys(from)) {
		if !f.States(change.Kind, change.Name, name) {
			omitted = append(omitted, name)
			continue
		}
		if name != "throttle" {
			continue
		}
		// A throttle is replaced as a whole, so each of its limits counts as a setting.
		for _, limit := range slices.Sorted(maps.Keys(jsonFields(from[name]))) {
			if !f.States(name, change.Name, limit) {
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
