// SPDX-License-Identifier: Apache-2.0

// Package openapi prepares the OpenAPI documents of the control plane and the gateway for generators of
// clients. It edits the JSON text, because the servers validate requests with the schemas behind it.
//
// It adds no default to a schema: generators would make the field required.
package openapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
)

const (
	jsonType       = "application/json"
	mergePatchType = "application/merge-patch+json"
)

// object is a JSON object. Reading from a nil one is safe.
type object = map[string]any

// at returns the object below o, or nil.
func at(o object, names ...string) object {
	for _, name := range names {
		o, _ = o[name].(object)
	}
	return o
}

// Enums maps the name of a schema, and then of a property, to the values that the property takes.
type Enums map[string]map[string][]string

// Refine returns the document with these changes:
//
//   - It names its own server.
//   - The properties in enums list their values.
//   - The schemas of responses allow the fields that later releases add.
//   - A list is not nullable, because the servers omit an empty one or send [].
//   - Each PATCH also takes a merge patch, in which null restores a default.
func Refine(text []byte, enums Enums) ([]byte, error) {
	var document object
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&document); err != nil {
		return nil, fmt.Errorf("decode the OpenAPI document: %w", err)
	}
	document["servers"] = []object{{"url": "/", "description": "The server of this document"}}
	schemas := at(document, "components", "schemas")
	for name := range schemas {
		addEnums(at(schemas, name), enums[name])
		forbidNullInLists(at(schemas, name))
	}
	opened := map[string]bool{}
	for route := range at(document, "paths") {
		methods := at(document, "paths", route)
		for method := range methods {
			allowNewFields(at(methods, method, "responses"), schemas, opened)
		}
		addMergePatch(at(methods, "patch", "requestBody", "content"), schemas)
	}
	return json.Marshal(document)
}

func addEnums(schema object, enums map[string][]string) {
	for name, values := range enums {
		if property := at(schema, "properties", name); property != nil {
			property["enum"] = values
		}
	}
}

func forbidNullInLists(schema object) {
	if schema == nil {
		return
	}
	types, _ := schema["type"].([]any)
	if slices.Contains(types, any("array")) {
		schema["type"] = "array"
	}
	for name := range at(schema, "properties") {
		forbidNullInLists(at(schema, "properties", name))
	}
	forbidNullInLists(at(schema, "additionalProperties")) // the values of a map
}

// allowNewFields removes "additionalProperties: false" from v, and from the schemas that it refers to.
// opened has the names of those that are done.
func allowNewFields(v any, schemas object, opened map[string]bool) {
	switch v := v.(type) {
	case []any:
		for _, element := range v {
			allowNewFields(element, schemas, opened)
		}
	case object:
		if allowed, ok := v["additionalProperties"].(bool); ok && !allowed {
			delete(v, "additionalProperties")
		}
		if ref, ok := v["$ref"].(string); ok && !opened[path.Base(ref)] {
			opened[path.Base(ref)] = true
			allowNewFields(schemas[path.Base(ref)], schemas, opened)
		}
		for _, member := range v {
			allowNewFields(member, schemas, opened)
		}
	}
}

// addMergePatch adds the media type of a merge patch to the content of a request, which may be nil. Its
// schema is that of the JSON body, with null allowed for each property.
func addMergePatch(content, schemas object) {
	ref, ok := at(content, jsonType, "schema")["$ref"].(string)
	if !ok {
		return
	}
	const suffix = "OrNull"
	plain := at(schemas, path.Base(ref))
	properties := object{}
	for name := range at(plain, "properties") {
		properties[name] = orNull(at(plain, "properties", name))
	}
	schemas[path.Base(ref)+suffix] = object{
		"type": "object", "additionalProperties": false, "properties": properties,
		"description": "A merge patch (RFC 7396): null restores a setting's default",
	}
	content[mergePatchType] = object{"schema": object{"$ref": ref + suffix}}
}

// orNull returns a copy of a property's schema that also allows null. It leaves a reference as it is.
func orNull(property object) object {
	property = maps.Clone(property)
	if kind, ok := property["type"].(string); ok {
		property["type"] = []string{kind, "null"}
		delete(property, "enum") // generators disagree on null in an enum; the description has the values
	}
	return property
}
