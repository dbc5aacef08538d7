// SPDX-License-Identifier: Apache-2.0

// Package protobuf parses and compares Protobuf schemas, and converts their records to and from
// JSON.
package protobuf

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/bufbuild/protocompile/linker"
	"github.com/bufbuild/protocompile/options"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"margay.dev/schemas/internal/format"
)

// rootName is the file name of the schema itself, as in Confluent's registry.
const rootName = "default"

// Schema is a parsed .proto file with its imports.
type Schema struct {
	text  string
	file  protoreflect.FileDescriptor
	types *dynamicpb.Types
	// ownNames returns the result of withOwnNamesOnly, which only encoding needs.
	ownNames func() (*dynamicpb.Types, error)
	// uncompiled holds the options that were set aside, by the name of their declaration.
	uncompiled map[string]any

	// These are the results of shiftedIndexes if all map entries count, and if only those do that
	// the text spells out.
	indexes, javaIndexes map[string]any
	unplaced             [sha256.Size]byte // hash of the normal form without them
	unlabelled           [sha256.Size]byte // unplaced without the labels of extensions; zero if there is no proto3 extension
	isDescriptor         bool              // it was given as one, by a client that does not normalize
}

// Text returns the schema as source text, even if it was given as a descriptor.
func (s *Schema) Text() string { return s.text }

// Parse returns a schema and its normal form. Each file may be source text, or a descriptor in
// base64. If normalize is set, the sender does not count the map entries that it has spelled out, so
// the schema's text must not have them either. If lenient, a custom option need not compile.
func Parse(file *format.File, normalize, lenient bool) (schema *Schema, normal any, err error) {
	schema, err = parseStrictest(file, lenient)
	if err == nil && normalize && len(schema.javaIndexes) > 0 {
		uncompiled := schema.uncompiled // a descriptor lacks them
		schema, err = parseStrictest(&format.File{Text: schema.Descriptor(), Imports: file.Imports}, lenient)
		if err == nil {
			schema.uncompiled = uncompiled
		}
	}
	if err != nil {
		return nil, nil, err
	}
	_, isDescriptor := fromBase64(file.Text)
	schema.isDescriptor = isDescriptor && !normalize
	normal, err = schema.normalForm()
	return schema, normal, err
}

// parseStrictest applies the first rule that accepts the schema. The rule affects the normal form, so
// a later one must never replace an earlier one that succeeds.
func parseStrictest(file *format.File, lenient bool) (*Schema, error) {
	schema, err := parse(file, asProtoc)
	if err != nil {
		schema, err = parse(file, asJava)
	}
	if err != nil && lenient {
		schema, err = parse(file, setAside)
	}
	return schema, err
}

func parse(file *format.File, rule optionRule) (schema *Schema, err error) {
	defer func() {
		// The compiler's own entry point recovers too. This package calls its stages directly, to
		// apply limits between them.
		if cause := recover(); cause != nil {
			err = fmt.Errorf("the Protobuf compiler failed: %v", cause)
		}
	}()
	l := &loader{
		rule: rule, texts: map[string]string{}, linked: map[string]linker.File{},
		files: new(protoregistry.Files), declarations: maxDeclarations, mapFields: map[protoreflect.FullName]bool{},
	}
	for _, imported := range file.Reachable() {
		if _, taken := l.texts[imported.Name]; !taken {
			l.texts[imported.Name] = imported.File.Text
		}
	}
	l.linked[rootName] = nil
	text, err := l.sourceText(rootName, file.Text)
	if err != nil {
		return nil, err
	}
	if _, err := l.compile(rootName, text); err != nil {
		return nil, err
	}
	if err := checkWellKnownTypes(l.files); err != nil {
		return nil, err
	}
	root, err := l.files.FindFileByPath(rootName)
	if err != nil {
		return nil, err
	}
	files := l.files // the schema must not keep the loader alive
	return &Schema{
		text: text, file: root, types: dynamicpb.NewTypes(files), uncompiled: l.uncompiled,
		ownNames:    sync.OnceValues(func() (*dynamicpb.Types, error) { return withOwnNamesOnly(files) }),
		indexes:     shiftedIndexes(root.Messages(), nil),
		javaIndexes: shiftedIndexes(root.Messages(), l.mapFields),
	}, nil
}

// loader compiles each file once, after its imports.
type loader struct {
	rule    optionRule             // rule for the schema's own file
	texts   map[string]string      // references, by import path
	linked  map[string]linker.File // nil while the file is being compiled
	symbols linker.Symbols
	// files holds the runtime's form of each linked file. The linker's form finds a field by a
	// linear search.
	files        *protoregistry.Files
	declarations format.Budget
	mapFields    map[protoreflect.FullName]bool // entries that the texts declare with a map field
	uncompiled   map[string]any                 // the options of the schema's own file that were set aside
}

func (l *loader) loadAll(paths []string) (linker.Files, error) {
	var files linker.Files
	for _, path := range paths {
		file, seen := l.linked[path]
		if seen && file == nil {
			return nil, fmt.Errorf("import %.80q: the imports form a cycle", path)
		}
		if !seen {
			l.linked[path] = nil
			var err error
			if file, err = l.load(path); err != nil {
				return nil, fmt.Errorf("import %.80q: %w", path, err)
			}
			l.linked[path] = file
		}
		files = append(files, file)
	}
	return files, nil
}

func (l *loader) load(path string) (linker.File, error) {
	if file := standardImport(path); file != nil {
		return l.adopt(file)
	}
	text, ok := l.texts[path]
	if !ok {
		text, ok = builtinText(path)
	}
	if !ok {
		return nil, errors.New("no reference has this name")
	}
	text, err := l.sourceText(path, text)
	if err != nil {
		return nil, err
	}
	return l.compile(path, text)
}

// adopt adds a file that is compiled into the program.
func (l *loader) adopt(file protoreflect.FileDescriptor) (linker.File, error) {
	var paths []string
	for i := range file.Imports().Len() {
		paths = append(paths, file.Imports().Get(i).Path())
	}
	imports, err := l.loadAll(paths)
	if err != nil {
		return nil, err
	}
	if err := l.files.RegisterFile(file); err != nil {
		return nil, libraryError(err)
	}
	return linker.NewFile(file, imports)
}

func (l *loader) compile(path, text string) (linker.File, error) {
	rule := l.rule
	if rule != asProtoc && path != rootName {
		rule = setAside // a registry has accepted the import, and its options are not in the normal form
	}
	parsed, err := parseText(path, text, rule)
	if err != nil {
		return nil, libraryError(err)
	}
	if err := checkDeclarations(parsed.FileDescriptorProto(), &l.declarations); err != nil {
		return nil, err
	}
	// Options are not yet interpreted, so an entry that is spelled out does not count as one here.
	_ = walk.DescriptorProtos(parsed.FileDescriptorProto(), func(name protoreflect.FullName, declared proto.Message) error {
		if message, _ := declared.(*descriptorpb.DescriptorProto); message.GetOptions().GetMapEntry() {
			l.mapFields[name] = true
		}
		return nil
	})
	imports, err := l.loadAll(parsed.FileDescriptorProto().GetDependency())
	if err != nil {
		return nil, err
	}
	switch file := parsed.FileDescriptorProto(); {
	case rule == setAside && path == rootName:
		l.uncompiled = removeCustomOptions(file)
	case rule == setAside:
		removeCustomOptions(file)
	case rule == asJava && qualifyMetaOptions(file) && l.lacksMetaImport(file):
		file.Dependency = append(file.Dependency, metaFile)
		if imports, err = l.loadAll(file.GetDependency()); err != nil {
			return nil, err
		}
	}
	linked, err := l.link(parsed, imports)
	if err != nil {
		return nil, libraryError(err)
	}
	return linked, nil
}

// lacksMetaImport reports whether a file, whose imports are loaded, must import metaFile to use its
// options. An import of another name may declare them too.
func (l *loader) lacksMetaImport(file *descriptorpb.FileDescriptorProto) bool {
	if declared, err := l.files.FindDescriptorByName(protoreflect.FullName(metaOptions[0])); err == nil && declared.ParentFile().Path() != metaFile {
		return false
	}
	return !slices.Contains(file.GetDependency(), metaFile)
}

func parseText(path, text string, rule optionRule) (_ parser.Result, err error) {
	if rule != asProtoc {
		if text, err = expandLists(text); err != nil {
			return nil, err
		}
	}
	if err := checkText([]byte(text)); err != nil {
		return nil, err
	}
	tree, err := parser.Parse(path, strings.NewReader(text), reporter.NewHandler(nil))
	if err != nil {
		return nil, err
	}
	// Confluent's Java code spells out the entry message of a map, which protoc forbids.
	tolerant := reporter.NewReporter(func(err reporter.ErrorWithPos) error {
		if strings.Contains(err.Error(), "map_entry option should not be set explicitly") {
			return nil
		}
		return err
	}, nil)
	parsed, err := parser.ResultFromAST(tree, true, reporter.NewHandler(tolerant))
	if errors.Is(err, reporter.ErrInvalidSource) { // all errors were tolerated
		return parsed, nil
	}
	return parsed, err
}

func (l *loader) link(parsed parser.Result, imports linker.Files) (linker.File, error) {
	handler := reporter.NewHandler(nil)
	linked, err := linker.Link(parsed, imports, &l.symbols, handler)
	if err != nil {
		return nil, err
	}
	if _, err := options.InterpretOptions(linked, handler); err != nil {
		return nil, err
	}
	if err := linked.ValidateOptions(handler, &l.symbols); err != nil {
		return nil, err
	}
	linked.RemoveAST() // custom options keep the linked file alive
	file, err := protodesc.NewFile(linked.FileDescriptorProto(), l.files)
	if err != nil {
		return nil, err
	}
	return linked, l.files.RegisterFile(file)
}

// libraryError rewrites a position, and drops a prefix whose spelling the runtime varies on purpose.
func libraryError(err error) error {
	if located, ok := errors.AsType[reporter.ErrorWithPos](err); ok && located.GetPosition().Line > 0 {
		at := located.GetPosition()
		return fmt.Errorf("line %d, column %d: %w", at.Line, at.Col, located.Unwrap())
	}
	return errors.New(strings.NewReplacer("proto: ", "", "proto:\u00a0", "").Replace(err.Error()))
}
