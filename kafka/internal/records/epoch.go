// SPDX-License-Identifier: Apache-2.0

package records

// SetLeaderEpoch sets the leader epoch of complete Kafka batches. Their checksums do not cover it.
func SetLeaderEpoch(batches []byte, epoch int32) {
	for len(batches) > 0 {
		be.PutUint32(batches[posLeaderEpoch:], uint32(epoch))
		batches = batches[posLeaderEpoch+be.Uint32(batches[posLength:]):]
	}
}
