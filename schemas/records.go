// SPDX-License-Identifier: Apache-2.0

package schemas

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"uuid"

	"margay.dev/schemas/internal/format"
	"margay.dev/schemas/internal/format/jsonvalue"
)

// The headers that hold a schema's id, if a serializer does not put it in front of the data.
const (
	KeyHeader   = "__key_schema_id"
	ValueHeader = "__value_schema_id"
)

// An id starts with a byte that gives its kind.
const (
	magicNumber = 0 // a big-endian int32 follows
	magicGUID   = 1 // 16 bytes follow
	prefixSize  = 5
)

// GUID is a schema's global id.
type GUID [16]byte

// ParseGUID parses the form that [GUID.String] returns, in any case.
func ParseGUID(text string) (GUID, error) {
	id, err := uuid.Parse(text)
	if err != nil || len(text) != format.UUIDLength {
		return GUID{}, fmt.Errorf("%.40q is not a GUID", text)
	}
	return GUID(id), nil
}

// String returns the GUID in the usual groups of 8, 4, 4, 4 and 12 hexadecimal digits.
func (g GUID) String() string { return uuid.UUID(g).String() }

// ID names a schema by its number or by its GUID. The other field is zero.
type ID struct {
	Number int32
	GUID   GUID
}

// IsGUID reports whether the id is a GUID.
func (id ID) IsGUID() bool { return id.GUID != GUID{} }

// String returns the id as it appears in a registry's URL.
func (id ID) String() string {
	if id.IsGUID() {
		return id.GUID.String()
	}
	return strconv.Itoa(int(id.Number))
}

// Frame is a key or a value whose schema is known. It refers to the arguments of [Unframe].
type Frame struct {
	ID ID

	// Protobuf's message indexes follow the id, wherever that is.
	afterID  []byte
	inHeader bool
	data     []byte
}

// ErrNoID means that a key or a value names no schema.
var ErrNoID = errors.New("no schema id")

// Unframe finds the schema's id of a key or a value. The argument header is the value of the
// record's last [KeyHeader] or [ValueHeader]. If it is empty, data must start with the id, or the
// error is [ErrNoID].
func Unframe(data, header []byte) (Frame, error) {
	if len(header) == 0 {
		// No serializer puts a GUID in front of the data, and much plain data starts with a 1.
		if number := readNumber(data); number > 0 {
			return Frame{ID: ID{Number: number}, afterID: data[prefixSize:], data: data[prefixSize:]}, nil
		}
		return Frame{}, ErrNoID
	}
	frame := Frame{inHeader: true, data: data}
	if number := readNumber(header); number > 0 {
		frame.ID.Number, frame.afterID = number, header[prefixSize:]
	} else if header[0] == magicGUID && len(header) > len(GUID{}) {
		frame.ID.GUID, frame.afterID = GUID(header[1:]), header[1+len(GUID{}):]
	}
	if frame.ID == (ID{}) {
		return Frame{}, errors.New("the header with the schema's id is malformed")
	}
	return frame, nil
}

// readNumber returns a positive number if data starts with a numeric id.
func readNumber(data []byte) int32 {
	if len(data) < prefixSize || data[0] != magicNumber {
		return 0
	}
	return int32(binary.BigEndian.Uint32(data[1:]))
}

// Decode appends the frame's record to dst as one line of JSON, in which all control characters are
// escaped. On an error it returns dst.
//
// The JSON may take 256 KiB plus 256 times the record's size, and at most [MaxDecoded] bytes. A
// record of a JSON Schema is not validated. A Protobuf Any whose type the schema lacks keeps its
// content in base64, in the member undecoded_bytes.
func (s *Schema) Decode(dst []byte, frame Frame) ([]byte, error) {
	limit := min(256<<10+256*min(len(frame.data), MaxDecoded/256), MaxDecoded)
	out, err := s.decode(dst, frame, limit)
	if err == nil && len(out)-len(dst) > limit {
		err = format.ErrTooLarge
	}
	if err != nil {
		return dst, printable(err)
	}
	return out, nil
}

func (s *Schema) decode(dst []byte, frame Frame, limit int) ([]byte, error) {
	switch {
	case len(frame.data) > MaxDecoded:
		return nil, format.ErrTooLarge
	case s.avro != nil:
		return avroOf(s).Decode(dst, frame.data, limit)
	case s.protobuf != nil:
		return s.protobuf.Decode(dst, frame.afterID, frame.data, frame.inHeader, limit)
	}
	if err := jsonvalue.Check(frame.data, format.MaxValueDepth); err != nil {
		return nil, err
	}
	return jsonvalue.AppendLine(dst, frame.data), nil
}

// Encode converts a JSON document of at most [MaxDecoded] bytes to a key or value that starts with
// the given id. It accepts what [Schema.Decode] writes, and equal documents give equal bytes in
// Avro and Protobuf. An error names the path or position of the cause.
//
// For Protobuf, message is the full or short name of the record's type, or "" for the schema's first
// message. For the other formats it must be "".
func (s *Schema) Encode(id int32, message string, text []byte) ([]byte, error) {
	out := binary.BigEndian.AppendUint32([]byte{magicNumber}, uint32(id))
	var err error
	switch {
	case len(text) > MaxDecoded:
		err = fmt.Errorf("the JSON has %d bytes, and the limit is %d", len(text), MaxDecoded)
	case s.protobuf != nil:
		out, err = s.protobuf.Encode(out, message, text)
	case message != "":
		err = fmt.Errorf("only a Protobuf schema has messages, and this one is %s", s.format)
	case s.avro != nil:
		out, err = avroOf(s).Encode(out, text)
	default:
		out, err = s.json.Encode(out, text)
	}
	if err != nil {
		return nil, printable(err)
	}
	return out, nil
}
