// SPDX-License-Identifier: Apache-2.0

package broker

// SetCopyRate replaces [Peers.CopyRate]. It does nothing on a single node.
func (b *Broker) SetCopyRate(bytesPerSecond int64) {
	if b.mesh != nil {
		b.mesh.Cluster.SetCopyRate(bytesPerSecond)
	}
}
