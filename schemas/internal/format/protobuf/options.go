// SPDX-License-Identifier: Apache-2.0

package protobuf

import (
	"fmt"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"margay.dev/schemas/internal/format"
	"margay.dev/schemas/internal/format/jsonvalue"
)

// optionRule is how a file's options are read. Confluent's registry does not compile options, so it
// holds texts that protoc refuses. No custom option changes the bytes of a record.
type optionRule int

const (
	// asProtoc compiles the options as they are written.
	asProtoc optionRule = iota
	// asJava also accepts what Confluent's Java code writes: a list as the value of a repeated
	// option, and the options of metaFile without its import.
	asJava
	// setAside also leaves the custom options uncompiled, so they need no declaration.
	setAside
)

const metaFile = "confluent/meta.proto"

var metaOptions = []string{
	"confluent.file_meta", "confluent.message_meta", "confluent.field_meta",
	"confluent.enum_meta", "confluent.enum_value_meta",
}

// expandLists rewrites each option whose value is a list as one option for each item. It keeps the
// line numbers, and leaves errors of syntax to the compiler.
func expandLists(source string) (string, error) {
	text := []byte(source)
	var out []byte
	var assignment []byte // the latest separator and what follows it, without comments
	for i := 0; i < len(text); {
		end := tokenEnd(text, i)
		switch c := text[i]; {
		case c == '[' && len(assignment) > 0 && assignment[len(assignment)-1] == '=':
			out, i = appendItems(out, text, end, assignment)
			if len(out) > 2*format.MaxText {
				return "", fmt.Errorf("the lists in the options expand to more than %d bytes", 2*format.MaxText)
			}
			assignment = assignment[:0]
			continue
		case c == '[', c == ',':
			assignment = append(assignment[:0], ',')
		case c == ';', c == '{', c == '}':
			assignment = append(assignment[:0], ';')
		case isBlank(text[i:end]):
		default:
			if len(assignment) == 0 { // the start of the file
				assignment = append(assignment, ';')
			}
			assignment = append(append(assignment, ' '), text[i:end]...)
		}
		out = append(out, text[i:end]...)
		i = end
	}
	return string(out), nil
}

// appendItems appends the items of the list that starts at i, with the assignment between them. It
// also returns the offset after the list.
func appendItems(out, text []byte, i int, assignment []byte) ([]byte, int) {
	depth, empty := 0, true
	for i < len(text) && len(out) <= 2*format.MaxText {
		token := text[i:tokenEnd(text, i)]
		i += len(token)
		switch c := token[0]; {
		case c == ']' && depth == 0 && empty:
			// An option needs a value. No declaration accepts this one, so it is set aside.
			return append(out, " EMPTY_LIST"...), i
		case c == ']' && depth == 0:
			return out, i
		case c == ',' && depth == 0:
			token = assignment
		case c == '[', c == '{', c == '<':
			depth++
		case c == ']', c == '}', c == '>':
			depth--
		}
		empty = empty && isBlank(token)
		out = append(out, token...)
	}
	return out, i
}

// tokenEnd returns the offset after the string, comment, word or single byte that starts at i.
func tokenEnd(text []byte, i int) int {
	last := i
	switch c := text[i]; {
	case c == '"', c == '\'':
		last = jsonvalue.ClosingQuote(text, i)
	case c == '/':
		last = commentEnd(text, i)
	case isWordByte(c):
		for last+1 < len(text) && isWordByte(text[last+1]) {
			last++
		}
	}
	return min(last+1, len(text))
}

// isBlank reports whether a token is white space or a comment.
func isBlank(token []byte) bool { return token[0] <= ' ' || token[0] == '/' }

// optionList is the options of one declaration, before they are compiled.
type optionList = []*descriptorpb.UninterpretedOption

// eachOptionList calls visit with the options of each declaration that has any.
func eachOptionList(file *descriptorpb.FileDescriptorProto, visit func(owner string, list *optionList)) {
	if file.GetOptions() != nil {
		visit("", &file.Options.UninterpretedOption)
	}
	_ = walk.DescriptorProtos(file, func(name protoreflect.FullName, declared proto.Message) error {
		if list := optionsOf(declared); list != nil {
			visit(string(name), list)
		}
		message, _ := declared.(*descriptorpb.DescriptorProto)
		for _, numbers := range message.GetExtensionRange() {
			if numbers.GetOptions() != nil {
				visit(fmt.Sprint(name, " ", numbers.GetStart()), &numbers.Options.UninterpretedOption)
			}
		}
		return nil
	})
}

// optionsOf returns nil if the declaration has no options.
func optionsOf(declared proto.Message) *optionList {
	m := declared.ProtoReflect()
	field := m.Descriptor().Fields().ByName("options")
	if !m.Has(field) {
		return nil
	}
	switch options := m.Get(field).Message().Interface().(type) {
	case *descriptorpb.MessageOptions:
		return &options.UninterpretedOption
	case *descriptorpb.FieldOptions:
		return &options.UninterpretedOption
	case *descriptorpb.OneofOptions:
		return &options.UninterpretedOption
	case *descriptorpb.EnumOptions:
		return &options.UninterpretedOption
	case *descriptorpb.EnumValueOptions:
		return &options.UninterpretedOption
	case *descriptorpb.ServiceOptions:
		return &options.UninterpretedOption
	case *descriptorpb.MethodOptions:
		return &options.UninterpretedOption
	}
	return nil
}

// qualifyMetaOptions reports whether a file uses an option of metaFile. It makes those names
// absolute, because a package such as io.confluent.x would hide them.
func qualifyMetaOptions(file *descriptorpb.FileDescriptorProto) (used bool) {
	eachOptionList(file, func(_ string, list *optionList) {
		for _, option := range *list {
			first := option.GetName()[0]
			name := strings.TrimPrefix(first.GetNamePart(), ".")
			if first.GetIsExtension() && slices.Contains(metaOptions, name) {
				first.NamePart = new("." + name)
				used = true
			}
		}
	})
	return used
}

// removeCustomOptions returns the removed options as JSON values, by the name of their declaration.
func removeCustomOptions(file *descriptorpb.FileDescriptorProto) map[string]any {
	removed := map[string]any{}
	eachOptionList(file, func(owner string, list *optionList) {
		var values []any
		*list = slices.DeleteFunc(*list, func(option *descriptorpb.UninterpretedOption) bool {
			if isStandard(option.GetName()[0]) {
				return false
			}
			values = append(values, messageValue(option.ProtoReflect()))
			return true
		})
		if len(values) > 0 {
			removed[owner] = values
		}
	})
	return removed
}

// isStandard reports whether descriptor.proto declares an option, for any kind of declaration.
func isStandard(first *descriptorpb.UninterpretedOption_NamePart) bool {
	name := protoreflect.Name(first.GetNamePart())
	if first.GetIsExtension() {
		return false
	}
	if name == "default" || name == "json_name" {
		return true
	}
	messages := descriptorpb.File_google_protobuf_descriptor_proto.Messages()
	for i := range messages.Len() {
		m := messages.Get(i)
		if strings.HasSuffix(string(m.Name()), "Options") && m.Fields().ByName(name) != nil {
			return true
		}
	}
	return false
}
