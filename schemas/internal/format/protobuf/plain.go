// SPDX-License-Identifier: Apache-2.0

package protobuf

import (
	"math"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// plainView shows a record to protojson so that a well-known value without a JSON form, such as a
// Timestamp beyond the year 9999, is printed as an ordinary message. The library would refuse the
// whole record. It chooses a special form by a message's name, so the view hides that name.
type plainView struct {
	protoreflect.Message
	types anyTypes
}

func (v plainView) ProtoReflect() protoreflect.Message { return v }

func (v plainView) Descriptor() protoreflect.MessageDescriptor {
	if v.types.lacksJSONForm(v.Message) {
		return unnamed{v.Message.Descriptor()}
	}
	return v.Message.Descriptor()
}

func (v plainView) Get(field protoreflect.FieldDescriptor) protoreflect.Value {
	return v.types.view(v.Message.Get(field))
}

func (v plainView) Range(yield func(protoreflect.FieldDescriptor, protoreflect.Value) bool) {
	v.Message.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		return yield(field, v.types.view(value))
	})
}

// view applies [plainView] to the messages in a value.
func (t anyTypes) view(value protoreflect.Value) protoreflect.Value {
	switch content := value.Interface().(type) {
	case protoreflect.Message:
		return protoreflect.ValueOfMessage(plainView{content, t})
	case protoreflect.List:
		return protoreflect.ValueOfList(plainList{content, t})
	case protoreflect.Map:
		return protoreflect.ValueOfMap(plainMap{content, t})
	default:
		return value
	}
}

// lacksJSONForm reports whether protojson refuses a message for its own fields. It never descends
// into nested messages, which would make a deep record cost quadratic time.
func (t anyTypes) lacksJSONForm(m protoreflect.Message) bool {
	fields := m.Descriptor().Fields()
	switch m.Descriptor().FullName() {
	case "google.protobuf.Timestamp", "google.protobuf.Duration", "google.protobuf.FieldMask":
		_, err := protojson.Marshal(m.Interface())
		return err != nil
	case "google.protobuf.Value":
		number := m.Get(fields.ByName("number_value")).Float()
		noKind := m.WhichOneof(m.Descriptor().Oneofs().ByName("kind")) == nil
		return noKind || math.IsNaN(number) || math.IsInf(number, 0)
	case "google.protobuf.Any":
		// The library chooses the form of the content by its type alone, so the Any itself is printed plainly.
		typ, err := t.Types.FindMessageByURL(m.Get(fields.ByName("type_url")).String())
		if err != nil || typ.Descriptor().FullName() == m.Descriptor().FullName() || typ.Descriptor().FullName().Parent() != "google.protobuf" {
			return false
		}
		content := typ.New()
		reader := proto.UnmarshalOptions{Resolver: t.Types, AllowPartial: true}
		err = reader.Unmarshal(m.Get(fields.ByName("value")).Bytes(), content.Interface())
		return err == nil && t.lacksJSONForm(content)
	default:
		return false
	}
}

type unnamed struct{ protoreflect.MessageDescriptor }

func (unnamed) FullName() protoreflect.FullName { return "" }

type plainList struct {
	protoreflect.List
	types anyTypes
}

func (l plainList) Get(i int) protoreflect.Value { return l.types.view(l.List.Get(i)) }

type plainMap struct {
	protoreflect.Map
	types anyTypes
}

func (m plainMap) Range(yield func(protoreflect.MapKey, protoreflect.Value) bool) {
	m.Map.Range(func(key protoreflect.MapKey, value protoreflect.Value) bool {
		return yield(key, m.types.view(value))
	})
}

// plainTypes applies [plainView] to the content of each Any.
type plainTypes struct{ anyTypes }

func (t plainTypes) FindMessageByURL(url string) (protoreflect.MessageType, error) {
	typ, err := t.anyTypes.FindMessageByURL(url)
	if err != nil {
		return nil, err
	}
	return plainType{typ, t.anyTypes}, nil
}

type plainType struct {
	protoreflect.MessageType
	types anyTypes
}

func (t plainType) New() protoreflect.Message { return plainView{t.MessageType.New(), t.types} }
