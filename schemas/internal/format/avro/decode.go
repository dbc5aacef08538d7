// SPDX-License-Identifier: Apache-2.0

package avro

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"math/big"
	"slices"
	"strconv"
	"time"
	"uuid"

	library "github.com/twmb/avro"

	"margay.dev/schemas/internal/format"
	"margay.dev/schemas/internal/format/jsonvalue"
)

// The input is a private copy, and the values end with the call.
var (
	untaggedOptions = []library.Opt{library.AliasInput()}
	taggedOptions   = []library.Opt{library.AliasInput(), library.TaggedUnions()}
)

// scratch is the memory that one call of Decode passes on to the next.
type scratch struct {
	input    []byte
	envelope library.ArrayRecord // holds no decoded value, which the library would merge into the next
}

func (s *Schema) takeScratch() *scratch {
	if kept, ok := s.scratches.Get().(*scratch); ok {
		return kept
	}
	fresh := &scratch{envelope: library.ArrayRecord{nil, nil}}
	if s.root.kind == record {
		fresh.envelope[1] = library.ArrayRecord{} // it is much cheaper than the default, a map
	}
	return fresh
}

func (s *Schema) keepScratch(used *scratch) {
	if fields, ok := used.envelope[1].(library.ArrayRecord); ok {
		clear(fields[:cap(fields)])
	} else {
		used.envelope[1] = nil
	}
	s.scratches.Put(used)
}

// Decode appends a record to dst as JSON. It refuses a record that would take more than about limit
// bytes.
func (s *Schema) Decode(dst, payload []byte, limit int) ([]byte, error) {
	work := s.takeScratch()
	defer s.keepScratch(work)
	enveloped := append(work.input[:0], 0)
	if s.root.kind == byteString { // Confluent's serializers write such a record without its length
		enveloped = binary.AppendVarint(enveloped, int64(len(payload)))
	}
	enveloped = append(enveloped, payload...)
	work.input = enveloped
	m := meter{in: enveloped[1:], bytes: format.Budget(limit), tagged: s.tagged}
	if err := m.value(s.root, 0); err != nil {
		return nil, err
	}
	options := untaggedOptions
	if s.tagged {
		options = taggedOptions
	}
	rest, err := s.codec.Decode(enveloped, &work.envelope, options...)
	if err != nil {
		return nil, libraryError(err)
	}
	if len(rest) > 0 {
		return nil, fmt.Errorf("%d bytes follow the end of the record", len(rest))
	}
	return s.appendJSON(dst, s.root, work.envelope[1]), nil
}

// appendJSON appends a value that the library has decoded. The library's own JSON has decimals as
// bytes, times as numbers and maps in random order, and tags either all unions or none.
func (s *Schema) appendJSON(dst []byte, n *node, value any) []byte {
	if value != nil && n.kind == union {
		return s.appendUnion(dst, n, value)
	}
	switch v := value.(type) {
	case bool:
		return strconv.AppendBool(dst, v)
	case int32:
		return strconv.AppendInt(dst, int64(v), 10)
	case int64:
		return strconv.AppendInt(dst, v, 10)
	case float32:
		return appendFloat(dst, float64(v), 32)
	case float64:
		return appendFloat(dst, v, 64)
	case string:
		return jsonvalue.AppendString(dst, []byte(v))
	case []byte: // one character per byte, as in Avro's JSON encoding
		dst = append(dst, '"')
		for _, b := range v {
			dst = jsonvalue.AppendRune(dst, rune(b))
		}
		return append(dst, '"')
	case *big.Rat:
		return append(dst, v.FloatString(n.Scale)...)
	case time.Time:
		return n.clock.appendJSON(dst, v)
	case time.Duration:
		return n.clock.appendTimeOfDay(dst, v)
	case [16]byte:
		return jsonvalue.AppendString(dst, []byte(uuid.UUID(v).String()))
	case []any:
		return appendList(dst, "[]", len(v), func(dst []byte, i int) []byte { return s.appendJSON(dst, n.element, v[i]) })
	case library.ArrayRecord:
		return appendList(dst, "{}", len(v), func(dst []byte, i int) []byte { return s.appendField(dst, &n.fields[i], v[i]) })
	case map[string]any:
		return s.appendObject(dst, n, v)
	}
	return append(dst, "null"...)
}

func appendList(dst []byte, brackets string, length int, appendItem func(dst []byte, i int) []byte) []byte {
	dst = append(dst, brackets[0])
	for i := range length {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = appendItem(dst, i)
	}
	return append(dst, brackets[1])
}

func (s *Schema) appendField(dst []byte, f *field, value any) []byte {
	return s.appendJSON(append(dst, f.key...), f.typ, value)
}

func (s *Schema) appendObject(dst []byte, n *node, object map[string]any) []byte {
	if n.kind == record {
		return appendList(dst, "{}", len(n.fields), func(dst []byte, i int) []byte {
			return s.appendField(dst, &n.fields[i], object[n.fields[i].name])
		})
	}
	keys := slices.Sorted(maps.Keys(object))
	return appendList(dst, "{}", len(keys), func(dst []byte, i int) []byte {
		return s.appendJSON(append(jsonvalue.AppendString(dst, []byte(keys[i])), ':'), n.element, object[keys[i]])
	})
}

// appendUnion appends a value other than null.
func (s *Schema) appendUnion(dst []byte, n *node, value any) []byte {
	branch := n.branches[0]
	if s.tagged {
		wrapper, _ := value.(map[string]any)
		for tag, inner := range wrapper {
			branch, value = n.byLibraryTag[tag], inner
		}
	} else if branch.kind == null {
		branch = n.branches[1]
	}
	if n.isOptional() {
		return s.appendJSON(dst, branch, value)
	}
	dst = append(jsonvalue.AppendString(append(dst, '{'), []byte(branch.tag())), ':')
	return append(s.appendJSON(dst, branch, value), '}')
}

func appendFloat(dst []byte, v float64, bits int) []byte {
	switch size := math.Abs(v); {
	case math.IsNaN(v):
		return append(dst, `"NaN"`...)
	case math.IsInf(v, 1):
		return append(dst, `"Infinity"`...)
	case math.IsInf(v, -1):
		return append(dst, `"-Infinity"`...)
	case size != 0 && size < 1e-6, size >= 1e21:
		return strconv.AppendFloat(dst, v, 'e', -1, bits)
	}
	return strconv.AppendFloat(dst, v, 'f', -1, bits)
}
