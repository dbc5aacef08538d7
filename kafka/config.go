// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/internal/audit"
	"margay.dev/internal/brokerapi"
	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/txn"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// Config configures a [Server]. Node, Address, Broker, Groups, ControlPlane, and one of TLS,
// Plaintext and DevKey are required.
type Config struct {
	// Node and Cluster are the names of the broker and of its cluster.
	Node, Cluster string
	// Address is the HOST:PORT that Kafka clients dial.
	Address string
	Broker  Broker
	Groups  Groups
	// ControlPlane is where API keys are exchanged and topics are changed. It holds no credentials.
	ControlPlane control.ClientConfig
	// TLS holds the server's certificate.
	TLS *tls.Config
	// Plaintext serves clients without TLS on any address, so their API keys and records can be read on
	// the network. With DevKey, it admits every client that reaches the address.
	Plaintext bool
	// DevKey is an API key that selects developer mode: connections use plaintext, need no login, and
	// change topics with this key in the default namespace. Metadata requests then create missing topics.
	DevKey string
	// DevToken is required with DevKey. It returns a token for the local broker that grants everything in
	// the default namespace and never expires, so that connections need no control plane.
	DevToken func() string
	// Logins selects how clients log in, outside developer mode.
	Logins Logins
	// Topics selects whether topics are created on use, and the defaults of new topics.
	Topics Topics
	// SessionTimeout is how long a member with group.protocol=consumer keeps its partitions without a
	// heartbeat, and how long one stays in a share group. Classic members choose their own. The default is
	// 45 s, and the range 3 s to 30 minutes.
	SessionTimeout time.Duration
	// InitialRebalanceDelay is how long an empty classic group waits for more members after each new one,
	// from 0 to 5 minutes. If it is nil, the delay is 3 s, or 0 in developer mode.
	InitialRebalanceDelay *time.Duration
	// MaxTransactionTimeout is the longest timeout that a transactional producer may ask for. The default
	// is 24 h, and the range 1 s to 24 h.
	MaxTransactionTimeout time.Duration
	// Limits are the broker's limits on batches.
	Limits batch.Limits
	// MaxConnections limits the open sockets. The default is 10,000.
	MaxConnections int
	// RequestBytes limits the memory for pending requests, and separately the memory for
	// transcoding and for reading ahead. Converted batches and fetch sessions each get an eighth of it
	// in addition. The default is 256 MiB, and the minimum is 64 MiB.
	RequestBytes int64
	// LoginTimeout limits the time from connecting to a successful login. The default is 10 s.
	LoginTimeout time.Duration
	// Audit, if set, records each deletion of a group or of its offsets. The broker records the other destructive requests.
	Audit      audit.Recorder
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Topics holds a broker's settings for new topics. Give all brokers of a cluster the same.
type Topics struct {
	// CreateOnUse makes a Metadata request create the missing topics that its API key may manage, if
	// the client allows it. Developer mode implies it.
	CreateOnUse bool
	// Partitions is the number of partitions unless the request gives one. The default is 1.
	Partitions int
	// Retention is the value of retention.ms unless the request gives one. The default is no limit.
	// Changing it does not change existing topics.
	Retention time.Duration
}

// Validate reports every fault of the configuration.
func (c *Config) Validate() error {
	var errs []error
	if c.Node == "" || c.Broker == nil || c.Groups == nil || c.ControlPlane.Address == "" {
		errs = append(errs, errors.New("configure Kafka listener: Node, Broker, Groups and ControlPlane are required"))
	}
	if _, ok := catalog.NewBroker(brokerapi.Node{KafkaAddress: c.Address}); !ok {
		errs = append(errs, fmt.Errorf("configure Kafka listener: address %q is not HOST:PORT", c.Address))
	}
	if plain := c.Plaintext || c.DevKey != ""; plain == (c.TLS != nil) {
		errs = append(errs, errors.New("configure Kafka listener: exactly one of TLS and DevKey is required, or Plaintext without TLS"))
	}
	if c.DevKey != "" && c.DevToken == nil {
		errs = append(errs, errors.New("configure Kafka listener: DevKey requires DevToken"))
	}
	if n := c.Topics.Partitions; n < 0 || n > control.MaxShards {
		errs = append(errs, fmt.Errorf("configure Kafka listener: %d default partitions are not between 1 and %d", n, control.MaxShards))
	}
	if d := c.Topics.Retention; d != 0 && (d < control.MinMaxAge || d > control.MaxTTL) {
		errs = append(errs, fmt.Errorf("configure Kafka listener: a default retention of %v is not between %v and %v; 0s means no limit",
			control.Duration(d), control.Duration(control.MinMaxAge), control.Duration(control.MaxTTL)))
	}
	if d := c.SessionTimeout; d != 0 && (d < minSessionTimeout || d > group.MaxSession) {
		errs = append(errs, fmt.Errorf("configure Kafka listener: a session timeout of %v is not between %v and %v", d, minSessionTimeout, group.MaxSession))
	}
	if d := c.MaxTransactionTimeout; d != 0 && (d < time.Second || d > txn.MaxTimeout) {
		errs = append(errs, fmt.Errorf("configure Kafka listener: a longest transaction timeout of %v is not between 1s and %v", d, txn.MaxTimeout))
	}
	if d := c.initialRebalanceDelay(); d < 0 || d > maxInitialRebalanceDelay {
		errs = append(errs, fmt.Errorf("configure Kafka listener: an initial rebalance delay of %v is not between 0s and %v", d, maxInitialRebalanceDelay))
	}
	if err := c.checkLogins(); err != nil {
		errs = append(errs, fmt.Errorf("configure Kafka listener: %w", err))
	}
	return errors.Join(errs...)
}

func (c *Config) initialRebalanceDelay() time.Duration {
	switch {
	case c.InitialRebalanceDelay != nil:
		return *c.InitialRebalanceDelay
	case c.DevKey != "":
		return 0
	}
	return defaultInitialRebalanceDelay
}

const (
	// defaultInitialRebalanceDelay is that of Kafka.
	defaultInitialRebalanceDelay = 3 * time.Second
	// maxInitialRebalanceDelay is Java's default rebalance timeout, which would end a longer delay.
	maxInitialRebalanceDelay = 5 * time.Minute
	// defaultSessionTimeout is that of Kafka.
	defaultSessionTimeout = 45 * time.Second
	// minSessionTimeout leaves a second for each of the three heartbeats of a session.
	minSessionTimeout = 3 * time.Second
)
