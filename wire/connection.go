// SPDX-License-Identifier: Apache-2.0

package wire

import "margay.dev/wire/code"

// A version of the protocol stands for the requests and fields that every peer of that version has, so
// that they need no bit in [Features].
const (
	// Version is the newest version that this build speaks.
	Version = 2
	// version1 has the same frames. Only its feature bits show whether a peer can read all of them.
	// Release 0.14 speaks only this; delete it in the next release.
	version1 = 1
)

// Hello is the client's first frame on the control lane.
type Hello struct {
	VersionMin, VersionMax uint16
	Features               Features
	// Client names the library and its version, for logs and for the list of connections.
	Client string
}

// NewHello returns a Hello that every supported broker accepts. client names the caller in the
// broker's logs.
func NewHello(client string, offered Features) *Hello {
	return &Hello{VersionMin: version1, VersionMax: Version, Features: offered | CommonFeatures, Client: client}
}

// Negotiate returns the newest version that both sides speak, and the offered features that are among
// served. It fails with [code.Unsupported] if the broker cannot serve the client.
func (f *Hello) Negotiate(served Features) (version uint16, agreed Features, err error) {
	version = min(f.VersionMax, Version)
	if version < max(f.VersionMin, version1) {
		return 0, 0, code.New(code.Unsupported, "the client supports protocol versions %d to %d, but this broker supports %d to %d",
			f.VersionMin, f.VersionMax, version1, Version)
	}
	if version == version1 {
		if f.Features.outdated() {
			return 0, 0, code.New(code.Unsupported, "client %.64q is too old for this broker: upgrade the client, or the gateway that it uses", f.Client)
		}
		served |= CommonFeatures
	}
	return version, f.Features & served, nil
}

func (f *Hello) fields(c *codec) *codec {
	c.u16(&f.VersionMin)
	c.u16(&f.VersionMax)
	c.u64((*uint64)(&f.Features))
	c.string(&f.Client)
	c.check(f.VersionMin <= f.VersionMax)
	return c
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

// Check returns a fatal error if the broker is too old. The [Hello] must have come from [NewHello].
func (f *HelloOk) Check() error {
	// Release 0.14 withholds the other common feature if it forwards publishes.
	if f.Version <= version1 && !f.Features.Has(featureHeldKeys) {
		return code.New(code.Unsupported, "broker %s is too old for this client: upgrade the broker", f.Node)
	}
	return nil
}

func (f *HelloOk) fields(c *codec) *codec {
	c.u16(&f.Version)
	c.u64((*uint64)(&f.Features))
	c.u32(&f.Limits.MaxFrame)
	c.u32(&f.Limits.MaxBatch)
	c.u32(&f.Limits.MaxRecord)
	c.u32(&f.Limits.MaxKey)
	c.u16(&f.Limits.MaxHeaders)
	c.u32(&f.Limits.MaxHeaderBytes)
	c.u32(&f.Limits.MaxInFlight)
	c.u32(&f.KeepAliveMs)
	c.u32(&f.IdleMs)
	c.string(&f.Node)
	c.string(&f.Cluster)
	return c
}

// Features is the bit set that Hello and HelloOk exchange. A bit selects a behavior, or announces a request that
// the previous release lacks. Feature bits are separate from frame flags, which describe a body's layout. A client
// sends no request whose feature the broker did not advertise.
type Features uint64

// A new feature may take bit 14, 16, 18 to 21, 29, 40, 41, 43, 45, 52, 54, 58, 62 or 63. The other
// unnamed bits become free when version 1 is deleted, because release 0.14 offers and accepts them.
const (
	// FeatureRouting: the client sends each request to the shard's leader, so the broker forwards none. Only the
	// brokers of a cluster accept it. They then take FlagShard of CursorList and CursorDelete.
	FeatureRouting Features = 1 << 9
	// FeatureGroupChanges: the broker may send GroupChanged, and Messages with FlagOffer.
	FeatureGroupChanges Features = 1 << 11
	// FeatureIndependent: [Publish.Independent], and batches with several dedup ids. It needs format version 10.
	// If the version rises after the handshake, the broker sends another [HelloOk] on each lane with a [Follow].
	FeatureIndependent Features = 1 << 12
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
)

// Version 2 stands for these features. Every supported peer has them, so no frame's handling depends on
// them. Release 0.14 reads both bits; delete them in the next release.
const (
	featureRefusals Features = 1 << 60 // [Publish.Passable], and [code.Details.Refused] for a full cache
	featureHeldKeys Features = 1 << 61 // the broker may report [HeldKeys]

	// CommonFeatures are offered in each [NewHello], and accepted only in version 1.
	CommonFeatures = featureRefusals | featureHeldKeys
)

// Has reports whether every feature of want is in the set.
func (f Features) Has(want Features) bool { return f&want == want }

// outdated reports whether a Hello of version 1 is from a release before 0.14, which cannot read every frame.
func (f Features) outdated() bool {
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
		return f.Has(FeatureStarts) && !f.Has(featureHeldKeys)
	}
}

// Auth carries a token on the control lane: once after Hello, and again before it expires.
type Auth struct {
	Token string
}

func (f *Auth) fields(c *codec) *codec {
	c.string(&f.Token)
	return c
}

// AuthOk is the response to [Auth].
type AuthOk struct {
	// Expires is when the token expires, in Unix microseconds. The connection then closes unless a
	// newer token was accepted.
	Expires int64
	Subject string
}

func (f *AuthOk) fields(c *codec) *codec {
	c.i64(&f.Expires)
	c.string(&f.Subject)
	return c
}

// Ping asks for a Pong, on any lane.
type Ping struct{}

// Pong is the response to [Ping].
type Pong struct{}

// Goodbye tells the client on the control lane that its connection is being drained: open no more
// lanes on it, and connect elsewhere or later.
type Goodbye struct {
	Code    code.Code
	Message string
}

func (f *Goodbye) fields(c *codec) *codec {
	c.code(&f.Code)
	c.string(&f.Message)
	return c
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

func (f *ConnectionList) fields(c *codec) *codec {
	c.nameOrNone(&f.Tenant)
	c.nameOrNone(&f.After)
	c.u32Within(&f.Limit, 1, MaxConnectionInfos)
	return c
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

const minConnectionInfo = 2 + 4*1 + 8 + 4 + 8

func (f *Connections) fields(c *codec) *codec {
	for i := range list(c, &f.Connections, minConnectionInfo, unbounded) {
		x := &f.Connections[i]
		c.name(&x.ID)
		c.string(&x.Tenant)
		c.string(&x.Subject)
		c.string(&x.Remote)
		c.string(&x.Client)
		c.i64(&x.Connected)
		c.u32(&x.Subscriptions)
		c.u64(&x.PublishedBytes)
	}
	return c
}

// ConnectionClose asks a broker to close a client connection. The response is [Done].
type ConnectionClose struct {
	Tenant string // tenant that the connection must belong to; empty for any
	ID     string
}

func (f *ConnectionClose) fields(c *codec) *codec {
	c.nameOrNone(&f.Tenant)
	c.name(&f.ID)
	return c
}
