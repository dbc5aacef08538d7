// SPDX-License-Identifier: Apache-2.0

package protobuf

import (
	"bytes"
	"fmt"

	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"margay.dev/schemas/internal/format"
	"margay.dev/schemas/internal/format/jsonvalue"
)

// The compiler copies a name into the full name of everything below it.
const (
	maxWord     = 255
	maxFullName = 1024
)

// The compiler's time is quadratic in the fields of a message, if they are maps or in oneofs.
const (
	maxFields       = 4000
	maxDeclarations = 30_000
)

// The compiler finds a declaration's column by reading its line. This bounds the sum of all columns.
const maxColumns = 300_000_000

// checkText bounds the nesting and the names in source text, before the compiler recurses over
// them. It leaves errors of syntax to the compiler.
func checkText(text []byte) error {
	var depth, dots, word, lineStart int
	columns := format.Budget(maxColumns)
	for i := 0; i < len(text); i++ {
		c := text[i]
		if isWordByte(c) {
			word++
		} else {
			word = 0
		}
		switch c {
		case '"', '\'':
			i = jsonvalue.ClosingQuote(text, i)
		case '/':
			end := commentEnd(text, i)
			if end < len(text) && text[end] == '\n' {
				lineStart = end
			}
			i = end
		case '{', '[', '<':
			depth++
			dots = 0
		case '}', ']', '>':
			depth--
			dots = 0
		case '\n':
			lineStart = i
		case ';', ',':
			dots = 0
			columns.Spend(i - lineStart)
		case '=', ':':
			dots = 0
		case '.': // each part of an option's name is a nested message
			dots++
		}
		if depth > format.MaxDepth || dots > format.MaxDepth {
			return jsonvalue.ErrorAt(text, i, fmt.Sprintf("nested more than %d levels deep", format.MaxDepth))
		}
		if columns.Exhausted() {
			return jsonvalue.ErrorAt(text, i, "the lines are too long; add line breaks")
		}
		if word > maxWord {
			return jsonvalue.ErrorAt(text, i, fmt.Sprintf("a name is longer than %d characters", maxWord))
		}
	}
	return nil
}

func isWordByte(c byte) bool {
	return c == '_' || ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9')
}

// commentEnd returns the offset of the last byte of a comment that starts at i, or else i.
func commentEnd(text []byte, i int) int {
	var closing string
	switch {
	case bytes.HasPrefix(text[i:], []byte("//")):
		closing = "\n"
	case bytes.HasPrefix(text[i:], []byte("/*")):
		closing = "*/"
	default:
		return i
	}
	body, _, _ := bytes.Cut(text[i+2:], []byte(closing))
	return i + 1 + len(body) + len(closing)
}

func checkDeclarations(file *descriptorpb.FileDescriptorProto, declarations *format.Budget) error {
	return walk.DescriptorProtos(file, func(name protoreflect.FullName, declared proto.Message) error {
		message, _ := declared.(*descriptorpb.DescriptorProto)
		switch {
		case len(name) > maxFullName:
			return fmt.Errorf("the full name %.80q… is longer than %d characters", name, maxFullName)
		case len(message.GetField()) > maxFields:
			return fmt.Errorf("the message %s has more than %d fields", name, maxFields)
		case !declarations.Spend(1 + len(message.GetReservedName()) + len(message.GetReservedRange()) + len(message.GetExtensionRange())):
			return fmt.Errorf("the schema and its imports declare more than %d names", maxDeclarations)
		}
		return nil
	})
}
