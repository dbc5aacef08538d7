// SPDX-License-Identifier: Apache-2.0

package spool

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"margay.dev/wire/control"
)

// This file is the format that docs/formats/spool.md describes. It does no I/O.

const (
	// FileName is the spool's name in the data directory. Existing directories have it, so it must not change.
	FileName = "audit.outbox"
	// defaultHalfSize is part of the format: the second half starts there.
	defaultHalfSize = 2 << 20

	formatVersion = 1
	checksumSize  = len("01234567 ")
)

var errNewerFormat = errors.New("a later release has written it")

// header is the first line of a half.
type header struct {
	Version int    `json:"outbox"`
	Epoch   uint64 `json:"epoch"` // rises with each rewrite
	// Salt is random, and part of the checksum of the half's other lines. What earlier uses of the half have
	// left after its end is therefore invalid.
	Salt string `json:"salt"`
	// Entries is the number of lines that the rewrite has put after the header.
	Entries int `json:"entries"`
}

// record is any other line. It has one of its fields.
type record struct {
	Entry *control.AuditEntry `json:"entry,omitempty"` // replaces any earlier entry with its key
	Sent  string              `json:"sent,omitempty"`  // the key of an entry that the control plane has
}

func checksum(salt string, text []byte) []byte {
	table := crc32.MakeTable(crc32.Castagnoli) // cached by the package
	return fmt.Appendf(nil, "%08x ", crc32.Update(crc32.Checksum([]byte(salt), table), table, text))
}

func appendLine(dst []byte, salt string, value any) []byte {
	text, _ := json.Marshal(value) // fails only for a year above 9999, and readers skip the empty line
	dst = append(dst, checksum(salt, text)...)
	return append(append(dst, text...), '\n')
}

func lineSize(e control.AuditEntry) int { return len(appendLine(nil, "", record{Entry: &e})) }

func parseLine(line []byte, salt string, into any) bool {
	if len(line) < checksumSize {
		return false
	}
	text := bytes.TrimSuffix(line[checksumSize:], []byte("\n"))
	return bytes.Equal(line[:checksumSize], checksum(salt, text)) && json.Unmarshal(text, into) == nil
}

// encodeHalf returns the start of a half that holds the entries.
func encodeHalf(epoch uint64, salt string, entries []control.AuditEntry) []byte {
	data := appendLine(nil, "", header{Version: formatVersion, Epoch: epoch, Salt: salt, Entries: len(entries)})
	for i := range entries {
		data = appendLine(data, salt, record{Entry: &entries[i]})
	}
	return data
}

// half is a decoded half of the file. Its epoch is zero if it has no header.
type half struct {
	header
	index   int      // 0 or 1
	records []record // the valid lines
	whole   bool     // all lines of the rewrite are valid
}

func decodeHalf(data []byte, index int) half {
	h := half{index: index}
	first, rest, _ := bytes.Cut(data, []byte("\n"))
	if !parseLine(first, "", &h.header) {
		return half{index: index}
	}
	lines, rewritten := 0, 0
	for line := range bytes.Lines(rest) {
		lines++
		// After a power cut, a valid line can follow a block that was never written.
		line = line[bytes.LastIndexByte(line, 0)+1:]
		var r record
		if !parseLine(line, h.Salt, &r) {
			continue
		}
		h.records = append(h.records, r)
		if lines <= h.Entries {
			rewritten++
		}
	}
	h.whole = rewritten == h.Entries
	return h
}

// contents is a decoded file.
type contents struct {
	entries []control.AuditEntry // those not yet sent, oldest first
	epoch   uint64               // the highest one
	spare   int                  // the half that the next rewrite may destroy
}

func decodeFile(data []byte, halfSize int) (contents, error) {
	split := min(len(data), halfSize)
	older, newer := decodeHalf(data[:split], 0), decodeHalf(data[split:], 1)
	if older.Epoch > newer.Epoch {
		older, newer = newer, older
	}
	if version := max(older.Version, newer.Version); version > formatVersion {
		return contents{}, fmt.Errorf("version %d: %w", version, errNewerFormat)
	}
	// A rewrite that was cut short has not replaced the older half. If a damaged line only makes it look so,
	// the newer half's other lines still count.
	if !newer.whole && older.Epoch != 0 {
		return contents{entries: replay(slices.Concat(older.records, newer.records)), epoch: newer.Epoch, spare: newer.index}, nil
	}
	return contents{entries: replay(newer.records), epoch: newer.Epoch, spare: older.index}, nil
}

func replay(records []record) []control.AuditEntry {
	type placed struct {
		position int // number of the entry's first line
		entry    *control.AuditEntry
	}
	byKey := map[string]placed{}
	for i, r := range records {
		delete(byKey, r.Sent)
		if r.Entry != nil && r.Entry.Key != "" {
			byKey[r.Entry.Key] = placed{cmp.Or(byKey[r.Entry.Key].position, i+1), r.Entry}
		}
	}
	var entries []control.AuditEntry
	for _, p := range slices.SortedFunc(maps.Values(byKey), func(a, b placed) int { return cmp.Compare(a.position, b.position) }) {
		entries = append(entries, *p.entry)
	}
	return entries
}
