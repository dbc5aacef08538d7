// SPDX-License-Identifier: Apache-2.0

package protobuf

import (
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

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
