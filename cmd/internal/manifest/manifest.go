// SPDX-License-Identifier: Apache-2.0

// Package manifest reads and writes the YAML form of a [File]. Its keys are the names of the JSON
// fields. Sizes may have a unit, and grants may use the notation of the command line.
package manifest

import (
	"bytes"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"margay.dev/wire/control"
	"margay.dev/wire/token"
	"margay.dev/wire/yamltext"
)

// Format returns m as YAML.
func Format(m File) ([]byte, error) {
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

// Read reads YAML or JSON in UTF-8 or UTF-16. It joins the tenants of all documents.
func Read(r io.Reader) (m File, err error) {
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
	b = yamltext.Normalize(b)
	budget := yamltext.Budget{Nodes: 3 * maxValues, Bytes: maxFile}
	dec := yaml.NewDecoder(bytes.NewReader(b))
	d := decoder{text: b}
	for {
		var doc yaml.Node
		err := dec.Decode(&doc)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return m, yamltext.Explain(b, err)
		}
		if err := budget.Spend(&doc); err != nil {
			return m, err
		}
		if err := yamltext.CheckKeys(&doc); err != nil {
			return m, err
		}
		if err := d.decode(doc.Content[0], reflect.ValueOf(&m).Elem(), "manifest"); err != nil {
			return m, err
		}
	}
	m.warnings = d.warnings
	if len(m.Tenants) == 0 {
		return m, errors.New("the manifest lists no tenants")
	}
	if err := m.checkGroups(); err != nil {
		return m, err
	}
	return m, m.checkSchedules()
}

// decoder fills a [File] from YAML nodes.
type decoder struct {
	text     []byte   // the whole file
	lines    []string // the lines of text; nil until they are needed
	warnings []string
}

// decode stores the value of the named key in v.
func (d *decoder) decode(n *yaml.Node, v reflect.Value, key string) (err error) {
	if n.Alias != nil {
		return d.decode(n.Alias, v, key)
	}
	if err := d.checkSelector(n, key, v.Kind() == reflect.String); err != nil {
		return fmt.Errorf("line %d: %s: %w", n.Line, key, err)
	}
	isRate := v.Type() == reflect.TypeFor[control.Rate]() // a struct that has only a text form
	switch kind := v.Kind(); {
	case n.Tag == "!!null":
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
	if v.Len()+len(items) > maxList {
		return fmt.Errorf("line %d: %s: the list has more than %d items: split it", n.Line, key, maxList)
	}
	for _, item := range items {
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
	fields := map[string][]int{}
	for _, f := range reflect.VisibleFields(v.Type()) {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" {
			fields[name] = f.Index
		}
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		value := values[key]
		if fields[key] == nil {
			return fmt.Errorf("line %d: unknown field %.100q: want one of %s",
				value.Line, key, strings.Join(slices.Sorted(maps.Keys(fields)), ", "))
		}
		d.warnOfComma(&value, v.Type(), key)
		if err := d.decode(&value, v.FieldByIndex(fields[key]), key); err != nil {
			return err
		}
	}
	d.warnOfEmptyFilter(n, v)
	return nil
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
