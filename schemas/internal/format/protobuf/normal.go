// SPDX-License-Identifier: Apache-2.0

package protobuf

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"margay.dev/schemas/internal/format"
	"margay.dev/schemas/internal/format/jsonvalue"
)

// normalForm returns the file's descriptor as a JSON value, without what differs between the
// clients that send one .proto file: comments, the file's name, and the order of all declarations
// other than messages and enum values. It also sets s.unplaced and s.unlabelled.
func (s *Schema) normalForm() (any, error) {
	// A round trip gives custom options one representation, however the compiler has stored them.
	raw, err := s.marshal()
	if err != nil {
		return nil, libraryError(err)
	}
	file := new(descriptorpb.FileDescriptorProto)
	reader := proto.UnmarshalOptions{Resolver: s.types, AllowPartial: true, RecursionLimit: 4 * format.MaxDepth}
	if err := reader.Unmarshal(raw, file); err != nil {
		return nil, libraryError(err)
	}
	file.Name, file.SourceCodeInfo = nil, nil
	if file.GetSyntax() == "proto2" {
		file.Syntax = nil
	}
	for _, i := range file.GetPublicDependency() {
		file.Dependency[i] += " public"
	}
	file.PublicDependency, file.WeakDependency = nil, nil
	slices.Sort(file.Dependency)
	sortByName(file.Service)
	for _, service := range file.GetService() {
		sortByName(service.Method)
	}
	sortScope(file.MessageType, file.EnumType, file.Extension)
	form := s.unplacedForm(file)
	s.unplaced = sha256.Sum256([]byte(jsonvalue.Canonical(form)))
	// The form keeps the labels, because stored ids derive from it.
	extensions := appendExtensions(slices.Clone(file.GetExtension()), file.GetMessageType())
	if file.GetSyntax() == "proto3" && len(extensions) > 0 {
		for _, extension := range extensions {
			extension.Proto3Optional = nil
		}
		s.unlabelled = sha256.Sum256([]byte(jsonvalue.Canonical(s.unplacedForm(file))))
	}
	// Producers number messages by their own file, and consumers by the registry's text.
	if len(s.indexes) > 0 {
		form["indexes"] = s.indexes
	}
	if len(s.javaIndexes) > 0 {
		form["java_indexes"] = s.javaIndexes
	}
	return form, nil
}

func (s *Schema) unplacedForm(file *descriptorpb.FileDescriptorProto) map[string]any {
	form := messageValue(file.ProtoReflect())
	if len(s.uncompiled) > 0 {
		form["uncompiled_options"] = s.uncompiled
	}
	return form
}

// appendExtensions appends the extensions that messages declare, at any depth.
func appendExtensions(dst []*descriptorpb.FieldDescriptorProto, messages []*descriptorpb.DescriptorProto) []*descriptorpb.FieldDescriptorProto {
	for _, message := range messages {
		dst = append(dst, message.GetExtension()...)
		dst = appendExtensions(dst, message.GetNestedType())
	}
	return dst
}

// HasProto3Extensions reports whether the file is proto3, and declares an extension.
func (s *Schema) HasProto3Extensions() bool { return s.unlabelled != [sha256.Size]byte{} }

// HasExtensionsOf reports whether two proto3 files differ only in the labels of their extensions, and
// with movedMaps also as in [Schema.IsVariantOf].
func (s *Schema) HasExtensionsOf(stored *Schema, movedMaps bool) bool {
	switch {
	case !s.HasProto3Extensions() || s.unlabelled != stored.unlabelled:
		return false
	case movedMaps:
		return s.canBeMovedFrom(stored)
	default:
		return maps.Equal(s.indexes, stored.indexes) && maps.Equal(s.javaIndexes, stored.javaIndexes)
	}
}

// HasVariants reports whether a message has both a map and a nested message, so that their order
// is part of the normal form.
func (s *Schema) HasVariants() bool {
	return slices.ContainsFunc(appendMessages(nil, s.file.Messages()), func(m protoreflect.MessageDescriptor) bool {
		entries := 0
		for i := range m.Messages().Len() {
			if m.Messages().Get(i).IsMapEntry() {
				entries++
			}
		}
		return 0 < entries && entries < m.Messages().Len()
	})
}

// IsVariantOf reports whether a printer can have made one schema from the other, by moving maps or,
// for a descriptor, by spelling out their entries.
func (s *Schema) IsVariantOf(stored *Schema) bool {
	return s.unplaced == stored.unplaced && s.canBeMovedFrom(stored)
}

func (s *Schema) canBeMovedFrom(stored *Schema) bool {
	return s.isDescriptor || maps.Equal(s.javaIndexes, stored.javaIndexes)
}

func sortByName[T interface{ GetName() string }](items []T) {
	slices.SortFunc(items, func(a, b T) int { return cmp.Compare(a.GetName(), b.GetName()) })
}

func sortByStart[T interface{ GetStart() int32 }](ranges []T) {
	slices.SortFunc(ranges, func(a, b T) int { return cmp.Compare(a.GetStart(), b.GetStart()) })
}

func sortScope(messages []*descriptorpb.DescriptorProto, enums []*descriptorpb.EnumDescriptorProto, extensions []*descriptorpb.FieldDescriptorProto) {
	// A map's entry has no place of its own in source text, so entries go last. The form has the
	// indexes that they shift.
	entryName := func(m *descriptorpb.DescriptorProto) string {
		if m.GetOptions().GetMapEntry() {
			return m.GetName()
		}
		return ""
	}
	slices.SortStableFunc(messages, func(a, b *descriptorpb.DescriptorProto) int {
		return cmp.Compare(entryName(a), entryName(b))
	})
	for _, message := range messages {
		sortMessage(message)
	}
	sortByName(enums)
	for _, enum := range enums {
		sortByStart(enum.ReservedRange)
		slices.Sort(enum.ReservedName)
	}
	sortByName(extensions)
}

func sortMessage(m *descriptorpb.DescriptorProto) {
	slices.SortFunc(m.Field, func(a, b *descriptorpb.FieldDescriptorProto) int {
		return cmp.Compare(a.GetNumber(), b.GetNumber())
	})
	declared := slices.Clone(m.OneofDecl)
	sortByName(m.OneofDecl)
	positions := map[*descriptorpb.OneofDescriptorProto]int32{}
	for i, oneof := range m.GetOneofDecl() {
		positions[oneof] = int32(i)
	}
	for _, field := range m.GetField() {
		if field.OneofIndex != nil {
			field.OneofIndex = new(positions[declared[field.GetOneofIndex()]])
		}
	}
	sortByStart(m.ReservedRange)
	sortByStart(m.ExtensionRange)
	slices.Sort(m.ReservedName)
	sortScope(m.NestedType, m.EnumType, m.Extension)
}

// messageValue avoids the library's text formats, whose output is unstable on purpose.
func messageValue(m protoreflect.Message) map[string]any {
	members := map[string]any{}
	for field, value := range m.Range {
		switch {
		case field.IsList():
			items := make([]any, value.List().Len())
			for i := range items {
				items[i] = singleValue(field, value.List().Get(i))
			}
			members[field.TextName()] = items
		case field.IsMap():
			entries := map[string]any{}
			for key, entry := range value.Map().Range {
				entries[key.String()] = singleValue(field.MapValue(), entry)
			}
			members[field.TextName()] = entries
		default:
			members[field.TextName()] = singleValue(field, value)
		}
	}
	if options, ok := members["options"].(map[string]any); ok && len(options) == 0 {
		delete(members, "options")
	}
	return members
}

func singleValue(field protoreflect.FieldDescriptor, value protoreflect.Value) any {
	switch field.Kind() {
	case protoreflect.MessageKind, protoreflect.GroupKind:
		return messageValue(value.Message())
	case protoreflect.BytesKind:
		return hex.EncodeToString(value.Bytes())
	default:
		return fmt.Sprint(value.Interface())
	}
}
