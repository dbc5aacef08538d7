// SPDX-License-Identifier: Apache-2.0

package produce

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/link"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// This file sees submitted batches through to their results. It runs on the responder.

const (
	// The pause before a batch of unknown outcome is sent again doubles between these bounds.
	minResendPause = 10 * time.Millisecond
	maxResendPause = 320 * time.Millisecond
	// maxRecovering bounds the partitions of one request that resend their batches at the same time.
	maxRecovering = 256
)

// produced awaits the batches of a request. With acks=0 there is no response, and closing the
// connection is the only way to report a failure.
func (pr *Producer) produced(ctx context.Context, r *kmsg.ProduceRequest, publishes []publish) (kmsg.Response, error) {
	pr.awaitAll(ctx, publishes)
	if slices.ContainsFunc(publishes, func(p publish) bool { return p.failure != nil && p.failure.Code == code.NoLongerOwner }) {
		return nil, protocol.ErrReplaced
	}
	out := kmsg.NewPtrProduceResponse()
	out.Version = r.Version
	for _, asked := range r.Topics {
		t := kmsg.ProduceResponseTopic{Topic: asked.Topic}
		for range asked.Partitions {
			p := &publishes[0]
			publishes = publishes[1:]
			t.Partitions = append(t.Partitions, p.result())
			if p.refusal != nil && r.Acks == 0 {
				return nil, protocol.Refuse("produce to %.249q with acks=0: %v", asked.Topic, p.refusal)
			}
			if p.refusal != nil {
				pr.reportRefusal(asked.Topic, p)
			}
		}
		out.Topics = append(out.Topics, t)
	}
	if r.Acks == 0 {
		return nil, nil
	}
	return out, nil
}

// result returns the response for a batch that has been awaited.
func (p *publish) result() kmsg.ProduceResponseTopicPartition {
	result := kmsg.NewProduceResponseTopicPartition()
	result.Partition = int32(p.shard)
	if p.refusal != nil {
		result.ErrorCode, result.ErrorMessage = p.refusal.Fields()
		result.BaseOffset, result.ErrorRecords = -1, p.invalid
		if p.imported != nil {
			result.BaseOffset = p.imported.otherEnd
		}
		return result
	}
	if p.imported != nil {
		result.BaseOffset = p.imported.Expected
		return result
	}
	result.BaseOffset, result.LogAppendTime = int64(p.stored.BaseOffset), p.logAppendTime()
	if p.stored.HasEarliest {
		result.LogStartOffset = int64(p.stored.Earliest)
	}
	return result
}

// reportRefusal logs why a batch has failed, because many clients show only the error code. It
// leaves out what a client corrects by refreshing its metadata.
func (pr *Producer) reportRefusal(topicName string, p *publish) {
	atLimit := p.failure != nil && (p.failure.Code == code.ProducersFull || p.failure.Code == code.TooMany)
	switch p.refusal.Code {
	case errcode.NotLeaderOrFollower, errcode.LeaderNotAvailable, errcode.UnknownTopicOrPartition:
		if !atLimit {
			return
		}
	}
	args := []any{
		"remote", pr.user.Remote, "client", pr.user.ClientID,
		"topic", fmt.Sprintf("%.249s", topicName), "partition", int32(p.shard), "cause", p.refusal,
	}
	if atLimit || (p.failure != nil && p.failure.Code == code.StorageFull) {
		args = append(args, "remedy", p.failure.Code.Remedy()) // the listener's own messages include theirs
	}
	pr.Report("a Kafka producer's batch has failed", args...)
}

// awaitAll sets the result of each batch. If one has to be resent, the rest are awaited concurrently
// by chain, so that a partition without a majority does not use up the time of the others.
func (pr *Producer) awaitAll(ctx context.Context, publishes []publish) {
	for len(publishes) > 0 {
		if failure := publishes[0].receive(ctx); failure != nil {
			break
		}
		pr.await(ctx, &publishes[0])
		publishes = publishes[1:]
	}
	if len(publishes) == 0 {
		return
	}
	byChain := map[*chain][]*publish{} // a request may list a partition twice
	for i := range publishes {
		p := &publishes[i]
		byChain[p.chain] = append(byChain[p.chain], p)
	}
	var recovering errgroup.Group
	recovering.SetLimit(maxRecovering)
	for _, ordered := range byChain {
		recovering.Go(func() error {
			for _, p := range ordered {
				pr.await(ctx, p)
			}
			return nil
		})
	}
	_ = recovering.Wait() // the results are in the publishes
}

// receive waits for the response to the latest attempt, unless that has been received, and returns
// its error. It returns nil if the batch was never sent.
func (p *publish) receive(ctx context.Context) *code.Error {
	if p.call.Pending() {
		p.failure = p.call.Wait(ctx, &p.stored)
		p.call = link.Call{}
	}
	return p.failure
}

// await waits until a batch is stored, or else sets p.refusal. It resends the batch as
// [Producer.prepareResend] decides.
func (pr *Producer) await(ctx context.Context, p *publish) {
	if p.imported != nil {
		pr.awaitImport(ctx, p)
		return
	}
	resent := false
	backoff := wait.Backoff{First: minResendPause, Max: maxResendPause}
	for p.refusal == nil {
		if failure := p.receive(ctx); failure == nil {
			break
		}
		pr.stalled.Store(true)
		p.refusal = pr.prepareResend(ctx, p, backoff.Next())
		if p.refusal == nil {
			resent = true
			p.refusal = pr.sendBatch(ctx, p)
		}
	}
	switch {
	case p.refusal != nil && p.uncertain:
		// Any other code would tell the client that an earlier attempt has stored nothing.
		p.refusal = errcode.New(errcode.RequestTimedOut, "the batch may be stored, and a retry may repeat it unless enable.idempotence is set: %s", p.failure.Message)
	case p.refusal != nil:
	case p.stored.Count != uint32(p.records.Count()):
		// The shard took the batch for a retry of another. Success would acknowledge unstored records.
		p.refusal = errcode.New(errcode.OutOfOrderSequenceNumber, "another batch was stored with these sequence numbers: raise the epoch before reusing them")
	case resent: // successors that were refused meanwhile can now be stored
		p.chain.resends.Add(1)
	}
	if p.chain != nil {
		p.chain.finish(p.numbering, p.refusal, time.Now())
	}
}

// prepareResend returns the client's error for a failed attempt, or nil once the batch may be sent
// again. The listener resends a batch in four cases:
//
//   - A quota has refused it, which Kafka clients never see.
//   - Its token had just been revoked, and the connection has got another.
//   - Its outcome is unknown, and its producer is not idempotent. The shard recognizes the listener's
//     sequence, whereas the client's own retry would get a new one.
//   - It was refused only because of the listener's numbering.
func (pr *Producer) prepareResend(ctx context.Context, p *publish, backoff time.Duration) *errcode.Error {
	err := p.failure
	if err.Class == code.ClassUnknown && !p.chain.idempotent {
		p.uncertain = true // a later refusal says nothing of this attempt, so it is never cleared
	}
	switch {
	case overQuota(err):
		wait.Sleep(ctx, quotaPause(err))
	case p.lane.Suspended(err):
		if resumed := p.lane.AwaitToken(ctx); !resumed {
			return protocol.PartitionError(err)
		}
	case p.uncertain && mayPass(err) && pr.user.Link.Session.Err() == nil:
		wait.Sleep(ctx, backoff)
		if err.Code == code.NotLeader || p.lane != pr.user.Link.Writes {
			// Only the new leader knows the outcome. The relay may have ended, so it is looked up again.
			p.lane = pr.relayLane(ctx)
		}
	default:
		return p.chain.judge(&p.numbering, err, time.Now())
	}
	return nil
}

func overQuota(err *code.Error) bool {
	return err.Code == code.Overloaded && err.Class == code.ClassRefused
}

func quotaPause(err *code.Error) time.Duration {
	return min(max(err.RetryAfter, 10*time.Millisecond), time.Second)
}

// mayPass reports whether a later attempt can succeed after err, without a change to the batch.
func mayPass(err *code.Error) bool {
	relayEnded := err.Code == code.Closed || err.Code == code.Unauthenticated
	return relayEnded || (err.Class != code.ClassFatal && err.Code != code.OutOfOrder)
}

// relayLane returns the lane of the relay, which it opens if needed. If that fails, it returns the
// connection's own lane, because the lead may return.
func (pr *Producer) relayLane(ctx context.Context) *link.Lane {
	relay, err := pr.relay.Get(ctx, pr.openRelay)
	if err != nil {
		pr.Report("cannot ask a partition's new leader whether a batch is stored", "error", err)
		return pr.user.Link.Writes
	}
	return relay.Writes
}
