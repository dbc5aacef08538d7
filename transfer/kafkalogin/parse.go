// SPDX-License-Identifier: Apache-2.0

package kafkalogin

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/magiconair/properties"
	"go.yaml.in/yaml/v3"
	"golang.org/x/text/encoding/charmap"
)

// settingName matches what can be the name of a setting. Anything else may be a part of a secret.
var settingName = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]*$`)

func (s *settings) parse(text, extension string) error {
	if !utf8.ValidString(text) { // Java's own encoding
		text, _ = charmap.ISO8859_1.NewDecoder().String(text) // every byte is valid
	}
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)
	switch {
	case slices.Contains([]string{".yaml", ".yml", ".json"}, strings.ToLower(extension)), strings.HasPrefix(strings.TrimSpace(text), "{"):
		return s.parseYAML(text)
	case isLibrdkafka(text):
		return s.parseLibrdkafka(text)
	}
	return s.parseJava(text)
}

// isLibrdkafka distinguishes the two formats by their settings. It matters because a backslash, as in a
// password, is an escape only in Java.
func isLibrdkafka(text string) bool {
	found := false
	for line := range strings.Lines(text) {
		name, _, _ := strings.Cut(line, "=")
		name = strings.TrimSpace(name)
		if slices.Contains(javaOnly, name) {
			return false
		}
		found = found || slices.Contains(librdkafkaOnly, name)
	}
	return found
}

func (s *settings) parseLibrdkafka(text string) error {
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		name, value, found := strings.Cut(line, "=")
		name = strings.TrimSpace(name)
		if !found || !settingName.MatchString(name) {
			return fmt.Errorf("line %d: want NAME=VALUE", i+1)
		}
		if err := s.set(name, value); err != nil {
			return fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	return nil
}

func (s *settings) parseJava(text string) error {
	loader := properties.Loader{Encoding: properties.UTF8, DisableExpansion: true}
	p, err := loader.LoadBytes([]byte(text + "\n"))
	if err != nil {
		return err
	}
	previous := "the start of the file"
	for _, name := range p.Keys() {
		value, _ := p.Get(name)
		// The continuation of a JAAS line whose backslash is missing looks like a setting.
		if !settingName.MatchString(name) || name == "username" || name == "password" {
			return fmt.Errorf("the line after %s is not a setting of Kafka's clients; if it continues a value, end the line before it with a backslash", previous)
		}
		if err := s.set(name, value); err != nil {
			return err
		}
		previous = name
	}
	return nil
}

func (s *settings) parseYAML(text string) error {
	decoder := yaml.NewDecoder(strings.NewReader(text))
	for {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		root := document.Content[0]
		if root.Tag == "!!null" {
			continue
		}
		if root.Kind != yaml.MappingNode {
			return fmt.Errorf("line %d: want NAME: VALUE; a file with NAME=VALUE needs another ending, such as .properties", root.Line)
		}
		if err := s.flatten("", root); err != nil {
			return err
		}
	}
}

// flatten joins nested names with dots, and the items of a list with commas. Scalars keep their text,
// so that a password such as 0123 does not become a number.
func (s *settings) flatten(name string, n *yaml.Node) error {
	if n.Kind == yaml.AliasNode && n.Alias.Kind == yaml.ScalarNode {
		n = n.Alias
	}
	value := n.Value
	switch n.Kind {
	case yaml.MappingNode:
		for i := 0; i < len(n.Content); i += 2 {
			key := n.Content[i]
			if !settingName.MatchString(key.Value) {
				return fmt.Errorf("line %d: want the name of a setting; put a value with special characters in quotes", key.Line)
			}
			if err := s.flatten(strings.TrimPrefix(name+"."+key.Value, "."), n.Content[i+1]); err != nil {
				return err
			}
		}
		return nil
	case yaml.SequenceNode:
		var items []string
		for _, item := range n.Content {
			if item.Kind != yaml.ScalarNode {
				return fmt.Errorf("line %d: %s: want a list of plain values", item.Line, name)
			}
			items = append(items, item.Value)
		}
		value = strings.Join(items, ",")
	case yaml.ScalarNode:
		if n.Tag == "!!null" {
			value = ""
		}
		if !strings.HasPrefix(n.Tag, "!!") { // YAML has taken the value's first word for a tag
			return fmt.Errorf("line %d: %s: put a value that begins with ! in quotes", n.Line, name)
		}
	default:
		return fmt.Errorf("line %d: %s: an alias may only stand for a plain value", n.Line, name)
	}
	if err := s.set(name, value); err != nil {
		return fmt.Errorf("line %d: %w", n.Line, err)
	}
	return nil
}
