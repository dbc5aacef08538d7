// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/admin"
	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/fetch"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupapi"
	"margay.dev/kafka/internal/metadata"
	"margay.dev/kafka/internal/shareapi"
	"margay.dev/kafka/internal/sharefetch"
	"margay.dev/kafka/internal/txnapi"
	"margay.dev/wire/control"
)

// api describes one kind of request.
type api struct {
	minVersion, maxVersion int16
	// maxSize limits the request's encoded bytes. Decoded, it takes up to decodeFactor times as much.
	maxSize int
	// handle returns the response, without a version. It runs after the connection's earlier requests
	// have their responses, and may wait. Its context ends when the connection closes. It is nil for
	// the requests that the connection's reader serves itself.
	handle func(*handlers, context.Context, kmsg.Request) kmsg.Response
}

// Limits of request sizes.
const (
	smallRequest   = 64 << 10 // also the limit for every request before the login
	mediumRequest  = 256 << 10
	largeRequest   = 1 << 20
	produceRequest = 100 << 20 // Kafka's default, which clients assume
)

// newAPIs lists the supported requests by key. The maximum versions are at least those of Kafka 3.6,
// which brokers claim to be, because some clients choose versions by release and never ask. The
// minimum versions matter too: older releases of librdkafka detect features by exact versions, and
// compress only if Produce starts at version 0.
func newAPIs() map[int16]api {
	m := map[int16]api{
		kmsg.ApiVersions.Int16():      {maxVersion: 3, maxSize: smallRequest},
		kmsg.SASLHandshake.Int16():    {maxVersion: 1, maxSize: smallRequest},
		kmsg.SASLAuthenticate.Int16(): {maxVersion: 2, maxSize: smallRequest},
		kmsg.Produce.Int16():          {maxVersion: 9, maxSize: produceRequest}, // see [conn.produce]
	}

	fetcherOf := func(h *handlers) *fetch.Fetcher { return h.fetcher }
	register(m, fetcherOf, 4, 15, largeRequest, (*fetch.Fetcher).Fetch)
	register(m, fetcherOf, 1, 8, largeRequest, (*fetch.Fetcher).ListOffsets)
	register(m, fetcherOf, 0, 4, largeRequest, (*fetch.Fetcher).OffsetForLeaderEpoch)

	sessionOf := func(h *handlers) *sharefetch.Handler { return h.shares }
	register(m, sessionOf, 1, 2, largeRequest, (*sharefetch.Handler).ShareFetch)
	register(m, sessionOf, 1, 2, largeRequest, (*sharefetch.Handler).ShareAcknowledge)

	metadataOf := func(h *handlers) *metadata.Handler { return h.metadata }
	register(m, metadataOf, 0, 12, largeRequest, (*metadata.Handler).Metadata)
	register(m, metadataOf, 0, 0, smallRequest, (*metadata.Handler).DescribeCluster)

	adminOf := func(h *handlers) *admin.Handler { return h.admin }
	register(m, adminOf, 0, 7, mediumRequest, (*admin.Handler).CreateTopics)
	register(m, adminOf, 0, 6, mediumRequest, (*admin.Handler).DeleteTopics)
	register(m, adminOf, 0, 3, mediumRequest, (*admin.Handler).CreatePartitions)
	register(m, adminOf, 0, 2, mediumRequest, (*admin.Handler).DeleteRecords)
	register(m, adminOf, 0, 4, mediumRequest, (*admin.Handler).DescribeConfigs)
	register(m, adminOf, 0, 2, mediumRequest, (*admin.Handler).AlterConfigs)
	register(m, adminOf, 0, 1, mediumRequest, (*admin.Handler).IncrementalAlterConfigs)
	register(m, adminOf, 0, 4, mediumRequest, (*admin.Handler).DescribeLogDirs)
	register(m, adminOf, 0, 3, smallRequest, (*admin.Handler).DescribeACLs)
	register(m, adminOf, 0, 3, mediumRequest, (*admin.Handler).CreateACLs)
	register(m, adminOf, 0, 3, mediumRequest, (*admin.Handler).DeleteACLs)

	// The versions are those of Kafka 3.6, and those that the consumer protocol needs.
	groupsOf := func(h *handlers) *groupapi.Handler { return h.groups }
	register(m, groupsOf, 0, 4, groupListRequest, (*groupapi.Handler).FindCoordinator)
	register(m, groupsOf, 0, 9, largeRequest, (*groupapi.Handler).JoinGroup)
	register(m, groupsOf, 0, 5, largeRequest, (*groupapi.Handler).SyncGroup)
	register(m, groupsOf, 0, 4, smallRequest, (*groupapi.Handler).Heartbeat)
	register(m, groupsOf, 0, 5, largeRequest, (*groupapi.Handler).LeaveGroup)
	register(m, groupsOf, 0, 9, largeRequest, (*groupapi.Handler).OffsetCommit)
	register(m, groupsOf, 0, 9, groupListRequest, (*groupapi.Handler).OffsetFetch)
	register(m, groupsOf, 0, 0, largeRequest, (*groupapi.Handler).OffsetDelete)
	register(m, groupsOf, 0, 5, groupListRequest, (*groupapi.Handler).DescribeGroups)
	register(m, groupsOf, 0, 5, smallRequest, (*groupapi.Handler).ListGroups)
	register(m, groupsOf, 0, 2, groupListRequest, (*groupapi.Handler).DeleteGroups)
	register(m, groupsOf, 0, 1, largeRequest, (*groupapi.Handler).ConsumerGroupHeartbeat)
	register(m, groupsOf, 0, 1, groupListRequest, (*groupapi.Handler).ConsumerGroupDescribe)

	// Version 0 of a member's requests was a preview, which Kafka 4.1 has removed.
	shareGroupsOf := func(h *handlers) *shareapi.Handler { return h.shareGroups }
	register(m, shareGroupsOf, 1, 1, largeRequest, (*shareapi.Handler).ShareGroupHeartbeat)
	register(m, shareGroupsOf, 1, 1, groupListRequest, (*shareapi.Handler).ShareGroupDescribe)
	register(m, shareGroupsOf, 0, 1, groupListRequest, (*shareapi.Handler).DescribeShareGroupOffsets)
	register(m, shareGroupsOf, 0, 0, largeRequest, (*shareapi.Handler).AlterShareGroupOffsets)
	register(m, shareGroupsOf, 0, 0, mediumRequest, (*shareapi.Handler).DeleteShareGroupOffsets)

	// Later versions belong to transaction.version 2 (KIP-890), which librdkafka and Java 3 cannot use.
	transactionsOf := func(h *handlers) *txnapi.Handler { return h.transactions }
	register(m, transactionsOf, 0, 4, smallRequest, (*txnapi.Handler).InitProducerID)
	register(m, transactionsOf, 0, 3, largeRequest, (*txnapi.Handler).AddPartitionsToTxn)
	register(m, transactionsOf, 0, 3, smallRequest, (*txnapi.Handler).AddOffsetsToTxn)
	register(m, transactionsOf, 0, 3, largeRequest, (*txnapi.Handler).TxnOffsetCommit)
	register(m, transactionsOf, 0, 3, smallRequest, (*txnapi.Handler).EndTxn)
	register(m, transactionsOf, 0, 1, mediumRequest, (*txnapi.Handler).ListTransactions)
	register(m, transactionsOf, 0, 0, mediumRequest, (*txnapi.Handler).DescribeTransactions)
	register(m, transactionsOf, 0, 0, mediumRequest, (*txnapi.Handler).DescribeProducers)
	return m
}

// register adds the request type R. Its handler is a method of H, which of selects for a connection.
func register[H any, R kmsg.Request](m map[int16]api, of func(*handlers) H, minVersion, maxVersion int16, maxSize int, handle func(H, context.Context, R) kmsg.Response) {
	var request R
	m[request.Key()] = api{minVersion, maxVersion, maxSize, func(h *handlers, ctx context.Context, r kmsg.Request) kmsg.Response {
		return handle(of(h), ctx, r.(R))
	}}
}

// apiVersions returns the response to ApiVersions. A version that is too new gets version 0 with an
// error, which every client can read.
func (s *Server) apiVersions(version int16) kmsg.Response {
	out := kmsg.NewPtrApiVersionsResponse()
	out.Version = version
	if version > s.apis[out.Key()].maxVersion {
		out.Version, out.ErrorCode = 0, errcode.UnsupportedVersion
	}
	for _, key := range slices.Sorted(maps.Keys(s.apis)) {
		a := s.apis[key]
		out.ApiKeys = append(out.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key, MinVersion: a.minVersion, MaxVersion: a.maxVersion})
	}
	return out
}

// groupListRequest limits the requests that name many groups. It holds all the groups that a tenant
// may have, under the longest names.
const groupListRequest = control.KafkaGroupsShards*coordinator.TenantGroups*(group.MaxName+4) + smallRequest
