// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/accounting/quota"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// refusalPause is how long a lane is not read after a quota has refused a publish. It bounds the
// work caused by a client that ignores the retry-after.
const refusalPause = 20 * time.Millisecond

// account returns the quota account of a log.
func (s *Server) account(id batch.LogID) quota.Account {
	if rl, found := s.cfg.Table.Load().ByID(router.LogID(id)); found {
		return s.cfg.Quotas.Account(rl.Name)
	}
	return quota.Account{}
}

// overQuota is a lane's latest publish, if a quota refused it.
type overQuota struct {
	shard              host.Ref
	producer, sequence uint64
	err                *code.Error
	importEnd          uint64 // the end that the successor of a refused import expects; 0 after a publish
	successors         int    // requests that were refused only because they followed it
}

// successorsPerPause is how many successors of a refused request share one [refusalPause]. A client
// may have a wide window in flight, and an import of a single Kafka batch may have thousands.
const successorsPerPause = 256

// pauses reports whether the lane must pause after it has refused a request.
func (o *overQuota) pauses() bool { return o.err != nil && o.successors%successorsPerPause == 0 }

// chargePublish applies the quotas to an authorized batch, and waits if they ask for a short delay.
// Previous is the sequence of the batch's predecessor.
func (l *lane) chargePublish(ctx context.Context, s *host.Shard, b batch.Batch, previous uint64) *code.Error {
	// The shard would reject the successor of a refused batch, so it must not use up the quota.
	if o := &l.overQuota; o.producer != 0 && o.producer == b.ProducerID() && o.sequence == previous && o.shard == s.Ref {
		o.sequence = b.ProducerSequence()
		o.successors++
		return o.err
	}
	delay, err := l.publishes.account.Publish(b.Count(), len(b), func() bool { return deletesKeys(s, b) })
	if err != nil {
		l.overQuota = overQuota{shard: s.Ref, producer: b.ProducerID(), sequence: b.ProducerSequence(), err: err}
		return err
	}
	l.overQuota = overQuota{}
	if delay > 0 {
		wait.Sleep(ctx, delay)
	}
	return nil
}

// metered performs a read unless the log's outbound quota is exhausted, and charges the response. A response
// that exceeds the lane's limit is not sent, and so costs nothing.
func metered[F wire.Frame](l *lane, s *host.Shard, read func() (F, error)) (F, error) {
	return meteredAtAnySize(l, s, func() (F, error) {
		response, err := read()
		if err != nil {
			return response, err
		}
		return response, l.checkSize(response)
	})
}

// meteredAtAnySize is like metered, and ignores the lane's limit.
func meteredAtAnySize[F wire.Frame](l *lane, s *host.Shard, read func() (F, error)) (response F, err error) {
	account := l.conn.srv.account(s.Ref.Log)
	if refused := account.AdmitRead(); refused != nil {
		return response, refused
	}
	if response, err = read(); err != nil {
		return response, err
	}
	switch any(response).(type) {
	case *wire.Browsed, *wire.Counted, *wire.Schedules:
		account.Inspected(recordsIn(response), response.Size())
	default:
		account.Sent(recordsIn(response), response.Size())
	}
	return response, nil
}

// pageLimit shortens a listing's page to what the outbound quota allows now.
func (l *lane) pageLimit(s *host.Shard, limit uint32) uint32 {
	allowed, _ := l.conn.srv.account(s.Ref.Log).Deliverable(quota.AssumedRecord)
	return min(limit, uint32(max(allowed, 1)))
}

func recordsIn(response wire.Frame) int {
	switch f := response.(type) {
	case *wire.Got:
		return len(f.Entries)
	case *wire.GotSmall:
		n := 0
		for i := range f.Entries {
			if f.Entries[i].Kind != wire.EntryKey { // the repeat counts the others
				n++
			}
		}
		return n
	case *wire.Newest:
		return len(f.Entries)
	case *wire.Listed:
		return len(f.Entries)
	case *wire.Browsed:
		return len(f.Messages)
	}
	return 1
}
