// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"margay.dev/controlplane/api"
	"margay.dev/controlplane/identity"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// Config configures the control plane of a single node. Dir and Node are required.
type Config struct {
	// Dir holds the catalog and the certificates. It is created if necessary. Only one process may
	// use it.
	Dir string
	// Node is the id of the one broker, to which every shard is given.
	Node string
	// Cluster is the cluster's permanent name. It defaults to the catalog's, or to a random one.
	Cluster string
	// Address is the host:port at which clients reach the broker. It can also be set later with
	// SetAddress.
	Address string
	// Hosts are the certificate's names and addresses, in addition to loopback and the host of
	// Address.
	Hosts []string
	// MaxFormat holds the format version at or below this one. Zero sets no limit.
	MaxFormat control.Format
	// RecordedFormat is the format version in the broker's data directory. An older catalog rises to it.
	// It is zero if the directory is new. A new catalog then starts at the highest version that MaxFormat allows.
	RecordedFormat control.Format
	// OlderClients returns the broker's [brokerapi.Heartbeat.OlderClients]. It may be nil.
	OlderClients func() []string
	// Wall gives the time of day. Default time.Now.
	Wall func() time.Time
	// BrokerTime returns the broker's time, or zero before it runs. If it is set, audit entries,
	// revocations and signing keys are deleted only once they are old by that time too.
	BrokerTime func() time.Time
	// Logger defaults to discarding.
	Logger *slog.Logger
	// Level is the level of Logger. If it is set, the API can change it.
	Level *slog.LevelVar
	// Status reports the node's health. If it is nil, the API has no status operation.
	Status func() control.Status
	// DataPlane lets the API serve consumer groups, cursors and connections. It is optional.
	DataPlane api.DataPlane
	// AwaitBroker waits, for a bounded time, until the broker has applied a catalog version. Optional.
	AwaitBroker func(ctx context.Context, version uint64)
	// Stored lists the shards on the broker's disk, to find those that the catalog lacks. Optional.
	Stored func() ([]control.ShardRef, error)
	// ReadOnly returns the broker's [brokerapi.Heartbeat.ReadOnly]. If it is not set, the read-only mode
	// never becomes complete.
	ReadOnly func() uint64
	// Measure returns the usage of the ordered logs within a bounded time, or nil. If it is not set,
	// the API reports all usage as unknown.
	Measure func(context.Context, brokerapi.MeasureOrder) *brokerapi.Measurements
	// Unwell returns those of the shards that are not open or cannot write. Optional.
	Unwell func([]control.ShardRef) []control.StatusShard
	// Tier has the broker examine or claim its store, within a bounded time. If it is not set, logs cannot
	// become tiered.
	Tier func(context.Context, brokerapi.TierOrder) brokerapi.TierReport
	// StoreJobs has the broker read its store. If it is not set, streams cannot be recovered.
	StoreJobs brokerapi.StoreJobs
	// PrivateTier reports that no other node can reach the store. The node then cannot become a cluster
	// while a log is tiered.
	PrivateTier bool
	// MemberAddress and Invited enable invitations. MemberAddress returns the host:port that the
	// node's instance will have in a cluster, or why the node cannot become one. Invited is called
	// after the response to an invitation; the node is then to stop and call [Server.Found].
	MemberAddress func(context.Context) (string, error)
	Invited       func()
}

// Validate reports all that is wrong with the configuration.
func (c *Config) Validate() error {
	var errs []error
	fault := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if c.Dir == "" {
		fault("dir: is required")
	}
	if !control.ValidName(c.Node) {
		fault("node: %.100q is not %s", c.Node, control.NameRule)
	}
	if c.Cluster != "" && !control.ValidName(c.Cluster) {
		fault("cluster: %.100q is not %s", c.Cluster, control.NameRule)
	}
	if c.Address != "" {
		if err := checkAddress(c.Address); err != nil {
			fault("address: %w", err)
		}
	}
	if err := ValidateMaxFormat(c.MaxFormat); err != nil {
		fault("max_format: %w", err)
	}
	for i, h := range c.Hosts {
		if err := identity.CheckHost(h); err != nil {
			fault("hosts[%d]: %w", i, err)
		}
	}
	if len(errs) > 0 {
		return fmt.Errorf("control plane configuration: %w", errors.Join(errs...))
	}
	return nil
}

// checkAddress refuses an address that a client could not dial: the one to listen at may be a wildcard, this may not.
func checkAddress(address string) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("%.100q is not host:port", address)
	}
	if port == "" || port == "0" {
		return fmt.Errorf("%.100q has no port that a client could dial", address)
	}
	return identity.CheckHost(host)
}
