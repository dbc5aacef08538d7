// SPDX-License-Identifier: Apache-2.0

package yamltext

import (
	"errors"
	"fmt"

	"go.yaml.in/yaml/v3"
)

const (
	// maxDepth also ends the walk of an anchor that contains its own alias.
	maxDepth = 100
	// maxKeys bounds a mapping, because the decoder compares each of its keys with every other.
	maxKeys = 200
)

// Budget bounds the size of parsed documents with their aliases expanded. A small file can otherwise
// stand for gigabytes.
type Budget struct {
	Nodes int // keys, values, lists and mappings
	Bytes int // size of keys and values
}

// Spend subtracts the expanded size of n. It returns an error if that exceeds the budget, or if n
// is nested too deeply.
func (b *Budget) Spend(n *yaml.Node) error { return b.spend(n, 0) }

func (b *Budget) spend(n *yaml.Node, depth int) error {
	if n.Alias != nil {
		n = n.Alias
	}
	b.Nodes--
	b.Bytes -= len(n.Value)
	switch {
	case b.Nodes < 0 || b.Bytes < 0:
		return errors.New("the file is too large once its aliases are expanded")
	case depth > maxDepth:
		return fmt.Errorf("line %d: the value is nested too deeply, or contains its own alias", n.Line)
	}
	for _, child := range n.Content {
		if err := b.spend(child, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// CheckKeys returns an error if a mapping in n repeats a key or has too many. Call it before
// decoding n: the decoder allocates a message for every pair of equal keys.
func CheckKeys(n *yaml.Node) error {
	if n.Kind == yaml.MappingNode {
		if len(n.Content) > 2*maxKeys {
			return fmt.Errorf("line %d: there are more than %d keys at one level", n.Line, maxKeys)
		}
		for i := 0; i < len(n.Content); i += 2 {
			for j := 0; j < i; j += 2 {
				if key, first := n.Content[i], n.Content[j]; key.Kind == first.Kind && key.Value == first.Value {
					return fmt.Errorf("line %d: %.100q is already defined at line %d", key.Line, key.Value, first.Line)
				}
			}
		}
	}
	for _, child := range n.Content {
		if err := CheckKeys(child); err != nil {
			return err
		}
	}
	return nil
}
