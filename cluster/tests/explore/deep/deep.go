// SPDX-License-Identifier: Apache-2.0

// Package deep copies and fingerprints values by reflection, including unexported fields. Channels
// are not supported. Functions are shared by copies and ignored by fingerprints. Pointers to the
// same whole value remain shared within a copy. Overlapping slices and interior pointers become
// independent values.
package deep

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"reflect"
	"unsafe"
)

// Kinds holds the special cases of types, and caches how each type is walked. It is not safe for
// concurrent use.
type Kinds struct {
	walkers map[reflect.Type]*walker
	shared  map[reflect.Type]bool
	ignored map[reflect.Type]map[string]bool
	views   map[reflect.Type]func(reflect.Value) reflect.Value
}

// New returns Kinds without special cases.
func New() *Kinds {
	return &Kinds{
		walkers: map[reflect.Type]*walker{}, shared: map[reflect.Type]bool{}, ignored: map[reflect.Type]map[string]bool{},
		views: map[reflect.Type]func(reflect.Value) reflect.Value{},
	}
}

// Share declares that the data behind values of type t is immutable. Copies then share it, and
// fingerprints still include it.
func (k *Kinds) Share(t reflect.Type) { k.shared[t] = true }

// Ignore excludes fields of t from fingerprints, such as counters or spare buffers. The fields are
// still copied.
func (k *Kinds) Ignore(t reflect.Type, fields ...string) {
	if k.ignored[t] == nil {
		k.ignored[t] = map[string]bool{}
	}
	for _, f := range fields {
		if _, ok := t.FieldByName(f); !ok {
			panic(fmt.Sprintf("deep: %v has no field %s", t, f))
		}
		k.ignored[t][f] = true
	}
}

// SumAs makes fingerprints include the result of view instead of each value of type t. It suits a
// container whose layout depends on its history.
func (k *Kinds) SumAs(t reflect.Type, view func(reflect.Value) reflect.Value) { k.views[t] = view }

// Copy returns a copy of *p that shares no mutable data with it.
func Copy[T any](k *Kinds, p *T) *T {
	c := copier{seen: map[place]unsafe.Pointer{}}
	to := new(T)
	w := k.walker(reflect.TypeFor[T]())
	c.seen[place{unsafe.Pointer(p), w}] = unsafe.Pointer(to)
	w.copy(&c, unsafe.Pointer(to), unsafe.Pointer(p))
	return to
}

// Sum returns a fingerprint of *p. Values with the same structure and contents have the same
// fingerprint, regardless of map order and addresses. An empty slice or map equals a nil one.
func Sum[T any](k *Kinds, p *T) uint64 {
	w := k.walker(reflect.TypeFor[T]())
	s := summer{h: seed, seen: map[place]uint64{{unsafe.Pointer(p), w}: 0}}
	w.sum(&s, unsafe.Pointer(p))
	return s.h
}

// walker copies and fingerprints values of one type.
type walker struct {
	plain bool // the type has no pointers, so copying its bytes is enough
	copy  func(c *copier, to, from unsafe.Pointer)
	sum   func(s *summer, p unsafe.Pointer)
}

// place identifies a pointer's target. It includes the type, because a struct and its first field
// have the same address.
type place struct {
	at unsafe.Pointer
	w  *walker
}

// copier maps each pointer's target to its copy, so that aliased pointers stay aliased.
type copier struct{ seen map[place]unsafe.Pointer }

// walker returns the walker of a type. It caches the walker before building it, because types can
// be recursive.
func (k *Kinds) walker(t reflect.Type) *walker {
	if w, ok := k.walkers[t]; ok {
		return w
	}
	w := &walker{}
	k.walkers[t] = w
	k.make(w, t)
	return w
}

func (k *Kinds) make(w *walker, t reflect.Type) {
	switch t.Kind() {
	case reflect.Bool, reflect.Int8, reflect.Uint8, reflect.Int16, reflect.Uint16, reflect.Int32, reflect.Uint32,
		reflect.Int, reflect.Uint, reflect.Int64, reflect.Uint64, reflect.Uintptr, reflect.Float32, reflect.Float64,
		reflect.Complex64, reflect.Complex128:
		w.plain, w.copy = true, copyBytes(t)
		w.sum = sumBytes(t.Size())
	case reflect.String:
		w.copy = copyBytes(t) // strings are immutable
		w.sum = func(s *summer, p unsafe.Pointer) { s.bytes([]byte(*(*string)(p))) }
	case reflect.Func:
		w.copy, w.sum = copyBytes(t), func(*summer, unsafe.Pointer) {}
	case reflect.Struct:
		k.makeStruct(w, t)
	case reflect.Array:
		k.makeArray(w, t)
	case reflect.Slice:
		k.makeSlice(w, t)
	case reflect.Pointer:
		k.makePointer(w, t)
	case reflect.Map:
		k.makeMap(w, t)
	case reflect.Interface:
		k.makeInterface(w, t)
	default: // Chan, UnsafePointer, Invalid
		panic(fmt.Sprintf("deep: %v is not plain", t))
	}
	if k.shared[t] {
		w.copy = copyBytes(t)
	}
	if view := k.views[t]; view != nil {
		w.sum = func(s *summer, p unsafe.Pointer) {
			v := view(reflect.NewAt(t, p).Elem())
			addressable := reflect.New(v.Type())
			addressable.Elem().Set(v)
			k.walker(v.Type()).sum(s, addressable.UnsafePointer())
		}
	}
}

// copyBytes returns a shallow copy function. For types that may hold pointers it uses reflect, so
// that the garbage collector sees the writes.
func copyBytes(t reflect.Type) func(*copier, unsafe.Pointer, unsafe.Pointer) {
	switch t.Kind() {
	case reflect.Int, reflect.Uint, reflect.Int64, reflect.Uint64:
		return func(_ *copier, to, from unsafe.Pointer) { *(*uint64)(to) = *(*uint64)(from) }
	case reflect.Int32, reflect.Uint32:
		return func(_ *copier, to, from unsafe.Pointer) { *(*uint32)(to) = *(*uint32)(from) }
	case reflect.Bool, reflect.Int8, reflect.Uint8:
		return func(_ *copier, to, from unsafe.Pointer) { *(*byte)(to) = *(*byte)(from) }
	case reflect.String:
		return func(_ *copier, to, from unsafe.Pointer) { *(*string)(to) = *(*string)(from) }
	default:
	}
	return func(_ *copier, to, from unsafe.Pointer) {
		reflect.NewAt(t, to).Elem().Set(reflect.NewAt(t, from).Elem())
	}
}

// field is one field of a struct that is walked.
type field struct {
	at      uintptr
	w       *walker
	ignored bool
}

func (k *Kinds) makeStruct(w *walker, t reflect.Type) {
	fields := make([]field, 0, t.NumField())
	w.plain = true
	for i := range t.NumField() {
		f := t.Field(i)
		fields = append(fields, field{f.Offset, k.walker(f.Type), k.ignored[t][f.Name]})
		w.plain = w.plain && fields[i].w.plain
	}
	if w.plain {
		w.copy = copyBytes(t)
	} else {
		w.copy = func(c *copier, to, from unsafe.Pointer) {
			for _, f := range fields {
				f.w.copy(c, unsafe.Add(to, f.at), unsafe.Add(from, f.at))
			}
		}
	}
	w.sum = func(s *summer, p unsafe.Pointer) {
		for _, f := range fields {
			if !f.ignored {
				f.w.sum(s, unsafe.Add(p, f.at))
			}
		}
	}
}

func (k *Kinds) makeArray(w *walker, t reflect.Type) {
	elem, size, n := k.walker(t.Elem()), t.Elem().Size(), t.Len()
	w.plain = elem.plain
	w.copy = func(c *copier, to, from unsafe.Pointer) {
		for i := range n {
			elem.copy(c, unsafe.Add(to, uintptr(i)*size), unsafe.Add(from, uintptr(i)*size))
		}
	}
	if w.plain {
		w.copy = copyBytes(t)
	}
	w.sum = func(s *summer, p unsafe.Pointer) {
		for i := range n {
			elem.sum(s, unsafe.Add(p, uintptr(i)*size))
		}
	}
	if isBytes(t.Elem()) {
		w.sum = func(s *summer, p unsafe.Pointer) { s.bytes(unsafe.Slice((*byte)(p), n)) }
	}
}

func isBytes(t reflect.Type) bool { return t.Kind() == reflect.Uint8 }

// The constants are those of wyhash: odd, and with as many ones as zeros.
const (
	seed = 0xa0761d6478bd642f
	mix  = 0xe7037ed1a0b428db
)

// summer computes a fingerprint. It numbers pointer targets in the order of their first visit, so
// that aliasing affects the result.
type summer struct {
	h    uint64
	seen map[place]uint64
}

func (s *summer) word(v uint64) {
	hi, lo := bits.Mul64(s.h^v, mix)
	s.h = hi ^ lo ^ seed
}

func (s *summer) bytes(b []byte) {
	s.word(uint64(len(b)))
	for ; len(b) >= 8; b = b[8:] {
		s.word(binary.LittleEndian.Uint64(b))
	}
	if len(b) > 0 {
		var rest [8]byte
		copy(rest[:], b)
		s.word(binary.LittleEndian.Uint64(rest[:]))
	}
}

// sumBytes returns a function that fingerprints a number of the given size.
func sumBytes(size uintptr) func(*summer, unsafe.Pointer) {
	switch size {
	case 8:
		return func(s *summer, p unsafe.Pointer) { s.word(*(*uint64)(p)) }
	case 1:
		return func(s *summer, p unsafe.Pointer) { s.word(uint64(*(*byte)(p))) }
	}
	return func(s *summer, p unsafe.Pointer) { s.bytes(unsafe.Slice((*byte)(p), size)) }
}
