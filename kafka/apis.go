// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
)

// api describes one kind of request.
type api struct {
	minVersion, maxVersion int16
	// maxSize limits the request's bytes. Decoding multiplies them; see decodeFactor.
	maxSize int
	// handle returns the response, without a version. It runs after the connection's earlier requests
	// have their responses, and may wait. Its context ends when the connection closes. It is nil for
	// the requests that the connection's reader serves itself.
	handle func(*conn, context.Context, kmsg.Request) kmsg.Response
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
		kmsg.Produce.Int16():          {maxVersion: 9, maxSize: produceRequest},
	}
	register(m, 0, 12, largeRequest, (*conn).metadata)
	register(m, 0, 0, smallRequest, (*conn).describeCluster)
	register(m, 4, 15, largeRequest, (*conn).fetch)
	register(m, 1, 8, largeRequest, (*conn).listPositions)
	register(m, 0, 4, largeRequest, (*conn).offsetForLeaderEpoch)
	register(m, 0, 4, smallRequest, (*conn).initProducerID)

	registerGroups(m)
	registerTransactions(m)

	registerAdmin(m)
	register(m, 0, 2, mediumRequest, (*conn).deleteRecords)
	return m
}

// register adds the handler of the request type R.
func register[R kmsg.Request](m map[int16]api, minVersion, maxVersion int16, maxSize int, handle func(*conn, context.Context, R) kmsg.Response) {
	var request R
	m[request.Key()] = api{minVersion, maxVersion, maxSize, func(c *conn, ctx context.Context, r kmsg.Request) kmsg.Response {
		return handle(c, ctx, r.(R))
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
