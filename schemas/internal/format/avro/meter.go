// SPDX-License-Identifier: Apache-2.0

package avro

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"margay.dev/schemas/internal/format"
)

// A record, a map or a decimal may take no byte of the input, and takes hundreds in memory.
const objectCost = 32

var errTruncated = errors.New("the record ends too early")

// meter skips over a record to estimate its cost, before the library builds it in memory. The cost
// is in bytes of JSON. The library trusts each array's count up to the size of the whole input, so
// a record that the meter cannot follow must not reach it.
type meter struct {
	in     []byte
	bytes  format.Budget
	tagged bool // see [Schema.tagged]
	// sortsMaps orders the entries of each map in place. The library writes them in random order.
	sortsMaps bool
}

func (m *meter) value(n *node, depth int) error {
	if depth > format.MaxValueDepth {
		return format.ErrTooDeep
	}
	if !m.bytes.Spend(2) {
		return format.ErrTooLarge
	}
	var err error
	switch n.kind {
	case null:
	case boolean:
		err = m.boolean()
	case integer, long:
		_, err = m.varint()
	case float:
		_, err = m.take(4)
	case double:
		_, err = m.take(8)
	case text:
		err = m.text()
	case byteString, fixed:
		err = m.binary(n)
	case enum:
		var symbol string
		symbol, err = choose(m, "enum symbol", n.Symbols)
		m.bytes.Spend(len(symbol))
	case record:
		err = m.record(n, depth)
	case union:
		err = m.union(n, depth)
	case array, dictionary:
		err = m.blocks(n, depth)
	}
	return err
}

func (m *meter) varint() (int64, error) {
	v, size := binary.Varint(m.in)
	if size == 0 {
		return 0, errTruncated
	}
	if size < 0 {
		return 0, errors.New("an integer has more than 64 bits")
	}
	m.in = m.in[size:]
	return v, nil
}

func (m *meter) take(size int64) ([]byte, error) {
	if size < 0 {
		return nil, errors.New("a length is negative")
	}
	if size > int64(len(m.in)) {
		return nil, errTruncated
	}
	taken := m.in[:size]
	m.in = m.in[size:]
	return taken, nil
}

func (m *meter) takeCounted() ([]byte, error) {
	size, err := m.varint()
	if err != nil {
		return nil, err
	}
	return m.take(size)
}

func choose[T any](m *meter, what string, choices []T) (chosen T, err error) {
	i, err := m.varint()
	if err != nil {
		return chosen, err
	}
	if i < 0 || i >= int64(len(choices)) {
		return chosen, fmt.Errorf("the schema has no %s %d", what, i)
	}
	return choices[i], nil
}

// boolean refuses the bytes that the library would read as false.
func (m *meter) boolean() error {
	raw, err := m.take(1)
	if err == nil && raw[0] > 1 {
		return fmt.Errorf("%d is not a boolean", raw[0])
	}
	return err
}

func (m *meter) text() error {
	raw, err := m.takeCounted()
	if !utf8.Valid(raw) {
		return errors.New("a string is not UTF-8")
	}
	return err
}

func (m *meter) binary(n *node) (err error) {
	var raw []byte
	if n.kind == fixed {
		raw, err = m.take(int64(n.Size))
	} else {
		raw, err = m.takeCounted()
	}
	if n.isDecimal() {
		if len(raw) > maxDecimalBytes {
			return fmt.Errorf("a decimal of %d bytes is too long", len(raw))
		}
		m.bytes.Spend(objectCost + n.Scale + 2*len(raw))
	}
	return err
}

func (m *meter) record(n *node, depth int) error {
	m.bytes.Spend(objectCost)
	for i := range n.fields {
		f := &n.fields[i]
		m.bytes.Spend(len(f.key))
		if err := m.value(f.typ, depth+1); err != nil {
			return format.At("."+f.name, err)
		}
	}
	return nil
}

func (m *meter) union(n *node, depth int) error {
	branch, err := choose(m, "union branch", n.branches)
	if err != nil || branch.kind == null {
		return err
	}
	if m.tagged {
		m.bytes.Spend(objectCost)
	}
	if !n.isOptional() {
		m.bytes.Spend(len(branch.name))
		depth++
	}
	return m.value(branch, depth)
}

func (m *meter) blocks(n *node, depth int) error {
	if n.kind == dictionary {
		m.bytes.Spend(objectCost)
	}
	for position := 0; ; {
		count, err := m.blockCount()
		if err != nil || count == 0 {
			return err
		}
		block := m.in
		var entries [][]byte
		for range count {
			start := m.in
			if err := m.element(n, depth); err != nil {
				return format.At(fmt.Sprintf("[%d]", position), err)
			}
			if m.sortsMaps && n.kind == dictionary {
				entries = append(entries, start[:len(start)-len(m.in)])
			}
			position++
		}
		if len(entries) > 1 { // the library writes one block
			slices.SortFunc(entries, bytes.Compare)
			m.bytes.Spend(copy(block, bytes.Join(entries, nil)))
		}
	}
}

func (m *meter) blockCount() (uint64, error) {
	count, err := m.varint()
	if err != nil || count >= 0 {
		return uint64(count), err
	}
	_, err = m.varint() // a negative count is followed by the block's size
	return uint64(-count), err
}

func (m *meter) element(n *node, depth int) error {
	if n.kind == dictionary {
		m.bytes.Spend(len(`"":`))
		if err := m.text(); err != nil {
			return err
		}
	}
	return m.value(n.element, depth+1)
}
