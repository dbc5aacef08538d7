// SPDX-License-Identifier: Apache-2.0

package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"

	"go.yaml.in/yaml/v3"

	"margay.dev/internal/userinput"
	"margay.dev/wire/yamltext"
)

// maxFile bounds the file's size. A larger file was probably named by mistake.
const maxFile = 1 << 20

// readFile loads the settings of a file. It walks the document itself, because the library's
// decoder stops at the first error of each kind and reports no line for a value.
func (l *loader) readFile(name string) {
	fail := func(line int, format string, args ...any) {
		l.faults = append(l.faults, Fault{From: name, Line: line, Message: fmt.Sprintf(format, args...)})
	}
	b, err := read(name)
	if err != nil {
		fail(0, "%v", err)
		return
	}
	var doc, second yaml.Node
	dec := yaml.NewDecoder(bytes.NewReader(yamltext.Normalize(b)))
	switch err := dec.Decode(&doc); {
	case errors.Is(err, io.EOF):
		return // the file is empty
	case err != nil:
		fail(0, "invalid YAML: %s", strings.TrimPrefix(err.Error(), "yaml: ")) // the message has the line
		return
	}
	if err := dec.Decode(&second); !errors.Is(err, io.EOF) {
		fail(second.Line, "the file holds more than one document")
	}
	if len(doc.Content) > 0 {
		l.group(name, doc.Content[0], "", l.parts)
	}
}

func read(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // only read
	b, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err != nil {
		return nil, err
	}
	if len(b) > maxFile {
		return nil, fmt.Errorf("the file is larger than %d bytes", maxFile)
	}
	return userinput.DecodeText(b)
}

// group loads the settings below a key. A key without a value sets nothing.
func (l *loader) group(name string, at *yaml.Node, path string, parts []*part) {
	at = resolve(at)
	fail := func(n *yaml.Node, path, message string) {
		l.faults = append(l.faults, Fault{Path: path, From: name, Line: n.Line, Message: message})
	}
	if at.Kind == yaml.ScalarNode && at.Tag == "!!null" {
		return
	}
	if at.Kind != yaml.MappingNode {
		fail(at, path, "want a mapping of keys to values")
		return
	}
	keys := make([]string, len(parts))
	for i, p := range parts {
		keys[i] = p.key
	}
	seen := map[string]int{}
	for i := 0; i+1 < len(at.Content); i += 2 {
		key, value := at.Content[i], resolve(at.Content[i+1])
		here := key.Value
		if path != "" {
			here = path + "." + here
		}
		if line, twice := seen[key.Value]; twice {
			fail(key, here, fmt.Sprintf("duplicate key, first set on line %d", line))
			continue
		}
		seen[key.Value] = key.Line
		p := find(parts, key)
		switch {
		case p == nil:
			fail(key, here, unknownKey(key.Value, keys))
		case p.field == nil:
			l.group(name, value, here, p.group)
		case value.Kind == yaml.SequenceNode && p.field.value.Kind() == reflect.Slice:
			budget := yamltext.Budget{Nodes: maxFile, Bytes: maxFile}
			if err := budget.Spend(value); err != nil {
				fail(value, here, err.Error())
				continue
			}
			var items []string
			if value.Decode(&items) != nil {
				fail(value, here, "want a list of single values")
				continue
			}
			l.assign(p.field, strings.Join(items, ","), name, value.Line)
		case value.Kind != yaml.ScalarNode:
			fail(value, here, "want one value")
		case value.Tag == "!!null":
			fail(key, here, "has no value; remove the key to get its default")
		default:
			l.assign(p.field, value.Value, name, value.Line)
		}
	}
}

func find(parts []*part, key *yaml.Node) *part {
	if key.Kind != yaml.ScalarNode {
		return nil
	}
	for _, p := range parts {
		if p.key == key.Value {
			return p
		}
	}
	return nil
}

// resolve returns the target of an alias, or else n.
func resolve(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}
