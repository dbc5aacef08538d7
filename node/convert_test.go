// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net"
	"reflect"
	"slices"
	"testing"

	"margay.dev/node/faults"
	"margay.dev/storage/vfs"
)

// The compiler checks the struct conversions, but not those that copy field by field.
func TestEverySettingIsPassedOn(t *testing.T) {
	checkConversion(t, (*Config).internal, "Cluster") // Run reads that itself
	checkConversion(t, (*Cluster).internal)
	checkConversion(t, (*Membership).internal)
}

// checkConversion sets one field at a time, and expects the result to differ from that of the zero value.
func checkConversion[From, To any](t *testing.T, convert func(*From) To, except ...string) {
	t.Helper()
	for field := range reflect.TypeFor[From]().Fields() {
		if slices.Contains(except, field.Name) {
			continue
		}
		var from From
		setNonZero(reflect.ValueOf(&from).Elem().FieldByIndex(field.Index))
		if reflect.DeepEqual(convert(&from), convert(new(From))) {
			t.Errorf("%T.%s is lost", from, field.Name)
		}
	}
}

func setNonZero(v reflect.Value) {
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("x")
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case reflect.Func:
		v.Set(reflect.MakeFunc(v.Type(), nil))
	case reflect.Struct:
		setNonZero(v.Field(0))
	case reflect.Interface:
		for _, sample := range []any{vfs.OS(), &net.ListenConfig{}, new(faults.Table)} {
			if reflect.TypeOf(sample).Implements(v.Type()) {
				v.Set(reflect.ValueOf(sample))
			}
		}
	default:
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	}
}
