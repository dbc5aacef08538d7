// SPDX-License-Identifier: Apache-2.0

package protobuf

import (
	"errors"
	"sync"

	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/runtime/protoiface"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

// The JSON members of an Any whose type the schema lacks, in addition to "@type".
const (
	bytesMember = "undecoded_bytes"
	causeMember = "decode_error"
)

const unknownTypeCause = "the schema neither declares nor imports this type"

// anyTypes finds an [opaque] type for each Any whose type the schema lacks, so that the rest of the
// record stays readable.
type anyTypes struct{ *dynamicpb.Types }

func (t anyTypes) FindMessageByURL(url string) (protoreflect.MessageType, error) {
	if known, err := t.Types.FindMessageByURL(url); err == nil {
		return known, nil
	}
	descriptor, err := opaqueDescriptor()
	if err != nil {
		return nil, err
	}
	return opaqueType{dynamicpb.NewMessageType(descriptor)}, nil
}

var opaqueDescriptor = sync.OnceValues(func() (protoreflect.MessageDescriptor, error) {
	file, err := protodesc.NewFile(&descriptorpb.FileDescriptorProto{
		Name: new("opaque.proto"),
		MessageType: []*descriptorpb.DescriptorProto{{
			Name: new("Opaque"),
			Field: []*descriptorpb.FieldDescriptorProto{
				{Name: new(bytesMember), Number: new(int32(1)), Type: descriptorpb.FieldDescriptorProto_TYPE_BYTES.Enum()},
				{Name: new(causeMember), Number: new(int32(2)), Type: descriptorpb.FieldDescriptorProto_TYPE_STRING.Enum()},
			},
		}},
	}, nil)
	if err != nil {
		return nil, err
	}
	return file.Messages().Get(0), nil
})

type opaqueType struct{ protoreflect.MessageType }

func (t opaqueType) New() protoreflect.Message { return opaque{t.MessageType.New()} }

// opaque is a message whose binary form is the content of its field bytesMember.
type opaque struct{ protoreflect.Message }

func (m opaque) ProtoReflect() protoreflect.Message   { return m }
func (m opaque) Interface() protoreflect.ProtoMessage { return m }

func (m opaque) ProtoMethods() *protoiface.Methods {
	return &protoiface.Methods{Flags: protoiface.SupportMarshalDeterministic, Marshal: m.marshal, Unmarshal: m.unmarshal}
}

func (m opaque) marshal(in protoiface.MarshalInput) (protoiface.MarshalOutput, error) {
	content := m.Descriptor().Fields().ByName(bytesMember)
	if !m.Has(content) {
		return protoiface.MarshalOutput{}, errors.New(unknownTypeCause)
	}
	return protoiface.MarshalOutput{Buf: append(in.Buf, m.Get(content).Bytes()...)}, nil
}

func (m opaque) unmarshal(in protoiface.UnmarshalInput) (protoiface.UnmarshalOutput, error) {
	fields := m.Descriptor().Fields()
	m.Set(fields.ByName(bytesMember), protoreflect.ValueOfBytes(in.Buf))
	m.Set(fields.ByName(causeMember), protoreflect.ValueOfString(unknownTypeCause))
	return protoiface.UnmarshalOutput{}, nil
}
