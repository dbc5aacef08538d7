// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

	"margay.dev/wire/code"
)

// Hello is the client's first frame on the control lane.
type Hello struct {
	VersionMin, VersionMax uint16
	Features               Features
	// Client names the library and its version, for logs and for the list of connections.
	Client string
}

// Type returns TypeHello.
func (*Hello) Type() Type { return TypeHello }

// Size returns the size of the body.
func (f *Hello) Size() int { return 12 + stringSize(f.Client) }

// Append appends the body.
func (f *Hello) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint16(dst, f.VersionMin)
	dst = binary.LittleEndian.AppendUint16(dst, f.VersionMax)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(f.Features))
	return appendString(dst, f.Client)
}

// Parse reads the body.
func (f *Hello) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeHello}
	f.VersionMin = c.u16()
	f.VersionMax = c.u16()
	f.Features = Features(c.u64())
	f.Client = c.string()
	if f.VersionMin > f.VersionMax {
		c.fail(ErrValue)
	}
	return c.done()
}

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

// Check returns a fatal error if the broker is too old. The [Hello] must have offered [CommonFeatures].
func (f *HelloOk) Check() error {
	if !f.Features.Has(FeatureHeldKeys) { // release 0.14 withholds the other bit if it forwards publishes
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

// Features is the bit set that Hello and HelloOk exchange. A bit selects a behavior, or announces a request that
// the previous release lacks. Feature bits are separate from frame flags, which describe a body's layout. A client
// sends no request whose feature the broker did not advertise.
type Features uint64

// Never reuse a number: every bit below 60 is taken or retired.
const (
	// FeatureRouting: the client sends each request to the shard's leader, so the broker forwards none. Only the
	// brokers of a cluster accept it. They then take FlagShard of CursorList and CursorDelete.
	FeatureRouting Features = 1 << 9
	// FeatureGroupChanges: the broker may send GroupChanged, and Messages with FlagOffer.
	FeatureGroupChanges Features = 1 << 11
	// FeatureKafkaProducers: FlagEpoch of Publish, FlagEarliest of Published, and keys and headers that
	// are as large as their record may be.
	FeatureKafkaProducers Features = 1 << 22
	// FeatureWaiting: the broker may send Waiting, and applies no publish's timeout in a replicated log.
	FeatureWaiting Features = 1 << 30
	// FeatureSuspension: if the token is revoked or expires, the connection stays open. The broker sends
	// a Goodbye with the code unauthenticated, ends the subscriptions, and refuses new requests until the
	// next Auth. It grants this only to clients in its own process.
	FeatureSuspension Features = 1 << 44
	// FeatureStarts: FlagStartWindow of Flow. The broker may send Messages with FlagPrefetched and FlagOnDemand.
	FeatureStarts Features = 1 << 46
	// FeatureBatchConsumer: the client's consumers take messages in batches, and may fail a whole batch because
	// of one message. The broker grants this only to clients in its own process.
	FeatureBatchConsumer Features = 1 << 47
	// FeatureRefusals: [Publish.Passable], and [code.Details.Refused] for keys that do not fit in a cache.
	FeatureRefusals Features = 1 << 60
	// FeatureHeldKeys: the broker may report [HeldKeys].
	FeatureHeldKeys Features = 1 << 61
)

// CommonFeatures are those that every supported peer has, so no code branches on them. Each Hello offers them, and
// a broker agrees to them, because release 0.14 reads both bits.
const CommonFeatures = FeatureRefusals | FeatureHeldKeys

// Has reports whether every feature of want is in the set.
func (f Features) Has(want Features) bool { return f&want == want }

// Outdated reports whether a Hello is from a release before 0.14, which cannot read every frame.
func (f Features) Outdated() bool {
	const (
		streams = 1 << 0                // every outdated client has this bit
		retired = 0x0baf_04ff_9f82_a5ff // release 0.14 offers all of these in each Hello, and later ones none
	)
	switch {
	case !f.Has(streams):
		return false
	case !f.Has(retired):
		return true
	default: // the links between servers of release 0.14 offer neither of these bits
		return f.Has(FeatureStarts) && !f.Has(FeatureHeldKeys)
	}
}

// Auth carries a token on the control lane: once after Hello, and again before it expires.
type Auth struct {
	Token string
}

// Type returns TypeAuth.
func (*Auth) Type() Type { return TypeAuth }

// Size returns the size of the body.
func (f *Auth) Size() int { return stringSize(f.Token) }

// Append appends the body.
func (f *Auth) Append(dst []byte) []byte { return appendString(dst, f.Token) }

// Parse reads the body.
func (f *Auth) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeAuth}
	f.Token = c.string()
	return c.done()
}

// AuthOk is the response to [Auth].
type AuthOk struct {
	// Expires is when the token expires, in Unix microseconds. The connection then closes unless a
	// newer token was accepted.
	Expires int64
	Subject string
}

// Type returns TypeAuthOk.
func (*AuthOk) Type() Type { return TypeAuthOk }

// Size returns the size of the body.
func (f *AuthOk) Size() int { return 8 + stringSize(f.Subject) }

// Append appends the body.
func (f *AuthOk) Append(dst []byte) []byte {
	return appendString(binary.LittleEndian.AppendUint64(dst, uint64(f.Expires)), f.Subject)
}

// Parse reads the body.
func (f *AuthOk) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeAuthOk}
	f.Expires = int64(c.u64())
	f.Subject = c.string()
	return c.done()
}

// Ping asks for a Pong, on any lane.
type Ping struct{}

// Pong is the response to [Ping].
type Pong struct{}

// Type returns TypePing.
func (*Ping) Type() Type { return TypePing }

// Size returns 0: there is no body.
func (*Ping) Size() int { return 0 }

// Append appends nothing.
func (*Ping) Append(dst []byte) []byte { return dst }

// Parse accepts an empty body.
func (*Ping) Parse(body []byte) error { return parseEmpty(TypePing, body) }

// Type returns TypePong.
func (*Pong) Type() Type { return TypePong }

// Size returns 0: there is no body.
func (*Pong) Size() int { return 0 }

// Append appends nothing.
func (*Pong) Append(dst []byte) []byte { return dst }

// Parse accepts an empty body.
func (*Pong) Parse(body []byte) error { return parseEmpty(TypePong, body) }

func parseEmpty(t Type, body []byte) error {
	c := cursor{body: body, typ: t}
	return c.done()
}

// Goodbye tells the client on the control lane that its connection is being drained: open no more
// lanes on it, and connect elsewhere or later.
type Goodbye struct {
	Code    code.Code
	Message string
}

// Type returns TypeGoodbye.
func (*Goodbye) Type() Type { return TypeGoodbye }

// Size returns the size of the body.
func (f *Goodbye) Size() int { return 2 + stringSize(f.Message) }

// Append appends the body.
func (f *Goodbye) Append(dst []byte) []byte {
	return appendString(binary.LittleEndian.AppendUint16(dst, uint16(f.Code)), f.Message)
}

// Parse reads the body.
func (f *Goodbye) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeGoodbye}
	f.Code = code.Code(c.u16())
	f.Message = c.string()
	return c.done()
}

// MaxConnectionInfos is the largest number of connections in one response.
const MaxConnectionInfos = 1000

// ConnectionList asks a broker for its authenticated client connections, in order of ID. The
// response is [Connections].
type ConnectionList struct {
	Tenant string // empty for all tenants
	After  string // only greater IDs are listed
	Limit  uint32 // 1 to MaxConnectionInfos
}

// Type returns TypeConnectionList.
func (*ConnectionList) Type() Type { return TypeConnectionList }

// Size returns the size of the body.
func (f *ConnectionList) Size() int { return stringSize(f.Tenant) + stringSize(f.After) + 4 }

// Append appends the body.
func (f *ConnectionList) Append(dst []byte) []byte {
	return binary.LittleEndian.AppendUint32(appendString(appendString(dst, f.Tenant), f.After), f.Limit)
}

// Parse reads the body.
func (f *ConnectionList) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeConnectionList}
	f.Tenant, f.After = c.nameOrNone(), c.nameOrNone()
	f.Limit = uint32(c.within(uint64(c.u32()), 1, MaxConnectionInfos))
	return c.done()
}

// Connections is the response to [ConnectionList].
type Connections struct {
	Connections []ConnectionInfo
}

// ConnectionInfo describes a client connection.
type ConnectionInfo struct {
	ID              string // as in the broker's log
	Tenant, Subject string // from the token
	Remote          string // host:port
	Client          string // from Hello
	Connected       int64  // Unix microseconds
	Subscriptions   uint32 // lanes with a subscription, watches or a consumer
	PublishedBytes  uint64 // received in publishes, including refused ones
}

const connectionNumbers = 8 + 4 + 8

func (x *ConnectionInfo) texts() [5]string {
	return [5]string{x.ID, x.Tenant, x.Subject, x.Remote, x.Client}
}

// Type returns TypeConnections.
func (*Connections) Type() Type { return TypeConnections }

// Size returns the size of the body.
func (f *Connections) Size() int {
	n := 4 + len(f.Connections)*connectionNumbers
	for i := range f.Connections {
		for _, s := range f.Connections[i].texts() {
			n += stringSize(s)
		}
	}
	return n
}

// Append appends the body.
func (f *Connections) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Connections)))
	for i := range f.Connections {
		x := &f.Connections[i]
		for _, s := range x.texts() {
			dst = appendString(dst, s)
		}
		dst = binary.LittleEndian.AppendUint64(dst, uint64(x.Connected))
		dst = binary.LittleEndian.AppendUint32(dst, x.Subscriptions)
		dst = binary.LittleEndian.AppendUint64(dst, x.PublishedBytes)
	}
	return dst
}

// Parse reads the body.
func (f *Connections) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeConnections}
	f.Connections = f.Connections[:0]
	for n := c.count(6 + connectionNumbers); n > 0 && c.err == nil; n-- {
		f.Connections = append(f.Connections, ConnectionInfo{
			ID: c.name(), Tenant: c.string(), Subject: c.string(), Remote: c.string(), Client: c.string(),
			Connected: int64(c.u64()), Subscriptions: c.u32(), PublishedBytes: c.u64(),
		})
	}
	return c.done()
}

// ConnectionClose asks a broker to close a client connection. The response is [Done].
type ConnectionClose struct {
	Tenant string // tenant that the connection must belong to; empty for any
	ID     string
}

// Type returns TypeConnectionClose.
func (*ConnectionClose) Type() Type { return TypeConnectionClose }

// Size returns the size of the body.
func (f *ConnectionClose) Size() int { return stringSize(f.Tenant) + stringSize(f.ID) }

// Append appends the body.
func (f *ConnectionClose) Append(dst []byte) []byte {
	return appendString(appendString(dst, f.Tenant), f.ID)
}

// Parse reads the body.
func (f *ConnectionClose) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeConnectionClose}
	f.Tenant, f.ID = c.nameOrNone(), c.name()
	return c.done()
}
