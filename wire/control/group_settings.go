// SPDX-License-Identifier: Apache-2.0

package control

// GroupSettings holds a group's settings. In a request, zero fields take their defaults.
type GroupSettings struct {
	AckWait           Duration   `json:"ack_wait,omitempty" doc:"Time allowed to settle a message: 100ms to 12h, default 30s"`
	MaxAttempts       *int       `json:"max_attempts,omitempty" minimum:"0" doc:"Failed attempts before a message becomes a dead letter: default 10, 0 for no limit"`
	Backoff           []Duration `json:"backoff,omitzero" doc:"Delays before each redelivery; the last one repeats"`
	Order             string     `json:"order,omitempty" enum:"none,key" doc:"With key, the messages of a key are delivered one at a time"`
	FairKeys          bool       `json:"fair_keys" required:"false" doc:"Serve keys round-robin"`
	PriorityAge       Duration   `json:"priority_age" required:"false" doc:"Wait after which lower priorities share a quarter of the deliveries: default 1m"`
	DeadLetterExpired bool       `json:"dead_letter_expired" required:"false" doc:"Turn expired messages into dead letters"`
	MaxDeadLetters    int        `json:"max_dead_letters,omitempty" doc:"Dead letters at which delivery stops: default 10,000"`
	Filter            *KeyFilter `json:"filter,omitempty" doc:"Selects the group's messages by key. If it is omitted, a new group gets every message and an existing one keeps its filter; {} removes the filter"`
	DeleteAfter       *Duration  `json:"delete_after,omitempty" doc:"Makes the group temporary: it is deleted after this long without a consumer, 1s to 365d. If it is omitted, a new group is permanent and an existing one keeps its setting; 0s makes a group permanent" example:"5m"`
	Throttle          *Throttle  `json:"throttle,omitempty" doc:"Limits how many messages are held at once and how fast they are delivered, over all consumers. It is replaced as a whole. If it is omitted, a new group has none and an existing one keeps its throttle; {} removes the throttle"`
}

// KeyFilter selects the messages whose key matches any of its parts. Without parts, it selects all.
type KeyFilter struct {
	Keys     []string `json:"keys,omitempty" doc:"Whole keys"`
	Prefixes []string `json:"prefixes,omitempty" doc:"Beginnings of keys"`
	Patterns []string `json:"patterns,omitempty" doc:"Topic patterns, in which + matches one level and # the rest" example:"[\"orders/eu/#\"]"`
}
