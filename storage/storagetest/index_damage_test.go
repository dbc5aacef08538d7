// SPDX-License-Identifier: Apache-2.0

package storagetest_test

import (
	"bytes"
	"encoding/binary"
	"testing"

	"margay.dev/storage"
	"margay.dev/storage/segment"
)

// Whatever happens to an index file, reads return the same results and the log does not change.
func TestIndexDamage(t *testing.T) {
	base := newShard(t, 3, 200, 700)
	indexes := base.names(segment.IndexSuffix)
	if len(indexes) < 2 {
		t.Fatalf("indexes %q", indexes)
	}
	entry := func(sequence, position uint64) []byte {
		b := binary.LittleEndian.AppendUint64(nil, 1)
		b = binary.LittleEndian.AppendUint64(b, 1)
		b = binary.LittleEndian.AppendUint64(b, sequence)
		return binary.LittleEndian.AppendUint64(b, position)
	}
	junk := make([]byte, 4096)
	for i := range junk {
		junk[i] = byte(i*i + 3)
	}
	damages := map[string]func([]byte) []byte{
		"deleted":             func([]byte) []byte { return nil },
		"empty":               func([]byte) []byte { return []byte{} },
		"zeros":               func([]byte) []byte { return make([]byte, 4096) },
		"junk":                func([]byte) []byte { return junk },
		"half":                func(b []byte) []byte { return b[:len(b)/2] },
		"entry past the end":  func(b []byte) []byte { return append(b, entry(1<<40, 1<<40)...) },
		"entry in the header": func(b []byte) []byte { return append(b, entry(1, 4)...) },
		"valid checksum, position past the end": func(b []byte) []byte {
			return reindex(t, b, func(x *segment.Index) { x.Entries[len(x.Entries)-1].Position = 1 << 40 })
		},
		"valid checksum, position inside a batch": func(b []byte) []byte {
			return reindex(t, b, func(x *segment.Index) { x.Entries[1].Position += 11 })
		},
		"valid checksum, position of another batch": func(b []byte) []byte {
			return reindex(t, b, func(x *segment.Index) { x.Entries[1].Position = x.Entries[2].Position - 700 })
		},
		"valid checksum, wrong offset": func(b []byte) []byte {
			return reindex(t, b, func(x *segment.Index) { x.Entries[1].Offset++ })
		},
		"valid checksum, wrong size": func(b []byte) []byte {
			return reindex(t, b, func(x *segment.Index) { x.Summary.Size -= 100 })
		},
	}
	for name, damage := range damages {
		for _, all := range []bool{true, false} {
			s := base.copy()
			segments := s.files()
			for i, index := range indexes {
				if i > 0 && !all {
					break
				}
				if bad := damage(s.get(index)); bad == nil {
					s.remove(index)
				} else {
					s.put(index, bad)
				}
			}
			l, _, err := storage.Open(s.o, nil)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			s.t = t
			s.compareAs(name, l)
			s.close(l)
			for _, seg := range s.names(segment.Suffix) {
				if !bytes.Equal(s.get(seg), segments[seg]) {
					t.Errorf("%s: %s has changed", name, seg)
				}
			}
		}
	}
}

func (s *shard) compareAs(what string, l *storage.Disk) {
	s.t.Helper()
	if err := s.m.Compare(l); err != nil {
		s.t.Errorf("%s: %v", what, err)
	}
	for offset := s.m.StartOffset(); offset <= s.m.NextOffset(); offset += 13 {
		if got, err := l.FindOffset(offset); err != nil || got != s.m.FindOffset(offset) {
			s.t.Fatalf("%s: find offset %d: %d, %v, want %d", what, offset, got, err, s.m.FindOffset(offset))
		}
		us := s.m.Batches[offset%uint64(len(s.m.Batches))].AppendTime()
		if got, err := l.FindTime(us); err != nil || got != s.m.FindTime(us) {
			s.t.Fatalf("%s: find time %d: %d, %v, want %d", what, us, got, err, s.m.FindTime(us))
		}
	}
}

// reindex changes an index and recomputes its checksum.
func reindex(t *testing.T, b []byte, change func(*segment.Index)) []byte {
	t.Helper()
	x, err := segment.ParseIndex(b)
	if err != nil {
		t.Fatal(err)
	}
	change(x)
	return x.Append(nil)
}

// TestStaleIndex restores old index files after a kill. The log must not revert.
func TestStaleIndex(t *testing.T) {
	s := newShard(t, 3, 50, 300)
	old := map[string][]byte{}
	for _, name := range s.names(segment.IndexSuffix) {
		old[name] = s.get(name)
	}
	// A different history replaces the second and third segments, at the same base.
	l, _ := open(t, s.o)
	if err := l.Truncate(s.m.Bases[1]); err != nil {
		t.Fatal(err)
	}
	s.m.Truncate(s.m.Bases[1])
	s.w.Sequence, s.w.Offset, s.w.Generation = s.m.Length(), s.m.NextOffset(), 2
	for range 3 {
		s.add(l, s.w.Checkpoint(1, 60)...)
		for range 50 {
			s.add(l, s.w.Record(300)) // the same size, so positions cannot tell them apart
		}
	}
	for _, killed := range []bool{true, false} {
		if !killed {
			s.close(l)
		}
		for name, data := range old {
			s.put(name, data)
		}
		l, _ = open(t, s.o)
		s.compareAs("stale indexes", l)
		if st := l.State(); st.NextOffset != s.m.NextOffset() {
			t.Errorf("next offset %d, want %d", st.NextOffset, s.m.NextOffset())
		}
	}
	s.close(l)
}
