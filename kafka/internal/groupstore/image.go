// SPDX-License-Identifier: Apache-2.0

package groupstore

import (
	"strings"

	"margay.dev/kafka/internal/txn"
	"margay.dev/wire"
)

// Image is the cache's content without the memberships, for a reader of its log files.
type Image struct {
	Groups map[Name]*GroupImage
	IDs    map[Name]txn.Record
}

// GroupImage is one group of an [Image].
type GroupImage struct {
	Summary Summary
	Offsets map[Partition]Offset
	Slots   map[string]TimedSlot // by the end of the key
}

// TimedSlot is a slot with the append time of its record, in Unix microseconds.
type TimedSlot struct {
	Slot
	Since int64
}

// NewImage returns an empty image.
func NewImage() *Image { return &Image{Groups: map[Name]*GroupImage{}, IDs: map[Name]txn.Record{}} }

// splitKey returns a key's prefix, its group or id, and whatever follows that.
func splitKey(key []byte) (prefix string, n Name, rest string, err error) {
	parts := append(strings.SplitN(string(key), "/", 5), "", "", "", "")
	n, err = parseName(strings.Join(parts[1:4], "/"))
	return parts[0] + "/", n, parts[4], err
}

// Apply applies the log's next record. A nil value deletes its key.
func (m *Image) Apply(e *wire.Entry) error {
	prefix, n, rest, err := splitKey(e.Key)
	if err != nil {
		return err
	}
	switch prefix {
	case transactionPrefix:
		return applyTo(m.IDs, n, txn.Record{}, e)
	case slotPrefix:
		return applyTo(m.group(n).Slots, rest, TimedSlot{Since: e.AppendTime}, e)
	case offsetPrefix:
		p, err := parsePartition(rest)
		if err != nil {
			return err
		}
		return applyTo(m.group(n).Offsets, p, Offset{}, e)
	case fencePrefix:
		g := m.group(n)
		g.Summary = Summary{}
		if e.Value != nil {
			return decode(e, &g.Summary)
		}
	}
	return nil
}

func applyTo[K comparable, V any](table map[K]V, key K, value V, e *wire.Entry) error {
	if e.Value == nil {
		delete(table, key)
		return nil
	}
	err := decode(e, &value)
	table[key] = value
	return err
}

func (m *Image) group(n Name) *GroupImage {
	if m.Groups[n] == nil {
		m.Groups[n] = &GroupImage{Offsets: map[Partition]Offset{}, Slots: map[string]TimedSlot{}}
	}
	return m.Groups[n]
}

// DecodeTransactional returns the id and state in a record of the log. For any other record, the state
// is nil.
func DecodeTransactional(e *wire.Entry) (n Name, r *txn.Record, err error) {
	prefix, n, _, err := splitKey(e.Key)
	if err != nil || prefix != transactionPrefix || e.Value == nil {
		return n, nil, err
	}
	err = decode(e, &r)
	return n, r, err
}
