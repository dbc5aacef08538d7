// SPDX-License-Identifier: Apache-2.0

package node

import "time"

// Kafka enables the listener for Kafka clients.
type Kafka struct {
	// Listen is the TCP address. The default is 127.0.0.1:9092, or with Plaintext that port on the host
	// of [Config.Listen].
	Listen string
	// Advertise is the HOST or HOST:PORT that Kafka clients dial. The default is the host that the
	// node advertises to native clients, with the port of Listen.
	Advertise string
	// Dev selects developer mode: plaintext, no login, and topics that are created on use. Listen must
	// then be a loopback address, unless Plaintext is set. A cluster's broker needs the control plane's
	// secret in [Cluster.Certs], because it acts with the administrator's key.
	Dev bool
	// Plaintext serves clients without TLS on any address. They still log in with an API key, unless Dev
	// is set. The node logs a warning.
	Plaintext bool
	// CreateTopics creates a missing topic on its first use by an API key that may manage it.
	CreateTopics bool
	// DefaultPartitions and DefaultRetention apply to a new topic unless its request sets them. Their
	// defaults are one partition and no limit.
	DefaultPartitions int
	DefaultRetention  time.Duration
	// SessionTimeout is how long a group member with group.protocol=consumer keeps its partitions
	// without a heartbeat. The default is 45 s.
	SessionTimeout time.Duration
	// InitialRebalanceDelay is how long an empty classic group waits for more members after each new one,
	// from 0 to 5 minutes. If it is nil, the delay is 3 s, or 0 in developer mode.
	InitialRebalanceDelay *time.Duration
	// MaxTransactionTimeout is the longest timeout that a transactional producer may ask for. The default
	// is 24 h.
	MaxTransactionTimeout time.Duration
}
