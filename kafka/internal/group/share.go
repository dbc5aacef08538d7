// SPDX-License-Identifier: Apache-2.0

package group

import (
	"slices"
	"strings"
	"time"

	"margay.dev/wire/control"
)

// Share is the stored form of a share group. Package sharegroup has its rules.
type Share struct {
	Configs map[string]string `json:"configs,omitempty"` // only those that were set
	Reach   map[string]Reach  `json:"reach,omitempty"`   // the reach of each config that has an effect
	Topics  []ShareTopic      `json:"topics,omitempty"`  // in order of name
	Members []ShareMember     `json:"members,omitempty"` // in order of id
}

// ShareTopic is a topic in which a share group has a queue group, or may have a part of one.
type ShareTopic struct {
	Name string `json:"name"`
	// History is that of the topic when its shards were last found to have the queue group.
	History
	// Catalog is a version of the catalog that has the log. An older one cannot tell that it is deleted.
	Catalog uint64 `json:"catalog"`
	// Partitions is the number of shards that were found to have the queue group. Only those are assigned.
	Partitions int `json:"partitions,omitempty"`
	// Creating is the topic's number of shards when the creation of the queue group began, and zero once that
	// has ended. It is also zero if the share group has found an existing queue group.
	Creating int `json:"creating,omitempty"`
	// Applied holds the configs that were last copied to the queue group.
	Applied Delivery `json:"applied,omitzero"`
}

// Delivery holds the configs of a share group that are settings of its queue groups. Zero stands for a
// config that is not set.
type Delivery struct {
	LockMillis int64 `json:"lock_ms,omitempty"`
	Attempts   int64 `json:"attempts,omitempty"`
}

// ShareMember is one client in a share group. Its slice is never modified in place.
type ShareMember struct {
	ID             string        `json:"id"`
	ClientID       string        `json:"client_id"`
	Host           string        `json:"host"`
	Rack           string        `json:"rack,omitempty"`
	SessionTimeout time.Duration `json:"session_timeout"`
	Topics         []string      `json:"topics,omitempty"` // the subscription, sorted
}

// Reach lists the topics of a namespace on which a key has some action. Each entry is the last level of a
// grant's resource: a log's name, a prefix such as "shop-*", or "*". It is never modified in place.
type Reach []string

// Covers reports whether r has a topic. As in a grant, a prefix matches the topic's real name.
func (r Reach) Covers(topic string) bool {
	stored := control.StoredName(topic)
	return slices.ContainsFunc(r, func(pattern string) bool {
		prefix, isPrefix := strings.CutSuffix(pattern, "*")
		return pattern == stored || (isPrefix && strings.HasPrefix(topic, prefix))
	})
}
