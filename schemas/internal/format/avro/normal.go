// SPDX-License-Identifier: Apache-2.0

package avro

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	library "github.com/twmb/avro"

	"margay.dev/schemas/internal/format"
	"margay.dev/schemas/internal/format/jsonvalue"
)

const (
	// A long namespace is copied into each name in it.
	maxNameBytes = 16 << 20
	// The library copies the path of an error once for each level of a record.
	maxFieldName = 1024
)

// normalizer rewrites the JSON of one file into two forms. It checks only what it must read.
//
// The normal form has full names, no namespaces, sorted aliases, and primitives as strings where
// they have no attributes. It keeps all other attributes.
//
// The bare form, which the library parses, has only what decides the bytes of a record. The library
// would expand nested defaults exponentially, and it refuses aliases and logical types that Java
// accepts. A bare type uses a named type by a name with a dot, so no namespace can change it.
type normalizer struct {
	*loader
	lenient  bool
	own      map[string]*node   // named types of this file, by full name
	imported []map[string]*node // nearest first
	used     map[string]*node   // imported types that this file has used
}

func (z *normalizer) rewrite(value any, namespace string, depth int) (normal, bare any, err error) {
	if depth > format.MaxDepth {
		return nil, nil, fmt.Errorf("nested more than %d levels deep", format.MaxDepth)
	}
	switch v := value.(type) {
	case string:
		return z.use(v, namespace)
	case []any:
		branches := make([]any, len(v))
		for i := 0; i < len(v) && err == nil; i++ {
			v[i], branches[i], err = z.rewrite(v[i], namespace, depth+1)
		}
		return v, branches, err
	case map[string]any:
		return z.object(v, namespace, depth)
	}
	return nil, nil, fmt.Errorf("a type must be a name, an object or an array, not %s", jsonvalue.Describe(value))
}

func isPrimitive(name string) bool { return slices.Contains(kindNames[:record], name) }

func (z *normalizer) use(name, namespace string) (normal, bare any, err error) {
	if isPrimitive(name) {
		return name, name, nil
	}
	full, err := z.qualify(name, namespace)
	if err != nil {
		return nil, nil, err
	}
	n := z.find(full)
	if n == nil { // as in Java, a short name can also mean a type without a namespace
		n = z.find(name)
	}
	switch {
	case n == nil:
		return nil, nil, fmt.Errorf("unknown type %.80q; define it before its first use, or add a reference", name)
	case strings.Contains(n.Name, "."):
		return n.name, n.Name, nil
	}
	return n.name, "." + n.Name, nil
}

func (z *normalizer) find(full string) *node {
	if n := z.own[full]; n != nil {
		return n
	}
	for i := 0; z.used[full] == nil && i < len(z.imported); i++ {
		z.used[full] = z.imported[i][full]
	}
	return z.used[full]
}

func (z *normalizer) qualify(name, namespace string) (string, error) {
	if !z.nameBytes.Spend(len(namespace) + len(name)) {
		return "", errors.New("the full names are too long")
	}
	if namespace == "" || strings.Contains(name, ".") {
		return strings.TrimPrefix(name, "."), nil
	}
	return namespace + "." + name, nil
}

// object rewrites the object itself into its normal form.
func (z *normalizer) object(object map[string]any, namespace string, depth int) (any, any, error) {
	name, err := attribute[string](object, "type", "a string")
	if err != nil {
		return nil, nil, err
	}
	bare := map[string]any{"type": name}
	switch name {
	case "record", "error":
		bare["type"] = "record"
		err = z.record(object, bare, namespace, depth)
	case "enum":
		_, err = z.define(object, bare, namespace)
		symbols, _ := object["symbols"].([]any)
		symbol, _ := object["default"].(string)
		copyAttribute(bare, object, "symbols")
		if !z.lenient || slices.Contains(symbols, any(symbol)) {
			copyAttribute(bare, object, "default")
		}
	case "fixed":
		_, err = z.define(object, bare, namespace)
		copyAttribute(bare, object, "size")
		copyLogicalType(bare, object)
	case "array":
		err = z.element(object, bare, "items", namespace, depth)
	case "map":
		err = z.element(object, bare, "values", namespace, depth)
	default:
		return z.annotated(name, object, namespace)
	}
	return object, bare, err
}

// annotated rewrites the object form of a primitive, or of a use of a named type.
func (z *normalizer) annotated(name string, object map[string]any, namespace string) (any, any, error) {
	normal, used, err := z.use(name, namespace)
	if err != nil || len(object) == 1 {
		return normal, used, err
	}
	object["type"] = normal
	if !isPrimitive(name) { // only its definition gives a named type a logical type
		return object, used, nil
	}
	bare := map[string]any{"type": name}
	copyLogicalType(bare, object)
	return object, bare, nil
}

func (z *normalizer) element(object, bare map[string]any, key, namespace string, depth int) (err error) {
	if object[key] == nil {
		return nil // the library reports it
	}
	if object[key], bare[key], err = z.rewrite(object[key], namespace, depth+1); err != nil {
		return format.At("[]", err)
	}
	return nil
}

// define creates the node of a named type.
func (z *normalizer) define(object, bare map[string]any, namespace string) (*node, error) {
	name, err := attribute[string](object, "name", "a string")
	if err == nil && object["namespace"] != nil {
		namespace, err = attribute[string](object, "namespace", "a string")
	}
	if err == nil {
		name, err = z.qualify(name, namespace)
	}
	if err != nil {
		return nil, err
	}
	if z.own[name] != nil || z.used[name] != nil {
		return nil, fmt.Errorf("the type %.80q is already defined", name)
	}
	// Several files may define one name, for example in two versions, but the library sees one text.
	unique := name
	for z.named[unique] != nil {
		unique += fmt.Sprint("_", len(z.named))
	}
	n := &node{SchemaNode: &library.SchemaNode{Name: unique}, name: name}
	z.own[name], z.named[unique] = n, n
	z.definitions[n] = definition{object, z}
	object["name"] = name
	delete(object, "namespace")
	bare["name"], bare["namespace"] = unique, ""
	n.aliases, err = z.aliases(object, n.namespace())
	return n, err
}

func (n *node) namespace() string { return n.name[:max(strings.LastIndexByte(n.name, '.'), 0)] }

func (z *normalizer) aliases(object map[string]any, namespace string) ([]string, error) {
	values, err := attribute[[]any](object, "aliases", "an array")
	if err != nil && object["aliases"] != nil {
		return nil, err
	}
	delete(object, "aliases")
	names := make([]string, len(values))
	for i, value := range values {
		name, ok := value.(string)
		if !ok {
			return nil, fmt.Errorf(`"aliases" must contain strings, not %s`, jsonvalue.Describe(value))
		}
		if names[i], err = z.qualify(name, namespace); err != nil {
			return nil, err
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	for i, name := range names {
		values[i] = name
	}
	if len(names) > 0 {
		object["aliases"] = values[:len(names)]
	}
	return names, nil
}

func (z *normalizer) record(object, bare map[string]any, namespace string, depth int) error {
	n, err := z.define(object, bare, namespace)
	if err != nil {
		return err
	}
	fields, err := attribute[[]any](object, "fields", "an array")
	if err != nil {
		return err
	}
	bareFields := make([]any, len(fields))
	bare["fields"] = bareFields
	n.fields = make([]field, len(fields))
	namespace = n.namespace()
	for i, value := range fields {
		declared, _ := value.(map[string]any)
		f := &n.fields[i]
		if f.name, err = attribute[string](declared, "name", "a string"); err != nil {
			return format.At(fmt.Sprintf(".fields[%d]", i), err)
		}
		if bareFields[i], err = z.field(f, declared, namespace, depth); err != nil {
			return format.At("."+f.name, err)
		}
	}
	return nil
}

// field fills f with the attributes that the bare field lacks.
func (z *normalizer) field(f *field, object map[string]any, namespace string, depth int) (bare any, err error) {
	if len(f.name) > maxFieldName {
		return nil, fmt.Errorf("the name has more than %d bytes", maxFieldName)
	}
	if object["type"] == nil {
		return nil, errors.New(`"type" is missing`)
	}
	if object["type"], bare, err = z.rewrite(object["type"], namespace, depth+1); err != nil {
		return nil, err
	}
	if object["order"] == "ascending" {
		delete(object, "order")
	}
	f.fallback, f.hasDefault = object["default"]
	f.aliases, err = z.aliases(object, "")
	return bareField(f.name, bare), err
}

func copyAttribute(to, from map[string]any, key string) {
	if from[key] != nil {
		to[key] = from[key]
	}
}

func attribute[T any](object map[string]any, key, want string) (T, error) {
	value, present := object[key]
	typed, ok := value.(T)
	switch {
	case !present:
		return typed, fmt.Errorf("%q is missing", key)
	case !ok:
		return typed, fmt.Errorf("%q must be %s, not %s", key, want, jsonvalue.Describe(value))
	}
	return typed, nil
}
