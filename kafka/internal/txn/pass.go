// SPDX-License-Identifier: Apache-2.0

package txn

// This file holds the coordinator's rules for a transaction that an end offset leaves out.

// Pass records that an end offset is about to leave out a transaction's records; see [Coordinator.Opened].
// It does nothing if the end offset must wait instead, so the caller must check [Standing.Passed] next.
func (c *Coordinator) Pass(producer int64, number uint64) {
	t := &c.record.Transaction
	// With a group, it is too late to refuse the offsets.
	if t.is(producer, number) && t.State == Ongoing && !t.hasGroup() && !t.Passed {
		t.Passed, c.unsaved = true, true
	}
}

// Opened is [Coordinator.Done] for a group that has opened its slot and reported the committer. A passed
// transaction's offsets could take a successor past input whose state it has not restored. Opened then acts
// as [Coordinator.Refused], and returns false. Members are no exception: their generation does not change
// when a successor assigns by hand.
//
// name is the transactional id. Kafka Streams may add its own group, because all its successors join that;
// see [StreamsGroup].
//
// The offsets themselves cannot be refused: aiokafka cannot abort after that, and kafka-python hangs.
func (c *Coordinator) Opened(name string, call Call, committer Committer) bool {
	if !c.awaits(call) {
		return true
	}
	if committer != c.record.Committer {
		c.record.Committer, c.unsaved = committer, true
	}
	ofStreams := committer == Member && call.Participant.Group == StreamsGroup(name)
	if c.record.Transaction.Passed && !ofStreams {
		c.Refused(call)
		return false
	}
	c.Done(call)
	return true
}
