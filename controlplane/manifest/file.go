// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"margay.dev/wire/control"
	"margay.dev/wire/token"
	"margay.dev/wire/yamltext"
)

// File is a manifest that [Read] has validated.
type File struct {
	control.Manifest

	stated map[setting]bool // see [File.states]; nil if the file may omit settings
	rules  ScheduleRules
}

// NeedsBrokers reports whether the file has groups or schedules.
func (f File) NeedsBrokers() bool {
	return len(logsWhere(f.Manifest, func(l Log) bool { return len(l.Groups)+len(l.Schedules) > 0 })) > 0
}

// ErrNoTenants is the error of [Read] for an empty manifest.
var ErrNoTenants = errors.New("the manifest lists no tenants")

// Format returns m as YAML.
func Format(m control.Manifest) ([]byte, error) {
	b, err := json.Marshal(m)
	if err != nil {
		return nil, err
	}
	var root yaml.Node
	if err := yaml.Unmarshal(yamltext.Normalize(b), &root); err != nil {
		return nil, err
	}
	clearStyle(&root)
	var out bytes.Buffer
	enc := yaml.NewEncoder(&out)
	enc.SetIndent(2)
	err = errors.Join(enc.Encode(&root), enc.Close())
	return out.Bytes(), err
}

func clearStyle(n *yaml.Node) {
	n.Style = 0
	for _, child := range n.Content {
		clearStyle(child)
	}
}

// Read reads YAML or JSON in UTF-8 or UTF-16. Its keys are the names of the JSON fields. Sizes may have a
// unit, and grants may use the notation of the command line. Read joins the tenants of all documents.
// If rules is nil, it refuses schedules.
func Read(r io.Reader, rules ScheduleRules) (m File, err error) {
	b, err := io.ReadAll(io.LimitReader(r, maxFile+1))
	if err != nil {
		return m, err
	}
	if len(b) > maxFile {
		return m, fmt.Errorf("the file is larger than %s", control.FormatBytes(maxFile))
	}
	if countValues(b) > maxValues {
		return m, fmt.Errorf("the file has more than %d fields and list items: split it", maxValues)
	}
	text, err := toText(b)
	if err != nil {
		return m, err
	}
	if m, err = parse(text); err != nil {
		return m, withSpaceHint(text, err)
	}
	if len(m.Tenants) == 0 {
		return m, ErrNoTenants
	}
	if err := checkGroups(m.Manifest); err != nil {
		return m, err
	}
	m.rules = rules
	return m, m.checkSchedules()
}

func parse(text []byte) (m File, _ error) {
	budget := yamltext.Budget{Nodes: 3 * maxValues, Bytes: maxFile}
	dec := yaml.NewDecoder(bytes.NewReader(text))
	m.stated = map[setting]bool{}
	d := decoder{stated: m.stated, fields: map[reflect.Type]map[string][]int{}}
	for {
		var doc yaml.Node
		err := dec.Decode(&doc)
		if errors.Is(err, io.EOF) {
			return m, nil
		}
		if err != nil {
			return m, err
		}
		if err := budget.Spend(&doc); err != nil {
			return m, err
		}
		if err := yamltext.CheckKeys(&doc); err != nil {
			return m, err
		}
		if isNull(doc.Content[0]) { // an empty document, as after a final "---"
			continue
		}
		if err := d.decode(doc.Content[0], reflect.ValueOf(&m.Manifest).Elem(), "manifest"); err != nil {
			return m, err
		}
	}
}

// decoder fills a [File] from YAML nodes.
type decoder struct {
	resource string // full name of the resource that is being decoded, such as "acme/prod/orders"
	stated   map[setting]bool
	fields   map[reflect.Type]map[string][]int // results of fieldsOf
}

// fieldsOf returns the indexes of a struct's fields by their JSON names. It remembers them, because a server
// decodes up to a hundred thousand structs before it can refuse a manifest.
func (d *decoder) fieldsOf(t reflect.Type) map[string][]int {
	if d.fields[t] == nil {
		d.fields[t] = map[string][]int{}
		for _, f := range reflect.VisibleFields(t) {
			if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" {
				d.fields[t][name] = f.Index
			}
		}
	}
	return d.fields[t]
}

// resolve returns the target of an alias, or else n.
func resolve(n *yaml.Node) *yaml.Node { return cmp.Or(n.Alias, n) }

func isNull(n *yaml.Node) bool { return resolve(n).Tag == "!!null" }

// decode stores the value of the named key in v.
func (d *decoder) decode(n *yaml.Node, v reflect.Value, key string) (err error) {
	n = resolve(n)
	isRate := v.Type() == reflect.TypeFor[control.Rate]() // a struct that has only a text form
	switch kind := v.Kind(); {
	case isNull(n) && n.Value == "": // probably an unset variable, or a value that YAML took for a comment
		err = errors.New("the value is missing; if it begins with #, put it in quotes, and otherwise give one or remove the line")
	case key == "keys" && lacksKeys(n):
		err = errors.New("the value is missing, which would allow all keys")
	case isNull(n): // programs write null for a field that they do not use
		return nil
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return d.decode(n, v.Elem(), key)
	case kind == reflect.Slice:
		return d.decodeList(n, v, key)
	case kind == reflect.Struct && !isRate && n.Kind == yaml.MappingNode:
		return d.decodeFields(n, v)
	case kind == reflect.Struct && !isRate && v.Type() != reflect.TypeFor[token.Grant]():
		err = errors.New("want fields of the form key: value")
	case n.Kind != yaml.ScalarNode:
		err = errors.New("want a single value")
	default:
		err = decodeScalar(n.Value, v, key)
	}
	if err != nil {
		return fmt.Errorf("line %d: %s: %w", n.Line, key, err)
	}
	return nil
}

// decodeList appends to v. A single value stands for a list of one.
func (d *decoder) decodeList(n *yaml.Node, v reflect.Value, key string) error {
	items := []*yaml.Node{n}
	if n.Kind == yaml.SequenceNode {
		items = n.Content
	}
	if n.Style == 0 && spacedItem.MatchString(n.Value) {
		return fmt.Errorf(`line %d: %s: want ordinary spaces around the "-" of a list item`, n.Line, key)
	}
	if v.Len()+len(items) > maxList {
		return fmt.Errorf("line %d: %s: the list has more than %d items: split it", n.Line, key, maxList)
	}
	for _, item := range items {
		if isNull(item) {
			return fmt.Errorf("line %d: %s: the value is missing in a list; if it begins with #, put it in quotes", item.Line, key)
		}
		v.Set(reflect.Append(v, reflect.Zero(v.Type().Elem())))
		if err := d.decode(item, v.Index(v.Len()-1), key); err != nil {
			return err
		}
	}
	return nil
}

func (d *decoder) decodeFields(n *yaml.Node, v reflect.Value) error {
	var values map[string]yaml.Node
	if err := n.Decode(&values); err != nil { // resolves merge keys
		return err
	}
	fields := d.fieldsOf(v.Type())
	if name, named := values["name"]; named {
		parent := d.resource
		defer func() { d.resource = parent }()
		d.resource = path.Join(parent, resolve(&name).Value)
	}
	d.noteStated(v.Type(), fields, values)
	for _, key := range slices.Sorted(maps.Keys(values)) {
		value := values[key]
		if fields[key] == nil {
			return fmt.Errorf("line %d: unknown field %.100q: want one of %s",
				value.Line, key, strings.Join(slices.Sorted(maps.Keys(fields)), ", "))
		}
		if err := d.decode(&value, v.FieldByIndex(fields[key]), key); err != nil {
			return err
		}
	}
	return checkFilter(n, v)
}

func decodeScalar(text string, v reflect.Value, key string) (err error) {
	switch target := v.Addr().Interface().(type) {
	case *token.Grant:
		*target, err = token.ParseGrant(text)
	case encoding.TextUnmarshaler:
		err = target.UnmarshalText([]byte(text))
	case *bool:
		if yaml.Unmarshal([]byte(text), target) != nil || text == "" {
			err = fmt.Errorf("%.40q is neither true nor false", text)
		}
	case *int, *int64:
		var n int64
		text = strings.TrimSuffix(text, ".0") // some programs write every JSON number so
		if strings.Contains(key, "bytes") {
			n, err = control.ParseBytes(text)
		} else if n, err = strconv.ParseInt(strings.ReplaceAll(text, "_", ""), 10, v.Type().Bits()); err != nil {
			err = fmt.Errorf("%.40q is not a whole number", text)
		}
		v.SetInt(n)
	default:
		v.SetString(text)
	}
	return err
}
