// SPDX-License-Identifier: Apache-2.0

package wire

// Features is the bit set that Hello and HelloOk exchange to agree on the available requests.
// Feature bits are separate from frame flags, which describe a body's layout. A client sends no
// request whose feature the broker did not advertise.
type Features uint64

const (
	// FeatureStreams: Lookup, Offsets, Publish and Subscribe.
	FeatureStreams Features = 1 << 0
	// FeatureFilters: filters of a Subscribe, and DeliverSlice.
	FeatureFilters Features = 1 << 1
	// FeatureCursors: durable subscriptions with Commit, CursorList and CursorDelete.
	FeatureCursors Features = 1 << 2
	// FeatureConditions: conditions of a Publish.
	FeatureConditions Features = 1 << 3
	// FeatureDedup: batches with a dedup id, and ProducerState.
	FeatureDedup Features = 1 << 4
	// FeaturePresence: SetLast and ClearLast.
	FeaturePresence Features = 1 << 5
	// FeatureTrim: Trim.
	FeatureTrim Features = 1 << 6
	// FeatureCaches: Get, List, Count and Watch, derived records of a Publish, and the key settings
	// in LogInfo.
	FeatureCaches Features = 1 << 7
	// FeatureQueues: Consume and the other frames on its lane, GroupCommand, GroupQuery and Browse;
	// batches with a settlement or a priority, and KeepUnsettled.
	FeatureQueues Features = 1 << 8
	// FeatureRouting: Follow, and FlagShard of CursorList and CursorDelete. A client that offers it
	// sends each request to the shard's leader. Only the brokers of a cluster accept it.
	FeatureRouting Features = 1 << 9
	// FeatureProducerClose: ProducerClose.
	FeatureProducerClose Features = 1 << 10
	// FeatureGroupChanges: the broker may send GroupChanged, and Messages with FlagOffer.
	FeatureGroupChanges Features = 1 << 11
	// FeatureConnections: ConnectionList and ConnectionClose.
	FeatureConnections Features = 1 << 12
	// FeatureShardState: FlagGenerations of Publish and FlagState of Watched.
	FeatureShardState Features = 1 << 13
	// FeatureHolders: FlagHolder of Subscribe.
	FeatureHolders Features = 1 << 15
	// FeaturePartitioner: FlagPartitioner of LogInfo. A client without it cannot look up a log whose
	// keys are placed by another hash than XXH64.
	FeaturePartitioner Features = 1 << 17
	// FeatureFiveRetries: only a producer's last five batches count as retries, as in Kafka. An
	// older sequence is out of order.
	FeatureFiveRetries Features = 1 << 18
	// FeatureKafkaProducers: FlagEpoch of Publish, FlagEarliest of Published, and keys and headers that
	// are as large as their record may be.
	FeatureKafkaProducers Features = 1 << 22
	// FeatureScattered: Scatter, Survey, GetNewest and ListNewest.
	FeatureScattered Features = 1 << 23
	// FeatureGrowth: FlagFirstShards of LogInfo, FlagShardCount of Newest, and Follow at a single node.
	// A client that offers it notices added shards. Any other cannot use a stream that has grown.
	FeatureGrowth Features = 1 << 24
	// FeatureStagedTimes: FlagStagedTimes of Newest.
	FeatureStagedTimes Features = 1 << 25
	// FeaturePostpone: SettlePostpone.
	FeaturePostpone Features = 1 << 26
	// FeatureSchedules: ScheduleCommand and ScheduleQuery.
	FeatureSchedules Features = 1 << 27
	// FeatureLoss: FindLoss and AcceptLoss.
	FeatureLoss Features = 1 << 28
	// FeatureWaiting: the broker may send Waiting, and applies no publish's timeout in a replicated log.
	FeatureWaiting Features = 1 << 30
	// FeatureGroupFilters: the filter in a group's settings, and FlagUnmatched of GroupInfos.
	FeatureGroupFilters Features = 1 << 31
	// FeatureCalls: Call, AwaitCall and SettleReply.
	FeatureCalls Features = 1 << 32
	// FeatureForks: the broker may send Consumed with FlagForks.
	FeatureForks Features = 1 << 33
	// FeatureErrorReplies: a settlement and a call's outcome may be a worker's error.
	FeatureErrorReplies Features = 1 << 34
	// FeatureTemporaryGroups: a group's settings may have a time after which it is deleted, and the broker
	// may send Consumed with FlagTemporary.
	FeatureTemporaryGroups Features = 1 << 35
	// FeatureCallDeadlines: [CallSettings.Deadlines].
	FeatureCallDeadlines Features = 1 << 36
	// FeaturePrefetch: FlagByteLimit of Flow. The broker may send ShardTime, and Messages with FlagExpiries.
	FeaturePrefetch Features = 1 << 37
	// FeatureDropped: the broker may send GroupInfos with FlagDropped.
	FeatureDropped Features = 1 << 38
	// FeatureCount: FlagCount of GroupQuery, and FlagCounted of GroupInfos.
	FeatureCount Features = 1 << 39
	// FeatureResponseLimits: ResponseLimit. On its lane, the broker may send Oversized and GotSmall.
	FeatureResponseLimits Features = 1 << 42
	// FeatureSuspension: if the token is revoked or expires, the connection stays open. The broker sends
	// a Goodbye with the code unauthenticated, ends the subscriptions, and refuses new requests until the
	// next Auth. It grants this only to clients in its own process.
	FeatureSuspension Features = 1 << 44
	// FeatureImport: Import.
	FeatureImport Features = 1 << 45
	// FeatureStarts: FlagStartWindow of Flow. The broker may send Messages with FlagPrefetched and FlagOnDemand.
	FeatureStarts Features = 1 << 46
	// FeatureBatchConsumer: the client's consumers take messages in batches, and may fail a whole batch because
	// of one message. The broker grants this only to clients in its own process.
	FeatureBatchConsumer Features = 1 << 47
	// FeaturePartialUpdates: [GroupCommand.Keep] and [ScheduleCommand.Keep].
	FeaturePartialUpdates Features = 1 << 48
	// FeatureQuietLanes: the broker omits a [Progress] that repeats the previous one of its lane and shard,
	// and sends that of a consumer without messages only once a minute.
	FeatureQuietLanes Features = 1 << 49
	// FeatureInitialTTL: [OpAddInitialTTL].
	FeatureInitialTTL Features = 1 << 50
	// FeatureThrottles: the throttle in a group's settings, and [GroupInfo.Throttled].
	FeatureThrottles Features = 1 << 51
	// FeatureCredit: FlagCredit of Subscribe, and [Credit].
	FeatureCredit Features = 1 << 53
	// FeatureStrictStarts: FlagStrictStarts of Consume.
	FeatureStrictStarts Features = 1 << 55
	// FeatureLongestFirst: FlagLongestFirst of Browse, and [BrowsedMessage.At] for a message in flight.
	FeatureLongestFirst Features = 1 << 56
	// FeatureRouteChanges: the broker may send RouteChanges.
	FeatureRouteChanges Features = 1 << 57
	// FeatureCapacity: FlagCapacity of Flow. The broker may send Messages with FlagThrottled.
	FeatureCapacity Features = 1 << 59
)

// AllFeatures is the set that every broker serves. It excludes [FeatureRouting] and later bits.
const AllFeatures = FeatureStreams | FeatureFilters | FeatureCursors | FeatureConditions | FeatureDedup |
	FeaturePresence | FeatureTrim | FeatureCaches | FeatureQueues

// Has reports whether every feature of want is in the set.
func (f Features) Has(want Features) bool { return f&want == want }
