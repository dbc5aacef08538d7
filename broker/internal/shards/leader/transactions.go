// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"context"

	"margay.dev/broker/shard"
)

// ChangeSlot opens or ends a Kafka transaction, and waits until that is committed. It sets the change's
// To. After an error the outcome may be unknown, and the change may be repeated.
func (s *Shard) ChangeSlot(ctx context.Context, change shard.ChangeSlot) error {
	_, err := s.staging.Await(ctx, func(to any) shard.Event {
		change.To = to
		return &change
	})
	return err
}

// AwaitEnd returns an end offset that is inside no Kafka transaction; see [shard.AwaitEnd].
func (s *Shard) AwaitEnd(ctx context.Context) (uint64, error) {
	if v := s.View(); v.Unreadable == 0 && v.Staged.Batches == 0 {
		if err := s.CheckLease(); err != nil {
			return 0, err
		}
		return v.Ceiling, nil
	}
	a, err := s.staging.Await(ctx, func(to any) shard.Event { return &shard.AwaitEnd{To: to} })
	return a.Ack.BaseOffset, err
}

// OverrunSlots returns the open transactions that must be aborted, because the shard cannot delete its
// old segments while they last; see [shard.Core.OverrunSlots].
func (s *Shard) OverrunSlots(ctx context.Context) ([]shard.KafkaProducer, error) {
	return s.staging.OverrunSlots(ctx)
}
