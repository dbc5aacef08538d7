// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"reflect"

	"go.yaml.in/yaml/v3"

	"margay.dev/wire/control"
)

// setting identifies one setting of one resource, by the kind and the full name that a diff shows.
type setting struct{ kind, resource, name string }

// AllowOmissions lets the file remove a setting by omitting it.
func (f *File) AllowOmissions() { f.stated = nil }

// states reports whether the file gives a value, even an empty one, for a setting of a role, provider,
// quota, group, throttle or schedule. A throttle has the name of its group. A null counts as omitted.
func (f File) states(kind, resource, name string) bool {
	if kind == "schedule" {
		switch name {
		case "cron", "every": // a schedule has exactly one of them
			return true
		case "zone": // only cron has one
			return f.stated[setting{kind, resource, name}] || f.stated[setting{kind, resource, "every"}]
		case "encoding": // it is part of the value
			name = "value"
		}
	}
	return f.stated[setting{kind, resource, name}]
}

// noteStated records which fields of a struct have values in the file.
func (d *decoder) noteStated(t reflect.Type, fields map[string][]int, values map[string]yaml.Node) {
	kind := replacedKind(t)
	if kind == "" {
		return
	}
	removesAll := len(values) == 0 // a throttle or a quota of {}
	for name := range fields {
		value, given := values[name]
		hasValue := given && !isNull(&value)
		if hasValue || removesAll {
			d.stated[setting{kind, d.resource, name}] = true
		}
	}
}

// replacedKind returns the kind of a type that an update replaces as a whole, or "" for any other.
func replacedKind(t reflect.Type) string {
	switch t {
	case reflect.TypeFor[control.RoleSpec]():
		return "role"
	case reflect.TypeFor[control.ProviderSpec]():
		return "provider"
	case reflect.TypeFor[control.Quota]():
		return "quota"
	case reflect.TypeFor[control.GroupManifest]():
		return "group"
	case reflect.TypeFor[control.Throttle]():
		return "throttle"
	case reflect.TypeFor[control.ScheduleManifest]():
		return "schedule"
	}
	return ""
}
