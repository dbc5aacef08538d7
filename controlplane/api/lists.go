// SPDX-License-Identifier: Apache-2.0

package api

import (
	"encoding/json"
	"reflect"
	"strings"

	"github.com/danielgtaylor/huma/v2"
)

// emptyLists makes a response's nil slices encode as [] instead of null, as the OpenAPI document promises.
func emptyLists(_ huma.Context, _ string, body any) (any, error) {
	if body == nil {
		return body, nil
	}
	copied := copyOf(reflect.ValueOf(body))
	fillLists(copied.Elem())
	return copied.Elem().Interface(), nil
}

// fillLists replaces each nil slice in the addressable value v by an empty one. It copies whatever v refers
// to before it descends, because responses share memory with the catalog and with other requests.
func fillLists(v reflect.Value) {
	if reflect.PointerTo(v.Type()).Implements(reflect.TypeFor[json.Marshaler]()) { // it has its own encoding
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		fillFields(v)
	case reflect.Slice:
		fillSlice(v)
	case reflect.Pointer:
		if !v.IsNil() {
			v.Set(copyOf(v.Elem()))
			fillLists(v.Elem())
		}
	case reflect.Map:
		fillMap(v)
	default: // it has no list
	}
}

func fillFields(v reflect.Value) {
	for field, value := range v.Fields() {
		tag := field.Tag.Get("json")
		isEmbeddedStruct := field.Anonymous && value.Kind() == reflect.Struct
		switch {
		case tag == "-", !field.IsExported() && !isEmbeddedStruct: // it is never encoded
		case strings.Contains(tag, ",omitzero") && value.IsZero(): // an empty list would make it appear
		default:
			fillLists(value)
		}
	}
}

func fillSlice(v reflect.Value) {
	filled := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
	reflect.Copy(filled, v)
	for i := range filled.Len() {
		fillLists(filled.Index(i))
	}
	v.Set(filled)
}

func fillMap(v reflect.Value) {
	if v.IsNil() {
		return
	}
	filled := reflect.MakeMapWithSize(v.Type(), v.Len())
	for key, value := range v.Seq2() {
		value = copyOf(value).Elem()
		fillLists(value)
		filled.SetMapIndex(key, value)
	}
	v.Set(filled)
}

// copyOf returns a pointer to a shallow copy of v.
func copyOf(v reflect.Value) reflect.Value {
	pointer := reflect.New(v.Type())
	pointer.Elem().Set(v)
	return pointer
}
