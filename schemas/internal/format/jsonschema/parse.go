// SPDX-License-Identifier: Apache-2.0

// Package jsonschema parses and compares JSON Schemas, and validates records against them.
package jsonschema

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	library "github.com/santhosh-tekuri/jsonschema/v6"

	"margay.dev/schemas/internal/format"
	"margay.dev/schemas/internal/format/jsonvalue"
)

const (
	// baseURL is where relative names start. It names nothing that could be fetched.
	baseURL = "schema:///"
	rootURL = baseURL + "~root"

	// The library's time is quadratic in the number of subschemas, and it stores the path of each.
	maxSubschemas = 10_000
	maxPathBytes  = 16 << 20
	// The library passes over all subschemas for each $id, and for each target of a $ref that it
	// does not know as a subschema.
	maxCostlyNames = 1000
	// A file can be reached under several relative names.
	maxLocations = 1000
)

// Schema is a parsed JSON Schema.
type Schema struct {
	root      *term
	terms     map[*library.Schema]*term
	stray     map[*library.Schema]string // see loader.strayItems
	validator *validator
	broken    error // why a lenient Parse could not compile it
}

// Parse returns a schema and its normal form, which is its JSON value. A schema without $schema is
// of draft 7. If lenient, any JSON is accepted, because decoding does not need the schema; its
// fault is then reported by [Schema.Encode] and [Compare].
func Parse(file *format.File, lenient bool) (*Schema, any, error) {
	normal, err := jsonvalue.Parse([]byte(file.Text), format.MaxDepth)
	if err != nil {
		return nil, nil, err
	}
	schema, err := compile(file)
	if err != nil && lenient {
		schema, err = &Schema{broken: err}, nil
	}
	return schema, normal, err
}

func compile(file *format.File) (*Schema, error) {
	l := &loader{
		documents: map[*format.File]any{}, located: map[string]*format.File{},
		strayItems: map[string]string{}, costlyNames: map[string]bool{},
		subschemas: maxSubschemas, pathBytes: maxPathBytes,
	}
	if err := l.locate(file); err != nil {
		return nil, err
	}
	v := newValidator()
	compiler := library.NewCompiler()
	compiler.DefaultDraft(library.Draft7)
	compiler.UseLoader(l) // the default loader reads local files
	compiler.UseRegexpEngine(v.compilePattern)
	root, err := compiler.Compile(rootURL)
	if err != nil {
		return nil, libraryError(err)
	}
	entries := []*library.Schema{root}
	for _, location := range l.dynamicAnchors {
		// An error means that the object is data, such as an example.
		if anchored, err := compiler.Compile(location); err == nil {
			entries = append(entries, anchored)
		}
	}
	all := reachable(entries)
	stray := map[*library.Schema]string{}
	for _, s := range all {
		if text, ok := l.strayItems[s.Location]; ok {
			stray[s] = text
		}
	}
	terms, err := buildTerms(all, stray)
	if err != nil {
		return nil, err
	}
	v.attach(root, all)
	return &Schema{root: terms[root], terms: terms, stray: stray, validator: v}, nil
}

// loader gives the library the schema and its references, and nothing else.
type loader struct {
	documents      map[*format.File]any
	located        map[string]*format.File // by URL
	dynamicAnchors []string                // URLs of subschemas that only a $dynamicRef may reach
	costlyNames    map[string]bool         // see maxCostlyNames
	modern         bool                    // the document being measured is of 2019 or later
	subschemas     format.Budget
	pathBytes      format.Budget
	// strayItems holds each "additionalItems" that lacks "items", by URL. It constrains nothing, so
	// the library drops it, but Confluent refuses a change of it.
	strayItems map[string]string
}

// locate gives each reference the URL that a $ref with its name has in the referring file.
func (l *loader) locate(root *format.File) error {
	queue := []string{rootURL}
	l.located[rootURL] = root
	for i := 0; i < len(queue) && i < maxLocations; i++ {
		file := l.located[queue[i]]
		id, err := l.read(file)
		if err != nil {
			return fmt.Errorf("reference %.80q: %w", shorten(queue[i]), err)
		}
		for _, imported := range file.Imports {
			location := resolve(resolve(queue[i], id), imported.Name)
			if l.located[location] == nil {
				l.located[location] = imported.File
				queue = append(queue, location)
			}
		}
	}
	return nil
}

func resolve(base, name string) string {
	name, _, _ = strings.Cut(name, "#")
	from, err := url.Parse(base)
	if err != nil || name == "" {
		return base
	}
	to, err := from.Parse(name)
	if err != nil {
		return base
	}
	return to.String()
}

// read parses a file once, and returns its $id.
func (l *loader) read(file *format.File) (id string, err error) {
	if _, done := l.documents[file]; !done {
		if l.documents[file], err = jsonvalue.Parse([]byte(file.Text), format.MaxDepth); err != nil {
			return "", err
		}
	}
	object, _ := l.documents[file].(map[string]any)
	dialect, _ := object["$schema"].(string)
	if !strings.Contains(dialect, "://json-schema.org/draft") {
		delete(object, "$schema") // Confluent reads an unknown dialect as draft 7
	}
	if _, hidden := object["$ref"]; hidden && !strings.Contains(dialect, "/draft/") {
		return "", nil // before 2019, $ref hides its siblings
	}
	if strings.Contains(dialect, "draft-04") {
		id, _ = object["id"].(string)
	} else {
		id, _ = object["$id"].(string)
	}
	return id, nil
}

// Load implements [library.URLLoader].
func (l *loader) Load(location string) (any, error) {
	document, ok := l.documents[l.located[location]]
	if !ok {
		return nil, errors.New("no reference has this name, and a $ref is never fetched")
	}
	object, _ := document.(map[string]any)
	dialect, _ := object["$schema"].(string)
	l.modern = strings.Contains(dialect, "/draft/")
	return document, l.measure(location+"#", document)
}

// measure counts everything that could be a subschema.
func (l *loader) measure(location string, value any) error {
	if !l.pathBytes.Spend(len(location)) {
		return errors.New("the paths in the schema are too long")
	}
	var err error
	switch v := value.(type) {
	case bool:
		l.subschemas.Spend(1)
	case []any:
		for i := 0; i < len(v) && err == nil; i++ {
			err = l.measure(location+"/"+strconv.Itoa(i), v[i])
		}
	case map[string]any:
		l.subschemas.Spend(1)
		l.noteKeywords(location, v)
		for key, member := range v {
			if err = l.measure(location+"/"+url.PathEscape(pointerEscaper.Replace(key)), member); err != nil {
				break
			}
		}
	}
	if l.subschemas.Exhausted() {
		return fmt.Errorf("the schema and its references have more than %d objects and booleans", maxSubschemas)
	}
	if len(l.costlyNames) > maxCostlyNames {
		return fmt.Errorf(`the schema has more than %d ids, and targets of $ref outside "definitions" (or "$defs", since draft 2019)`, maxCostlyNames)
	}
	return err
}

func (l *loader) noteKeywords(location string, object map[string]any) {
	if _, ok := object["$dynamicAnchor"]; ok {
		l.dynamicAnchors = append(l.dynamicAnchors, location)
	}
	if extra, ok := object["additionalItems"]; ok && object["items"] == nil && extra != true {
		l.strayItems[location] = jsonvalue.Canonical(extra)
	}
	for _, keyword := range []string{"$id", "id"} {
		if id, _ := object[keyword].(string); id != "" && id[0] != '#' {
			l.costlyNames[location] = true
		}
	}
	ref, _ := object["$ref"].(string)
	if _, pointer, ok := strings.Cut(ref, "#/"); ok {
		if parent := path.Dir(pointer); parent != "definitions" && (parent != "$defs" || !l.modern) {
			l.costlyNames[ref] = true
		}
	}
}

var pointerEscaper = strings.NewReplacer("~", "~0", "/", "~1")

// shorten removes the invented base from URLs in a message.
func shorten(message string) string {
	return strings.ReplaceAll(strings.ReplaceAll(message, rootURL, ""), baseURL, "")
}

func libraryError(err error) error {
	if invalid, ok := errors.AsType[*library.SchemaValidationError](err); ok {
		return fmt.Errorf("%s%w", strings.TrimSuffix(shorten(invalid.URL), "#"), firstCause(invalid.Err))
	}
	if failed, ok := errors.AsType[*library.LoadURLError](err); ok {
		if failed.URL == rootURL {
			return failed.Err
		}
		return fmt.Errorf("$ref %.200q: %w", shorten(failed.URL), failed.Err)
	}
	return errors.New(shorten(err.Error()))
}

// reachable returns the entries and all schemas below them.
func reachable(entries []*library.Schema) []*library.Schema {
	var all []*library.Schema
	seen := map[*library.Schema]bool{}
	for queue := entries; len(queue) > 0; queue = queue[1:] {
		if s := queue[0]; !seen[s] {
			seen[s] = true
			all = append(all, s)
			queue = append(queue, subschemas(s)...)
		}
	}
	return all
}

// subschemas returns the schemas that the keywords of s hold or name.
func subschemas(s *library.Schema) []*library.Schema {
	single := []any{
		s.Not, s.If, s.Then, s.Else, s.PropertyNames, s.AdditionalProperties, s.UnevaluatedProperties,
		s.Contains, s.Items, s.AdditionalItems, s.Items2020, s.UnevaluatedItems,
	}
	for _, dependency := range s.Dependencies {
		single = append(single, dependency)
	}
	all := slices.Concat(references(s), s.AllOf, s.AnyOf, s.OneOf, prefixItems(s))
	for _, value := range single {
		if sub, _ := value.(*library.Schema); sub != nil {
			all = append(all, sub)
		}
	}
	all = slices.AppendSeq(all, maps.Values(s.Properties))
	all = slices.AppendSeq(all, maps.Values(s.PatternProperties))
	return slices.AppendSeq(all, maps.Values(s.DependentSchemas))
}

// references takes a dynamic reference for its initial target.
func references(s *library.Schema) []*library.Schema {
	targets := []*library.Schema{s.Ref, s.RecursiveRef}
	if s.DynamicRef != nil {
		targets = append(targets, s.DynamicRef.Ref)
	}
	return slices.DeleteFunc(targets, func(target *library.Schema) bool { return target == nil })
}

func prefixItems(s *library.Schema) []*library.Schema {
	if tuple, ok := s.Items.([]*library.Schema); ok {
		return tuple
	}
	return s.PrefixItems
}
