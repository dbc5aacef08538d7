// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

	"margay.dev/wire/code"
)

// Limits are a broker's limits. [HelloOk] carries them so that a client can reject locally what the
// broker would reject.
type Limits struct {
	// Sizes in bytes; MaxHeaderBytes is of all headers of a record together.
	MaxFrame, MaxBatch, MaxRecord, MaxKey, MaxHeaderBytes uint32
	// MaxHeaders is the number of headers of a record.
	MaxHeaders uint16
	// MaxInFlight limits the bytes of a connection's publishes that await a response.
	MaxInFlight uint32
}

// HelloOk is the response to [Hello].
type HelloOk struct {
	Version  uint16
	Features Features
	Limits   Limits
	// KeepAliveMs is the keep-alive interval and IdleMs the idle timeout, in milliseconds.
	KeepAliveMs, IdleMs uint32
	Node, Cluster       string
}

const helloOkFixed = 2 + 8 + 4*4 + 2 + 4 + 4 + 2*4

// Check returns a fatal error if the broker is too old. The [Hello] must have offered [RetiredFeatures].
func (f *HelloOk) Check() error {
	if f.Features.Outdated() {
		return code.New(code.Unsupported, "broker %s is too old for this client: upgrade the broker", f.Node)
	}
	return nil
}

// Type returns TypeHelloOk.
func (*HelloOk) Type() Type { return TypeHelloOk }

// Size returns the size of the body.
func (f *HelloOk) Size() int { return helloOkFixed + stringSize(f.Node) + stringSize(f.Cluster) }

// Append appends the body.
func (f *HelloOk) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint16(dst, f.Version)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(f.Features))
	dst = binary.LittleEndian.AppendUint32(dst, f.Limits.MaxFrame)
	dst = binary.LittleEndian.AppendUint32(dst, f.Limits.MaxBatch)
	dst = binary.LittleEndian.AppendUint32(dst, f.Limits.MaxRecord)
	dst = binary.LittleEndian.AppendUint32(dst, f.Limits.MaxKey)
	dst = binary.LittleEndian.AppendUint16(dst, f.Limits.MaxHeaders)
	dst = binary.LittleEndian.AppendUint32(dst, f.Limits.MaxHeaderBytes)
	dst = binary.LittleEndian.AppendUint32(dst, f.Limits.MaxInFlight)
	dst = binary.LittleEndian.AppendUint32(dst, f.KeepAliveMs)
	dst = binary.LittleEndian.AppendUint32(dst, f.IdleMs)
	dst = appendString(dst, f.Node)
	return appendString(dst, f.Cluster)
}

// Parse reads the body.
func (f *HelloOk) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeHelloOk}
	f.Version = c.u16()
	f.Features = Features(c.u64())
	f.Limits.MaxFrame = c.u32()
	f.Limits.MaxBatch = c.u32()
	f.Limits.MaxRecord = c.u32()
	f.Limits.MaxKey = c.u32()
	f.Limits.MaxHeaders = c.u16()
	f.Limits.MaxHeaderBytes = c.u32()
	f.Limits.MaxInFlight = c.u32()
	f.KeepAliveMs = c.u32()
	f.IdleMs = c.u32()
	f.Node = c.string()
	f.Cluster = c.string()
	return c.done()
}
