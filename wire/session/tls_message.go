// SPDX-License-Identifier: Apache-2.0

package session

import (
	"encoding/binary"
	"io"
	"strings"
	"unicode/utf8"

	"margay.dev/wire/code"
)

// A session over TLS consists of several TCP connections: its link, and one for each lane that is
// not on the link.
// docs/formats/frames.md specifies their prefaces and the link's messages.

const (
	prefaceMagic   = 0x53474d4d // the bytes MMGS
	prefaceVersion = 1
	prefaceSize    = 48
	messageSize    = 16
	// maxText limits a message's text, in bytes.
	maxText = 1024
	// maxData limits the bytes of a msgData.
	maxData = 16 << 10
)

// sessionID identifies the session that a lane joins. It is secret, because a lane that joins with
// it inherits the session's authentication.
type sessionID [32]byte

// prefaceKind is the role of a TCP connection.
type prefaceKind byte

const (
	prefaceNew  prefaceKind = 1 // the link of a new session
	prefaceJoin prefaceKind = 2 // a lane of an existing session
	prefaceMove prefaceKind = 3 // the socket for a lane that started on the link
)

// preface is the first data that a client sends on each TCP connection, inside TLS.
type preface struct {
	kind prefaceKind
	id   sessionID
	lane uint64
}

func (p *preface) append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint32(b, prefaceMagic)
	b = append(b, prefaceVersion, byte(p.kind), 0, 0)
	b = append(b, p.id[:]...)
	return binary.LittleEndian.AppendUint64(b, p.lane)
}

func parsePreface(b [prefaceSize]byte) (preface, error) {
	p := preface{kind: prefaceKind(b[5]), id: sessionID(b[8:40]), lane: binary.LittleEndian.Uint64(b[40:])}
	switch {
	case binary.LittleEndian.Uint32(b[:]) != prefaceMagic:
		return p, code.New(code.Protocol, "connection handshake: the peer is not a Margay client (wrong magic number)")
	case b[4] != prefaceVersion:
		return p, code.New(code.Unsupported, "connection handshake: unsupported version %d, want %d", b[4], prefaceVersion)
	case b[6] != 0 || b[7] != 0:
		return p, code.New(code.Protocol, "connection handshake: the reserved bytes are not zero")
	case p.kind < prefaceNew || p.kind > prefaceMove:
		return p, code.New(code.Protocol, "connection handshake: unknown request type %d", p.kind)
	case (p.kind == prefaceNew) != (p.lane == 0):
		return p, code.New(code.Protocol, "connection handshake: request type %d cannot have lane number "+
			"%d; a new session needs 0, and joining one needs a higher number", p.kind, p.lane)
	case p.id == sessionID{}:
		return p, code.New(code.Protocol, "connection handshake: the session id is missing")
	}
	return p, nil
}

// messageKind is the type of a message.
type messageKind byte

const (
	// msgAccepted and msgRefused respond to a preface. When a link is accepted, the lane field
	// holds the lane limit.
	msgAccepted messageKind = 1 + iota
	msgRefused
	// msgAlive is a keepalive. With code 1, it requests one in return; see [sendWindow].
	msgAlive
	// msgReset means that the sender has ended both directions of a lane, and msgStop that it has
	// stopped reading. msgDone means that the lane no longer counts against the server's limit.
	msgReset
	msgStop
	msgDone
	// msgClose ends the session.
	msgClose
	// The rest need [alpnShared]. msgData holds a lane's next bytes, and msgCredit allows as many more as
	// its code field says. msgFinish ends the sender's bytes, and msgMoved continues them on a socket.
	msgData
	msgCredit
	msgFinish
	msgMoved
)

// message is the response to a preface, or a later control message on the link.
type message struct {
	kind messageKind
	code code.Code
	lane uint64
	text string
	data []byte // replaces text in a msgData
}

func (m *message) append(b []byte) []byte {
	text := m.text
	if len(text) > maxText {
		text = text[:maxText]
	}
	text = strings.ToValidUTF8(text, "") // drop a truncated character
	b = append(b, byte(m.kind), 0)
	b = binary.LittleEndian.AppendUint16(b, uint16(m.code))
	b = binary.LittleEndian.AppendUint32(b, uint32(len(text)+len(m.data)))
	b = binary.LittleEndian.AppendUint64(b, m.lane)
	b = append(b, text...)
	return append(b, m.data...)
}

// readMessage reads one message. Its text or data is allocated once its length is known to be small.
func readMessage(r io.Reader) (message, error) {
	var head [messageSize]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return message{}, err
	}
	m := message{
		kind: messageKind(head[0]), code: code.Code(binary.LittleEndian.Uint16(head[2:])),
		lane: binary.LittleEndian.Uint64(head[8:]),
	}
	size := binary.LittleEndian.Uint32(head[4:])
	if head[1] != 0 || !m.sound(size) {
		return m, code.New(code.Protocol, "malformed connection control message with header %x", head)
	}
	if size == 0 {
		return m, nil
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(r, body); err != nil {
		return m, err
	}
	if m.kind == msgData {
		m.data = body
		return m, nil
	}
	if !utf8.Valid(body) {
		return m, code.New(code.Protocol, "the text of a connection control message is not valid UTF-8")
	}
	m.text = string(body)
	return m, nil
}

// sound reports whether the message sets exactly the fields that its kind allows.
func (m *message) sound(text uint32) bool {
	switch m.kind {
	case msgAccepted:
		return m.code == 0 && text == 0
	case msgRefused:
		return m.code != 0 && m.lane == 0 && text <= maxText
	case msgAlive:
		return m.code <= 1 && m.lane == 0 && text == 0
	case msgReset, msgStop:
		return m.lane != 0 && text == 0
	case msgDone, msgFinish, msgMoved:
		return m.code == 0 && m.lane != 0 && text == 0
	case msgClose:
		return m.lane == 0 && text <= maxText
	case msgData:
		return m.code == 0 && m.lane != 0 && text <= maxData
	case msgCredit:
		return m.code != 0 && m.code <= linkWindow && m.lane != 0 && text == 0
	}
	return false
}
