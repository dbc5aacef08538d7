// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"reflect"

	"margay.dev/wire/code"
)

// Codec converts the values of a typed handle to bytes and back. Pass one as the last argument of
// [Client.StreamOf], [Client.QueueOf] or [Client.CacheOf]. The default is [encoding/json]. A Codec must be safe
// for concurrent use.
type Codec[T any] interface {
	// Marshal returns the bytes of v, which it must not change afterwards.
	Marshal(v T) ([]byte, error)
	// Unmarshal decodes data into v, which points to a zero value. It must not change data, and must copy
	// the bytes that it keeps. It is not called for a tombstone.
	Unmarshal(data []byte, v *T) error
}

// ErrBadValue matches the error for a value that is not valid for a typed handle's T. That error has the code
// [ErrBadRequest]. The causes are:
//
//   - The codec fails.
//   - The value is a tombstone or JSON's null. If T is a pointer type, these decode as nil instead.
//   - T or *T has the method Validate() error, and it fails. It runs before each write and after each read.
//
// Missing and unknown JSON fields are accepted, so that T can evolve. Use Validate to require a field.
var ErrBadValue = errors.New("bad value")

var (
	errTombstone = errors.New("it is a tombstone, which only a pointer type accepts")
	errNull      = errors.New("it is null, which only a pointer type accepts")
)

// coder applies a handle's [Codec] and the rules of [ErrBadValue]. Its zero value uses JSON.
type coder[T any] struct {
	custom Codec[T] // nil for JSON
}

// newCoder uses the last codec, like a repeated option.
func newCoder[T any](codecs []Codec[T]) coder[T] {
	if len(codecs) == 0 {
		return coder[T]{}
	}
	return coder[T]{codecs[len(codecs)-1]}
}

// encode validates *v and returns its bytes, which are never nil.
func (c coder[T]) encode(v *T) ([]byte, *Error) {
	if err := validate(v); err != nil {
		return nil, badValue[T]("encode", err)
	}
	data, err := c.marshal(v)
	if err != nil {
		return nil, badValue[T]("encode", err)
	}
	return data, nil
}

// decode replaces *v with the validated value of data. After an error, *v is zero.
func (c coder[T]) decode(data []byte, v *T) *Error {
	var zero T
	*v = zero // JSON would merge with the old value
	err := c.unmarshal(data, v)
	if err == nil {
		err = validate(v)
	}
	if err != nil {
		*v = zero
		return badValue[T]("decode", err)
	}
	return nil
}

func (c coder[T]) marshal(v *T) ([]byte, error) {
	if c.custom == nil {
		return marshalJSON(v)
	}
	data, err := c.custom.Marshal(*v)
	if data == nil {
		data = []byte{} // nil would be a tombstone
	}
	return data, err
}

// marshalJSON never returns a null that [coder.decode] would refuse.
func marshalJSON[T any](v *T) ([]byte, error) {
	data, err := json.Marshal(v)
	if err != nil || !isNull(data) || isPointer[T]() {
		return data, err
	}
	data, err = jsonv2.Marshal(v, json.DefaultOptionsV1(), jsonv2.FormatNilSliceAsNull(false), jsonv2.FormatNilMapAsNull(false))
	if err == nil && isNull(data) {
		return nil, errNull
	}
	return data, err
}

func (c coder[T]) unmarshal(data []byte, v *T) error {
	switch {
	case data == nil && isPointer[T]():
		return nil
	case data == nil:
		return errTombstone
	case c.custom != nil:
		return c.custom.Unmarshal(data, v)
	case isNull(data) && !isPointer[T](): // JSON would accept it, and leave the zero value
		return errNull
	}
	return json.Unmarshal(data, v)
}

func isNull(data []byte) bool { return string(bytes.TrimSpace(data)) == "null" }

func isPointer[T any]() bool { return reflect.TypeFor[T]().Kind() == reflect.Pointer }

// validate calls the method Validate of *T or T, if there is one. A nil pointer is valid.
func validate[T any](v *T) error {
	target := any(v)
	// A pointer to a pointer or to an interface has no methods. Other types stay behind v, which saves a copy.
	if kind := reflect.TypeFor[T]().Kind(); kind == reflect.Pointer || kind == reflect.Interface {
		target = *v
	}
	checked, ok := target.(interface{ Validate() error })
	if !ok {
		return nil
	}
	if p := reflect.ValueOf(target); p.Kind() == reflect.Pointer && p.IsNil() {
		return nil
	}
	if err := checked.Validate(); err != nil {
		return validationError{err}
	}
	return nil
}

// validationError is the failure of a method Validate.
type validationError struct{ error }

func (e validationError) Unwrap() error { return e.error }

// describeBadValue says which rule an [ErrBadValue] has broken, without quoting the value.
func describeBadValue[T any](err error) string {
	why := "it does not decode, as JSON or with the handle's codec"
	_, invalid := errors.AsType[validationError](err)
	switch {
	case invalid:
		why = "it fails Validate"
	case errors.Is(err, errTombstone):
		why = errTombstone.Error()
	case errors.Is(err, errNull):
		why = errNull.Error()
	}
	return fmt.Sprintf("not a valid %v: %s", reflect.TypeFor[T](), why)
}

// badValue returns an [ErrBadValue]. Its message may quote the value.
func badValue[T any](op string, cause error) *Error {
	return code.New(code.BadRequest, "%s %v: bad value: %w", op, reflect.TypeFor[T](), valueError{cause})
}

// valueError makes its cause match [ErrBadValue] too. An [Error] can wrap only one error.
type valueError struct{ error }

func (e valueError) Unwrap() []error { return []error{ErrBadValue, e.error} }
