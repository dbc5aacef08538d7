// SPDX-License-Identifier: Apache-2.0

package avro

import (
	"crypto/sha256"
	"encoding/json"
	"maps"
	"strings"

	"margay.dev/schemas/internal/format"
	"margay.dev/schemas/internal/format/jsonvalue"
)

// Inlined is a schema in which each referenced type is defined at its first use, as in the classes
// that Avro's compiler generates. It is zero if the schema has no references, or if it cannot be
// written as one text: it uses two different types of one name, or is nested too deeply.
type Inlined struct {
	Text   string
	Normal [sha256.Size]byte // hash of the text's normal form
}

// definition is the normal form of a named type, and the file in which its names are resolved.
type definition struct {
	normal map[string]any
	file   *normalizer
}

// inliner copies a normal form, and adds the definitions of the referenced types.
type inliner struct {
	definitions map[*node]definition
	visited     map[*node]bool
	written     map[string]*node // by full name
	repeated    []*node          // further definitions of a written name, which must equal the first
	failed      bool
}

func (l *loader) inline(normal any, file *normalizer) Inlined {
	in := &inliner{definitions: l.definitions, visited: map[*node]bool{}, written: map[string]*node{}}
	value := in.copy(normal, file, 1)
	// The list grows meanwhile, because copying a definition visits the types inside it.
	for i := 0; i < len(in.repeated) && !in.failed; i++ {
		n := in.repeated[i]
		if outline(in.definitions[n].normal) != outline(in.definitions[in.written[n.name]].normal) {
			return Inlined{}
		}
		in.define(n, 1)
	}
	if in.failed {
		return Inlined{}
	}
	inlined := Inlined{Normal: sha256.Sum256([]byte(jsonvalue.Canonical(value)))}
	// The canonical text would turn the default 1.0 into an integer, which some parsers refuse.
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	if encoder.Encode(in.spell(value, "")) != nil {
		return Inlined{}
	}
	inlined.Text = strings.TrimSpace(text.String())
	return inlined
}

func (in *inliner) copy(typ any, file *normalizer, depth int) any {
	if depth > format.MaxDepth {
		in.failed = true
		return nil
	}
	name, isDefinition := nameOf(typ)
	if name == "" {
		return mapTypes(typ, func(inner any) any { return in.copy(inner, file, depth+1) })
	}
	use := typ // it may have attributes
	if isDefinition {
		use = name
	}
	n := file.find(name)
	if in.visited[n] {
		return use
	}
	in.visited[n] = true
	if in.written[name] != nil {
		in.repeated = append(in.repeated, n)
		return use
	}
	in.written[name] = n
	return in.define(n, depth)
}

func (in *inliner) define(n *node, depth int) any {
	d := in.definitions[n]
	return mapTypes(d.normal, func(inner any) any { return in.copy(inner, d.file, depth+1) })
}

// outline returns a definition's text, with names in place of the definitions inside it.
func outline(definition map[string]any) string {
	var byName func(typ any) any
	byName = func(typ any) any {
		if name, isDefinition := nameOf(typ); isDefinition {
			return name
		}
		return mapTypes(typ, byName)
	}
	return jsonvalue.Canonical(mapTypes(definition, byName))
}

// spell turns a normal form into a schema. The form writes a name without a namespace as a short
// name, which a parser would put into the enclosing namespace.
func (in *inliner) spell(typ any, namespace string) any {
	name, isDefinition := nameOf(typ)
	captured := namespace != "" && !strings.Contains(name, ".")
	if name != "" && !isDefinition {
		if captured && in.written[namespace+"."+name] != nil {
			return "." + name
		}
		return typ
	}
	if isDefinition {
		namespace = in.written[name].namespace()
	}
	spelled := mapTypes(typ, func(inner any) any { return in.spell(inner, namespace) })
	if object, _ := spelled.(map[string]any); isDefinition {
		if captured {
			object["namespace"] = ""
		}
		if aliases := in.written[name].aliases; len(aliases) > 0 && namespace != "" {
			object["aliases"] = absolute(aliases)
		}
	}
	return spelled
}

func absolute(fullNames []string) (names []string) {
	for _, name := range fullNames {
		if !strings.Contains(name, ".") {
			name = "." + name
		}
		names = append(names, name)
	}
	return names
}

// nameOf returns the full name that a normal form defines or uses, or "" for any other type.
func nameOf(typ any) (name string, isDefinition bool) {
	name, _ = typ.(string)
	if object, ok := typ.(map[string]any); ok {
		switch name, _ = object["type"].(string); name {
		case "record", "error", "enum", "fixed":
			name, _ = object["name"].(string)
			return name, true
		case "array", "map":
			return "", false
		}
	}
	if isPrimitive(name) {
		return "", false
	}
	return name, false
}

// mapTypes returns a copy of a normal form, in which change has replaced each type directly inside it.
func mapTypes(typ any, change func(any) any) any {
	switch v := typ.(type) {
	case []any:
		branches := make([]any, len(v))
		for i, branch := range v {
			branches[i] = change(branch)
		}
		return branches
	case map[string]any:
		object := maps.Clone(v)
		switch v["type"] {
		case "array":
			object["items"] = change(v["items"])
		case "map":
			object["values"] = change(v["values"])
		case "record", "error":
			declared, _ := v["fields"].([]any)
			fields := make([]any, len(declared))
			for i, f := range declared {
				attributes, _ := f.(map[string]any)
				attributes = maps.Clone(attributes)
				attributes["type"] = change(attributes["type"])
				fields[i] = attributes
			}
			object["fields"] = fields
		}
		return object
	}
	return typ
}
