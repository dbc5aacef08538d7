// SPDX-License-Identifier: Apache-2.0

package group

import (
	"slices"
	"time"
)

// Consumer is a stored member of a group of the newer protocol. Its slices are sorted, and never modified
// in place.
type Consumer struct {
	ID             string        `json:"id"`
	ClientID       string        `json:"client_id"`
	Host           string        `json:"host"`
	SessionTimeout time.Duration `json:"session_timeout"`
	ConsumerDetails
	Names []string    `json:"topics,omitempty"` // those that it subscribes to by name
	Held  []HeldTopic `json:"held,omitempty"`
}

// HeldTopic lists the partitions of one topic that no other member may get.
type HeldTopic struct {
	Topic string `json:"topic"`
	History
	Partitions []int32 `json:"partitions"`
	// Revoking holds those of Partitions that the member was told to release.
	Revoking []int32 `json:"revoking,omitempty"`
}

// ConsumerStatus says whether a [Consumer] takes part in its group. It is empty if so.
type ConsumerStatus string

// ConsumerDetails holds the settings and epochs of a [Consumer].
type ConsumerDetails struct {
	// InstanceID is set for a static member, which keeps its partitions across a restart.
	InstanceID       string        `json:"instance_id,omitempty"`
	Rack             string        `json:"rack,omitempty"` // only for display
	RebalanceTimeout time.Duration `json:"rebalance_timeout"`
	Assignor         string        `json:"assignor,omitempty"` // empty for no preference
	Regex            string        `json:"regex,omitempty"`
	// Matched holds the topics that match Regex, that the member may read, and that are not in Names.
	Matched []string       `json:"matched,omitempty"`
	Status  ConsumerStatus `json:"status,omitempty"`

	Epoch int32 `json:"epoch"`
	// PreviousEpoch is the epoch that the member still has if it missed the response with Epoch.
	PreviousEpoch int32 `json:"previous_epoch,omitempty"`
	// JoinEpoch is the first epoch after the member's last join.
	JoinEpoch int32 `json:"join_epoch"`
	// ReleaseEpoch is the first epoch after the member last released a partition.
	ReleaseEpoch int32 `json:"release_epoch,omitempty"`
}

// Subscribed returns the member's whole subscription, sorted.
func (c *Consumer) Subscribed() []string {
	return slices.Sorted(slices.Values(slices.Concat(c.Names, c.Matched)))
}
