// SPDX-License-Identifier: Apache-2.0

package protobuf

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"margay.dev/schemas/internal/format"
)

// After the schema's id, Confluent's framing names the record's message by its indexes: the
// position of each enclosing message in its parent. A count precedes them. All are zigzag varints,
// and a count of zero means the first message.
//
// A map field declares a nested message, its entry, and clients disagree on whether that counts:
//
//   - Python and .NET count entries, and register a descriptor.
//   - Node.js registers the same descriptor, and does not count them.
//   - Go counts them, and registers a text in which it has moved them to the front.
//   - Java counts those that its text spells out as messages, unless it normalizes.
//
// Registries also move entries when they print a schema, some to the front and some to the end. So
// the place of an entry in a registered schema proves nothing, and an index can mean several messages.

var errIndexes = errors.New("the message indexes are malformed")

// recordTypes returns the messages where indexes start. A file that only forwards one public import
// stands for that import.
func (s *Schema) recordTypes() protoreflect.MessageDescriptors {
	file := s.file
	for file.Messages().Len() == 0 && file.Imports().Len() == 1 && file.Imports().Get(0).IsPublic {
		file = file.Imports().Get(0).FileDescriptor
	}
	return file.Messages()
}

// readIndexes returns the messages that the start of data can mean, and the remaining bytes.
func (s *Schema) readIndexes(data []byte) ([]protoreflect.MessageDescriptor, []byte, error) {
	count, size := binary.Varint(data)
	if size <= 0 || count < 0 || count > format.MaxDepth {
		return nil, nil, errIndexes
	}
	data = data[size:]
	var candidates []protoreflect.MessageDescriptor
	for level := range max(count, 1) {
		var index int64
		if count > 0 {
			if index, size = binary.Varint(data); size <= 0 || index < 0 {
				return nil, nil, errIndexes
			}
			data = data[size:]
		}
		parents := candidates
		candidates = nil
		if top := s.recordTypes(); level == 0 && index < int64(top.Len()) {
			candidates = append(candidates, top.Get(int(index)))
		}
		for _, parent := range parents {
			candidates = append(candidates, nestedAt(parent, index)...)
		}
		if len(candidates) == 0 {
			return nil, nil, fmt.Errorf("the schema has no message at index %d", index)
		}
	}
	return candidates, data, nil
}

// nestedAt returns the messages that have the index for some place of the parent's map entries. A
// group also declares a message with its field, and printers move it in the same way.
func nestedAt(parent protoreflect.MessageDescriptor, index int64) []protoreflect.MessageDescriptor {
	scope := parent.Messages()
	if index >= int64(scope.Len()) {
		return nil
	}
	var declared, groups []protoreflect.MessageDescriptor
	for i := range scope.Len() {
		switch message := scope.Get(i); {
		case message.IsMapEntry(): // no record has this type
		case isGroup(parent, message):
			groups = append(groups, message)
		default:
			declared = append(declared, message)
		}
	}
	movable := scope.Len() - len(declared)
	return slices.Concat(declared[max(int(index)-movable, 0):min(int(index)+1, len(declared))], groups)
}

func isGroup(parent, nested protoreflect.MessageDescriptor) bool {
	field := parent.Fields().ByName(protoreflect.Name(strings.ToLower(string(nested.Name()))))
	return field != nil && field.Kind() == protoreflect.GroupKind && field.Message() == nested
}

// shiftedIndexes returns the index of each nested message that follows a map entry, by its full
// name. The entries in ignored do not count.
func shiftedIndexes(scope protoreflect.MessageDescriptors, ignored map[protoreflect.FullName]bool) map[string]any {
	indexes := map[string]any{}
	messages, entries := 0, 0
	for i := range scope.Len() {
		message := scope.Get(i)
		if message.IsMapEntry() {
			if !ignored[message.FullName()] {
				entries++
			}
			continue
		}
		if entries > 0 {
			indexes[string(message.FullName())] = strconv.Itoa(messages + entries)
		}
		maps.Copy(indexes, shiftedIndexes(message.Messages(), ignored))
		messages++
	}
	return indexes
}

// checkIndexes refuses a message if a client that does not count map entries would take its indexes
// for those of another.
func checkIndexes(message protoreflect.MessageDescriptor) error {
	if other := withoutEntries(message); other != nil && other != message {
		return fmt.Errorf("some clients would read %s as %s, because they do not count map fields among the nested messages; "+
			"declare the nested messages before the maps", message.FullName(), other.FullName())
	}
	return nil
}

// withoutEntries returns the message that such a client finds at the indexes of the given one, or nil.
func withoutEntries(message protoreflect.MessageDescriptor) protoreflect.MessageDescriptor {
	parent, isNested := message.Parent().(protoreflect.MessageDescriptor)
	if !isNested {
		return message
	}
	if parent = withoutEntries(parent); parent == nil {
		return nil
	}
	remaining := message.Index()
	for i := range parent.Messages().Len() {
		if sibling := parent.Messages().Get(i); !sibling.IsMapEntry() {
			if remaining == 0 {
				return sibling
			}
			remaining--
		}
	}
	return nil
}

func appendIndexes(dst []byte, message protoreflect.MessageDescriptor) []byte {
	var indexes []int // innermost first
	for d := protoreflect.Descriptor(message); d.Parent() != nil; d = d.Parent() {
		indexes = append(indexes, d.Index())
	}
	if slices.Equal(indexes, []int{0}) {
		return append(dst, 0)
	}
	dst = binary.AppendVarint(dst, int64(len(indexes)))
	for _, index := range slices.Backward(indexes) {
		dst = binary.AppendVarint(dst, int64(index))
	}
	return dst
}

// messageNamed finds a message by its full name or by an unambiguous end of it. The empty name
// means the first message.
func (s *Schema) messageNamed(name string) (protoreflect.MessageDescriptor, error) {
	all := appendMessages(nil, s.recordTypes())
	if len(all) == 0 {
		return nil, errors.New("the schema declares no message")
	}
	if name == "" {
		return all[0], nil
	}
	name = strings.TrimPrefix(name, ".")
	var matches []protoreflect.MessageDescriptor
	for _, message := range all {
		if string(message.FullName()) == name || localName(message) == name {
			return message, nil
		}
		if strings.HasSuffix(string(message.FullName()), "."+name) {
			matches = append(matches, message)
		}
	}
	switch len(matches) {
	case 0:
		return nil, fmt.Errorf("the schema has no message %.80q; its first is %s", name, all[0].FullName())
	case 1:
		return matches[0], nil
	}
	return nil, fmt.Errorf("the message %.80q could be %s or %s", name, matches[0].FullName(), matches[1].FullName())
}

func appendMessages(all []protoreflect.MessageDescriptor, scope protoreflect.MessageDescriptors) []protoreflect.MessageDescriptor {
	for i := range scope.Len() {
		if message := scope.Get(i); !message.IsMapEntry() {
			all = appendMessages(append(all, message), message.Messages())
		}
	}
	return all
}
