// SPDX-License-Identifier: Apache-2.0

package wire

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
)

// RetiredFeatures are the bits of requests and fields that every peer has. Each Hello offers them, and a broker
// agrees to them. They are 0-8, 10, 13, 15, 17, 23-28, 31-39, 42, 48-51, 53, 55-57 and 59.
//
// Release 0.13 reads this; delete it in the next release.
const RetiredFeatures Features = 0x0baf_04ff_9f82_a5ff

// Has reports whether every feature of want is in the set.
func (f Features) Has(want Features) bool { return f&want == want }

// Outdated reports whether a peer has only some of [RetiredFeatures], and so cannot read every frame. A peer
// with none of them is not outdated: it has stopped sending them, or uses neither streams nor queues.
func (f Features) Outdated() bool {
	const streams = 1 << 0 // every outdated client and broker has this bit
	return f.Has(streams) && !f.Has(RetiredFeatures)
}
