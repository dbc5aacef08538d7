// SPDX-License-Identifier: Apache-2.0

package protobuf

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"margay.dev/schemas/internal/format"
	"margay.dev/schemas/internal/format/jsonvalue"
)

// Decode appends a record to dst as JSON. afterID is what follows the schema's id: the message indexes,
// and then the record. If the id is in a header, the record is in data instead.
//
// It refuses a record that would take more than about limit bytes. Fields that the schema lacks are
// omitted.
func (s *Schema) Decode(dst, afterID, data []byte, inHeader bool, limit int) ([]byte, error) {
	candidates, payload, err := s.readIndexes(afterID)
	if inHeader {
		payload = data
	}
	if err == nil {
		var out []byte
		if out, err = s.decode(dst, candidates, payload, limit); err == nil {
			return out, nil
		}
	}
	// Some serializers, such as that of kafkajs, write no indexes and mean the first message. Indexes
	// of fewer than four levels cannot start a message, because they read as the field number 0.
	if (inHeader && len(afterID) > 0) || !s.fitsFirstMessage(data) {
		return nil, err
	}
	return s.decode(dst, []protoreflect.MessageDescriptor{s.recordTypes().Get(0)}, data, limit)
}

// fitsFirstMessage reports whether the first message declares each field of a record, with its wire
// type. Without indexes, nothing else shows that the record has this type.
func (s *Schema) fitsFirstMessage(data []byte) bool {
	if s.recordTypes().Len() == 0 {
		return false
	}
	m := meter{types: s.types}
	for len(data) > 0 {
		number, wireType, _, rest := nextField(data)
		if rest == nil {
			return false
		}
		if field := m.fieldOf(s.recordTypes().Get(0), number); field == nil || !hasWireType(field, wireType) {
			return false
		}
		data = rest
	}
	return true
}

// decode reads a record whose type is one of the candidates.
func (s *Schema) decode(dst []byte, candidates []protoreflect.MessageDescriptor, payload []byte, limit int) ([]byte, error) {
	m := meter{types: s.types, bytes: format.Budget(limit)}
	message, err := m.onlyFit(candidates, payload)
	if err != nil {
		return nil, err
	}
	record := dynamicpb.NewMessage(message)
	if err := (proto.UnmarshalOptions{Resolver: s.types, AllowPartial: true}).Unmarshal(payload, record); err != nil {
		return nil, libraryError(err)
	}
	types := anyTypes{s.types}
	options := protojson.MarshalOptions{Resolver: types, AllowPartial: true, UseProtoNames: true}
	text, err := options.Marshal(record)
	if err != nil { // the view is slower, so only such records get it
		options.Resolver = plainTypes{types}
		text, err = options.Marshal(plainView{record, types})
	}
	if err != nil {
		return nil, libraryError(err)
	}
	return jsonvalue.AppendLine(dst, text), nil
}

// Encode appends the indexes of the named message to dst, and then the record for a JSON document.
func (s *Schema) Encode(dst []byte, name string, document []byte) ([]byte, error) {
	message, err := s.messageNamed(name)
	if err != nil {
		return nil, err
	}
	if err := checkIndexes(message); err != nil {
		return nil, err
	}
	if err := jsonvalue.Check(document, format.MaxValueDepth); err != nil {
		return nil, err
	}
	record, err := s.fromJSON(message, document)
	if err != nil {
		return nil, libraryError(err)
	}
	// Equal keys must reach the same shard, so the bytes must not vary.
	dst, err = proto.MarshalOptions{Deterministic: true}.MarshalAppend(appendIndexes(dst, message), record)
	if err != nil {
		return nil, libraryError(err)
	}
	return dst, nil
}

// fromJSON reads a document by the fields' own names if it has no others, because Decode writes those.
// Any other document gets the standard reading, in which a JSON name wins over another field's own name.
func (s *Schema) fromJSON(message protoreflect.MessageDescriptor, document []byte) (proto.Message, error) {
	ownNames, err := s.ownNames()
	if err != nil {
		return nil, err
	}
	if ownNames == nil {
		return unmarshalJSON(s.types, message.FullName(), document)
	}
	record, ownErr := unmarshalJSON(ownNames, message.FullName(), document)
	if ownErr == nil {
		return record, nil
	}
	record, err = unmarshalJSON(s.types, message.FullName(), document)
	if err == nil || err.Error() == ownErr.Error() {
		return record, err
	}
	return nil, fmt.Errorf("by the fields' own names: %w; by their JSON names: %w", ownErr, err)
}

func unmarshalJSON(types *dynamicpb.Types, message protoreflect.FullName, document []byte) (proto.Message, error) {
	typ, err := types.FindMessageByName(message)
	if err != nil {
		return nil, err
	}
	options := protojson.UnmarshalOptions{Resolver: types}
	// In any other document, an error should name the unknown type of an Any, and not its members.
	if bytes.Contains(document, []byte(`"`+bytesMember+`"`)) {
		options.Resolver = anyTypes{types}
	}
	record := typ.New().Interface()
	return record, options.Unmarshal(document, record)
}

// An empty message takes two bytes of a record, and hundreds in memory.
const messageCost = 32

// These errors prove that a record is not of a given type.
var (
	errMalformed = errors.New("the record is malformed, or ends too early")
	errWireType  = errors.New("the record has another type in this field")
)

// meter estimates the cost of a record before the library, which has no budget, builds it in
// memory. The cost is in bytes of JSON.
type meter struct {
	types *dynamicpb.Types
	bytes format.Budget
	names map[protoreflect.EnumDescriptor]int // length of the longest name of a value
}

// onlyFit measures the record as each candidate, and returns the only one that it does not
// contradict. An unknown field proves nothing, because a producer may pass on those of a later version.
func (m *meter) onlyFit(candidates []protoreflect.MessageDescriptor, payload []byte) (protoreflect.MessageDescriptor, error) {
	if len(candidates) == 1 {
		return candidates[0], m.message(candidates[0], payload, 0)
	}
	var fit protoreflect.MessageDescriptor
	var contradiction error
	for _, candidate := range candidates {
		m.bytes.Spend(len(payload)) // unknown fields cost nothing else
		switch err := m.message(candidate, payload, 0); {
		case errors.Is(err, errMalformed), errors.Is(err, errWireType):
			contradiction = err
		case err != nil:
			return nil, err
		case fit != nil:
			return nil, fmt.Errorf("the record could be a %s or a %s, because clients disagree on how to number the messages "+
				"that are nested next to a map or a group", fit.FullName(), candidate.FullName())
		default:
			fit = candidate
		}
	}
	if fit == nil {
		return nil, contradiction
	}
	return fit, nil
}

func (m *meter) message(message protoreflect.MessageDescriptor, data []byte, depth int) error {
	if depth > format.MaxValueDepth {
		return format.ErrTooDeep
	}
	if !m.bytes.Spend(messageCost) {
		return format.ErrTooLarge
	}
	isAny := message.FullName() == "google.protobuf.Any"
	var typeURL, packed []byte // the last of each applies
	for len(data) > 0 {
		number, wireType, content, rest := nextField(data)
		if rest == nil {
			return errMalformed
		}
		data = rest
		if field := m.fieldOf(message, number); field != nil {
			if err := m.field(field, wireType, content, depth); err != nil {
				return format.At("."+field.TextName(), err)
			}
		}
		switch {
		case !isAny || wireType != protowire.BytesType:
		case number == 1:
			typeURL = content
		case number == 2:
			packed = content
		}
	}
	if isAny {
		// The JSON holds the packed message. If the schema lacks its type, it holds the cause.
		if inner, err := m.types.FindMessageByURL(string(typeURL)); err == nil {
			return m.message(inner.Descriptor(), packed, depth+1)
		}
		if len(typeURL) > 0 && !m.bytes.Spend(messageCost+len(unknownTypeCause)) {
			return format.ErrTooLarge
		}
	}
	return nil
}

// nextField splits off one field. Its content is nil for a number. If data is malformed, rest is nil.
func nextField(data []byte) (number protowire.Number, wireType protowire.Type, content, rest []byte) {
	number, wireType, size := protowire.ConsumeTag(data)
	if size < 0 {
		return 0, 0, nil, nil
	}
	data = data[size:]
	switch wireType {
	case protowire.BytesType:
		content, size = protowire.ConsumeBytes(data)
	case protowire.StartGroupType:
		content, size = protowire.ConsumeGroup(number, data)
	default:
		size = protowire.ConsumeFieldValue(number, wireType, data)
	}
	if size < 0 {
		return 0, 0, nil, nil
	}
	return number, wireType, content, data[size:]
}

func (m *meter) fieldOf(message protoreflect.MessageDescriptor, number protowire.Number) protoreflect.FieldDescriptor {
	if field := message.Fields().ByNumber(number); field != nil {
		return field
	}
	if extension, err := m.types.FindExtensionByNumber(message.FullName(), number); err == nil {
		return extension.TypeDescriptor()
	}
	return nil
}

func (m *meter) field(field protoreflect.FieldDescriptor, wireType protowire.Type, content []byte, depth int) error {
	if !hasWireType(field, wireType) {
		return errWireType // the library would silently drop the field
	}
	cost := len(field.TextName()) + 4
	if oneof := field.ContainingOneof(); oneof != nil {
		cost += oneof.Fields().Len() / 4 // setting one field clears each of the others
	}
	switch {
	case field.Enum() != nil:
		// One byte of a packed list can become a long name.
		cost += max(len(content), 1) * m.longestName(field.Enum())
	case field.Message() == nil:
		cost += len(content)
	case wireType == protowire.StartGroupType:
		cost += len(content) // finding the end of a group reads it once for each level above it
	}
	if !m.bytes.Spend(cost) {
		return format.ErrTooLarge
	}
	if field.Message() == nil {
		return nil
	}
	return m.message(field.Message(), content, depth+1)
}

func hasWireType(field protoreflect.FieldDescriptor, wireType protowire.Type) bool {
	want := protowire.VarintType
	switch encoding(field.Kind()) {
	case protoreflect.BytesKind, protoreflect.MessageKind:
		return wireType == protowire.BytesType
	case protoreflect.GroupKind:
		return wireType == protowire.StartGroupType
	case protoreflect.Fixed32Kind, protoreflect.FloatKind:
		want = protowire.Fixed32Type
	case protoreflect.Fixed64Kind, protoreflect.DoubleKind:
		want = protowire.Fixed64Type
	default:
	}
	return wireType == want || (field.IsList() && wireType == protowire.BytesType) // a list of numbers may be packed
}

func (m *meter) longestName(enum protoreflect.EnumDescriptor) int {
	longest, known := m.names[enum]
	if known {
		return longest
	}
	for i := range enum.Values().Len() {
		longest = max(longest, len(enum.Values().Get(i).Name()))
	}
	if m.names == nil {
		m.names = map[protoreflect.EnumDescriptor]int{}
	}
	m.names[enum] = longest
	return longest
}

// withOwnNamesOnly returns the types of files, in which each field's JSON name is its own name. If no
// JSON name shadows another field's own name, it returns nil.
//
// Decoding writes the fields' own names, and the library tries the JSON names first. It would put a
// decoded value into the other field.
func withOwnNamesOnly(files *protoregistry.Files) (*dynamicpb.Types, error) {
	ownNames := map[protoreflect.FullName]string{}
	shadowed := false
	for file := range files.RangeFiles {
		for _, message := range appendMessages(nil, file.Messages()) {
			fields := message.Fields()
			for i := range fields.Len() {
				field := fields.Get(i)
				ownNames[field.FullName()] = field.TextName()
				if other := fields.ByTextName(field.JSONName()); other != nil && other != field {
					shadowed = true
				}
			}
		}
	}
	if !shadowed {
		return nil, nil //nolint:nilnil // the schema's own types apply
	}
	set := new(descriptorpb.FileDescriptorSet)
	for file := range files.RangeFiles {
		described := protodesc.ToFileDescriptorProto(file)
		_ = walk.DescriptorProtos(described, func(name protoreflect.FullName, declared proto.Message) error {
			if field, ok := declared.(*descriptorpb.FieldDescriptorProto); ok && ownNames[name] != "" {
				field.JsonName = new(ownNames[name])
			}
			return nil
		})
		set.File = append(set.File, described)
	}
	renamed, err := protodesc.NewFiles(set)
	if err != nil {
		return nil, err
	}
	return dynamicpb.NewTypes(renamed), nil
}
