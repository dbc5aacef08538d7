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

// withoutShadows returns the types of files, without the JSON names that are the name of another
// field. If there is no such name, it returns nil.
//
// Decoding writes the fields' own names, and the library tries the JSON names first. It would put a
// decoded value into the other field.
func withoutShadows(files *protoregistry.Files) (*dynamicpb.Types, error) {
	shadowing := map[protoreflect.FullName]string{} // each such field's own name
	for file := range files.RangeFiles {
		for _, message := range appendMessages(nil, file.Messages()) {
			fields := message.Fields()
			for i := range fields.Len() {
				field := fields.Get(i)
				if other := fields.ByTextName(field.JSONName()); other != nil && other != field {
					shadowing[field.FullName()] = field.TextName()
				}
			}
		}
	}
	if len(shadowing) == 0 {
		return nil, nil //nolint:nilnil // the schema's own types apply
	}
	set := new(descriptorpb.FileDescriptorSet)
	for file := range files.RangeFiles {
		described := protodesc.ToFileDescriptorProto(file)
		_ = walk.DescriptorProtos(described, func(name protoreflect.FullName, declared proto.Message) error {
			if field, ok := declared.(*descriptorpb.FieldDescriptorProto); ok && shadowing[name] != "" {
				field.JsonName = new(shadowing[name])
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
