// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"reflect"
	"strings"
)

// field is one setting: its place in the struct, its names and its origin.
type field struct {
	path   string // dotted keys, as in "log.level"
	value  reflect.Value
	tag    reflect.StructTag
	origin string // where the value came from
	line   int    // in a file
}

// Default is the origin of a setting that was not set.
const Default = "default"

// variable returns the name of the field's environment variable.
func (f *field) variable() string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(f.path, ".", "_"))
}

// flag returns the field's flag without dashes, or "" if it can be set only with --set.
func (f *field) flag() string { return f.tag.Get("flag") }

func (f *field) secret() bool { return f.tag.Get("secret") == "true" }

// live reports whether a reload applies a new value.
func (f *field) live() bool { return f.tag.Get("live") == "true" }

// text formats the value for display, hiding secrets.
func (f *field) text() string {
	if f.secret() && !f.value.IsZero() {
		return "***"
	}
	return fmt.Sprint(f.value)
}

// errorText formats an error about the value. It hides a secret's error, which may quote the value.
func (f *field) errorText(err error) string {
	if f.secret() {
		return "invalid value (a secret, so it is not shown)"
	}
	return err.Error()
}

// part is a node of the settings tree: a field, or an ordered group of parts.
type part struct {
	key   string
	field *field // nil for a group
	group []*part
}

// tree builds the settings tree of a struct, and sets its defaults.
func tree(root reflect.Value, path string) []*part {
	var parts []*part
	for i := range root.NumField() {
		tag := root.Type().Field(i).Tag
		p := &part{key: tag.Get("yaml")}
		at := p.key
		if path != "" {
			at = path + "." + p.key
		}
		if v := root.Field(i); v.Kind() == reflect.Struct {
			p.group = tree(v, at)
		} else {
			p.field = &field{path: at, value: v, tag: tag, origin: Default}
			if d := tag.Get("default"); d != "" {
				if err := set(v, d); err != nil {
					panic(err) // a bad tag in this package, which any test finds
				}
			}
		}
		parts = append(parts, p)
	}
	return parts
}

// fields returns the leaves of a tree, in order.
func fields(parts []*part) []*field {
	var all []*field
	for _, p := range parts {
		if p.field != nil {
			all = append(all, p.field)
		}
		all = append(all, fields(p.group)...)
	}
	return all
}
