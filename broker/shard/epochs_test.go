// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// sendEpoch submits one record of a Kafka producer, without a flush.
func (l *log) sendEpoch(family uint64, epoch uint16, previous uint64) {
	l.step(&shard.Publish{
		Batch: records(l.t, family<<16|uint64(epoch), previous+1, 1), Previous: previous, RetryWindow: 5,
		Epoch: shard.Epoch{Family: family, Number: epoch}, FromKafka: true,
	})
}

func (l *log) publishEpoch(family uint64, epoch uint16, previous uint64) shard.Answer {
	l.sendEpoch(family, epoch, previous)
	l.flush()
	return l.lastResponse()
}

// eachRecovery runs check on a log as it is, after a replay of its batches, and after a replay of a
// checkpoint.
func eachRecovery(l *log, check func()) {
	check()
	l.reopen()
	check()
	l.core.Roll(l.now, 0, &l.eff)
	l.flush()
	l.reopen()
	check()
}

func TestKafkaProducersHaveTheirOwnLimit(t *testing.T) {
	const native, kafka = 3, 60
	l := newLog(t, shard.Config{MaxProducers: native})
	for family := range uint64(kafka) {
		if a := l.publishEpoch(family+1, 0, 0); a.Err != nil {
			t.Fatalf("producer %d: %v", family, a.Err)
		}
	}
	var newcomer uint64
	eachRecovery(l, func() {
		wantCode(t, l.publishEpoch(kafka+1, 0, 0).Err, code.ProducersFull)
		if a := l.publishEpoch(1, 0, 0); !a.Ack.Duplicate || a.Ack.BaseOffset != 0 {
			t.Fatalf("retry of the oldest producer: %+v", a)
		}
		newcomer++
		l.publish(newcomer, 1, 0, 1)
		l.flush()
		if err := l.lastResponse().Err; err != nil {
			t.Fatalf("native producer %d: %v", newcomer, err)
		}
	})
	l.now += (shard.ProducerIdle + time.Second).Microseconds()
	if a := l.publishEpoch(kafka+1, 0, 0); a.Err != nil || l.core.View().Producers != 1 {
		t.Fatalf("after the idle time: %v, %d producers", a.Err, l.core.View().Producers)
	}
}

func TestOlderEpochIsFenced(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.publishEpoch(7, 1, 0)
	wantCode(t, l.publishEpoch(7, 4, 9).Err, code.OutOfOrder)
	if err := l.publishEpoch(7, 4, 0).Err; err != nil {
		t.Fatal(err)
	}
	eachRecovery(l, func() {
		wantCode(t, l.publishEpoch(7, 1, 1).Err, code.TakenOver)
		wantCode(t, l.publishEpoch(7, 2, 0).Err, code.TakenOver)
	})
}

func TestRollbackRestoresEpochAndWindow(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.publishEpoch(7, 1, 0)
	for previous := range uint64(8) {
		l.sendEpoch(7, 1, previous+1)
	}
	l.sendEpoch(7, 2, 0)
	l.eff.Append = nil
	l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
	if a := l.publishEpoch(7, 1, 0); !a.Ack.Duplicate {
		t.Fatalf("retry of the committed batch: %+v", a)
	}
	wantCode(t, l.publishEpoch(7, 0, 0).Err, code.TakenOver)
}
