// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// GroupSettings holds a group's settings. In a request, zero fields take their defaults.
type GroupSettings struct {
	AckWait           Duration   `json:"ack_wait,omitempty" doc:"Time allowed to settle a message: 100ms to 12h, default 30s"`
	MaxAttempts       *int       `json:"max_attempts,omitempty" minimum:"0" doc:"Failed attempts before a message becomes a dead letter: default 10, 0 for no limit"`
	Backoff           []Duration `json:"backoff,omitzero" doc:"Delays before each redelivery; the last one repeats"`
	Order             string     `json:"order,omitempty" enum:"none,key" doc:"With key, the messages of a key are delivered one at a time"`
	FairKeys          bool       `json:"fair_keys" required:"false" doc:"Serve keys round-robin"`
	PriorityAge       Duration   `json:"priority_age" required:"false" doc:"Wait after which lower priorities share a quarter of the deliveries: up to 1d, default 1m"`
	DeadLetterExpired bool       `json:"dead_letter_expired" required:"false" doc:"Turn expired messages into dead letters"`
	MaxDeadLetters    int        `json:"max_dead_letters,omitempty" doc:"Dead letters at which delivery stops: 1 to 100,000, default 10,000"`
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

// String lists the filter's parts in a fixed order. The receiver may be nil.
func (f *KeyFilter) String() string { return (*batch.KeyFilter)(f).String() }

// The values of [GroupSettings.Order].
const (
	OrderNone = "none"
	OrderKey  = "key"
)

// GroupSetting declares one setting of a group. [batch.GroupSettings.Validate] enforces its range, because the
// brokers' cores cannot import this package.
type GroupSetting struct {
	Setting
	// Keep is the bit with which an update keeps the setting. A setting without one is a pointer: nil keeps it,
	// and its Default removes it. All bits are in use, so a new setting must be of that kind.
	Keep batch.GroupFields
}

// GroupSettingList returns the declarations of a group's settings.
func GroupSettingList() []GroupSetting {
	defaults := NewGroupSettings(new(batch.DefaultGroupSettings()))
	return []GroupSetting{
		{
			Name: "ack_wait", Type: SettingDuration, Min: int64(batch.MinAckWait), Max: int64(batch.MaxAckWait),
			Default: defaults.AckWait, Keep: batch.GroupAckWait,
			Help: "time allowed to settle a message or extend its claim before the attempt fails",
		},
		{
			Name: "max_attempts", Type: SettingNumber, Zero: "unlimited", Default: *defaults.MaxAttempts, Keep: batch.GroupMaxAttempts,
			Help: "failed attempts after which a message becomes a dead letter",
		},
		{
			Name: "backoff", Type: SettingDurations, Default: defaults.Backoff, Keep: batch.GroupBackoff,
			Help: "delays before successive redeliveries, such as 1s,10s,1m; the last one repeats",
		},
		{
			Name: "order", Type: SettingWord, Choices: []string{OrderKey, OrderNone}, Implied: OrderNone, Keep: batch.GroupOrderByKey,
			Help: "key: deliver each key's messages one at a time, in order; none: no ordering",
		},
		{
			Name: "fair_keys", Type: SettingSwitch, Keep: batch.GroupFairKeys,
			Help: "deliver round-robin across keys",
		},
		{
			Name: "priority_age", Type: SettingDuration, Max: int64(batch.MaxPriorityAge),
			Default: defaults.PriorityAge, Keep: batch.GroupPriorityAge,
			Help: "wait after which lower priorities share a quarter of the deliveries",
		},
		{
			Name: "dead_letter_expired", Type: SettingSwitch, Keep: batch.GroupDeadExpired,
			Help: "turn messages into dead letters when their TTL expires",
		},
		{
			Name: "max_dead_letters", Type: SettingNumber, Min: 1, Max: batch.MaxDead,
			Default: defaults.MaxDeadLetters, Keep: batch.GroupMaxDead,
			Help: "dead letters per shard at which the group stops delivering",
		},
		{
			Name: "delete_after", Type: SettingDuration, Min: int64(batch.MinDeleteAfter), Max: int64(batch.MaxDeleteAfter),
			Zero: "never", Default: Duration(0),
			Help:     "delete the group and its backlog after this long without a consumer",
			Lowering: "deletes the group {name} with its waiting messages and its dead letters once it has had no consumer for %v",
		},
		{Name: "filter", Type: SettingObject, Default: KeyFilter{}},
		{Name: "throttle", Type: SettingObject, Default: Throttle{}},
	}
}

// Text is like [Setting.Text], but gives the meaning of a special zero, such as "unlimited".
func (s *GroupSetting) Text(settings *GroupSettings) string {
	if s.Zero != "" && isZero(s.Get(settings)) {
		return s.Zero
	}
	return s.Setting.Text(settings)
}

// NewGroupSettings converts settings from the form that brokers store and frames carry.
func NewGroupSettings(stored *batch.GroupSettings) GroupSettings {
	s := GroupSettings{
		AckWait: fromMicros(stored.AckWait), MaxAttempts: new(int(stored.MaxAttempts)), Backoff: []Duration{},
		Order: OrderNone, FairKeys: stored.FairKeys, PriorityAge: fromMicros(stored.PriorityAge),
		DeadLetterExpired: stored.DeadExpired, MaxDeadLetters: int(stored.MaxDead),
		Filter: (*KeyFilter)(stored.Filter), Throttle: newThrottle(stored.Throttle),
	}
	for _, us := range stored.Backoff {
		s.Backoff = append(s.Backoff, fromMicros(us))
	}
	if stored.OrderByKey {
		s.Order = OrderKey
	}
	if stored.DeleteAfter != nil {
		s.DeleteAfter = new(fromMicros(*stored.DeleteAfter))
	}
	return s
}

func fromMicros(us uint64) Duration {
	return Duration(min(us, math.MaxInt64/uint64(time.Microsecond))) * Duration(time.Microsecond)
}

// Stored is the reverse of [NewGroupSettings], and gives zero fields their defaults. Its error lists all invalid
// settings. The result then still has the valid ones.
func (s *GroupSettings) Stored() (batch.GroupSettings, error) {
	var c converter
	stored := batch.DefaultGroupSettings()
	stored.AckWait = cmp.Or(c.micros("ack_wait", s.AckWait), stored.AckWait)
	if s.MaxAttempts != nil {
		stored.MaxAttempts = c.count("max_attempts", *s.MaxAttempts)
	}
	if len(s.Backoff) > 0 {
		stored.Backoff = nil
		for _, delay := range s.Backoff {
			stored.Backoff = append(stored.Backoff, c.micros("backoff", delay))
		}
	}
	if s.Order != "" && s.Order != OrderNone && s.Order != OrderKey {
		c.faults = append(c.faults, fmt.Sprintf("order %.40q: want none or key", s.Order))
	}
	stored.OrderByKey, stored.FairKeys, stored.DeadExpired = s.Order == OrderKey, s.FairKeys, s.DeadLetterExpired
	stored.PriorityAge = cmp.Or(c.micros("priority_age", s.PriorityAge), stored.PriorityAge)
	stored.MaxDead = cmp.Or(c.count("max_dead_letters", s.MaxDeadLetters), stored.MaxDead)
	if s.DeleteAfter != nil {
		stored.DeleteAfter = new(c.micros("delete_after", *s.DeleteAfter))
	}
	stored.Filter, stored.Throttle = (*batch.KeyFilter)(s.Filter).Sorted(), c.throttle(s.Throttle)

	const subject = "group settings: "
	if err := stored.Validate(); err != nil {
		c.faults = append(c.faults, strings.TrimPrefix(err.Error(), subject))
	}
	if len(c.faults) > 0 {
		return stored, errors.New(subject + strings.Join(c.faults, "; "))
	}
	return stored, nil
}

// converter reports the values that the stored form cannot hold, and converts them to zero. It leaves the bounds
// to [batch.GroupSettings.Validate].
type converter struct{ faults []string }

// micros rounds up, so that a short duration does not become a default, and a period does not exceed its rate.
func (c *converter) micros(name string, d Duration) uint64 {
	if d < 0 {
		c.faults = append(c.faults, fmt.Sprintf("%s of %v is negative", name, d))
		return 0
	}
	const us = uint64(time.Microsecond)
	return (uint64(d) + us - 1) / us
}

func (c *converter) count(name string, n int) uint32 {
	if n < 0 || int64(n) > math.MaxUint32 {
		c.faults = append(c.faults, fmt.Sprintf("%s of %d is negative or too large", name, n))
		return 0
	}
	return uint32(n)
}

// Validate reports all invalid settings. It has advice for a filter that uses another system's wildcards.
func (s *GroupSettings) Validate() error {
	if err := s.Filter.CheckWildcards(); err != nil {
		return err
	}
	_, err := s.Stored()
	return err
}

// WithoutRemovals returns s with nil in place of each empty value that removes a setting.
func (s GroupSettings) WithoutRemovals() GroupSettings {
	if (*batch.KeyFilter)(s.Filter).Len() == 0 {
		s.Filter = nil
	}
	if s.DeleteAfter != nil && *s.DeleteAfter == 0 {
		s.DeleteAfter = nil
	}
	if s.Throttle != nil && *s.Throttle == (Throttle{}) {
		s.Throttle = nil
	}
	return s
}

// Effective returns the settings as a group that was created with them reports them. They must be valid.
func (s *GroupSettings) Effective() GroupSettings {
	stored, _ := s.Stored()
	return NewGroupSettings(&stored).WithoutRemovals()
}

// Patch gives s the named settings of patch. One that patch omits gets its default, or is removed. If patch is
// invalid or a name is unknown, Patch returns [code.BadRequest].
func (s *GroupSettings) Patch(patch *GroupSettings, names []string) error {
	if err := patch.Validate(); err != nil {
		return code.New(code.BadRequest, "%w", err)
	}
	all := GroupSettingList()
	for _, name := range names {
		i := slices.IndexFunc(all, func(setting GroupSetting) bool { return setting.Name == name })
		if i < 0 { // encoding/json ignores case, so it may have accepted the name
			return code.New(code.BadRequest, "%.80q is not a setting: names are in lower case", name)
		}
		all[i].Set(s, cmp.Or(all[i].Get(patch), all[i].Default))
	}
	return nil
}

// LossOfGroupUpdate is like [LossOfLogUpdate] for the group with the given name. Both arguments must have all of
// the group's settings.
func LossOfGroupUpdate(name string, from, to *GroupSettings) string {
	var losses []string
	for _, s := range GroupSettingList() {
		losses = append(losses, s.lossOfLowering(from, to))
	}
	losses = append(losses, lossIf(mayNarrow(from.Filter, to.Filter),
		"skips any waiting messages of the group {name} that its new filter does not select"))
	return strings.ReplaceAll(joinLosses(losses), "{name}", name)
}

// mayNarrow reports whether a filter may miss a key that its predecessor selects.
func mayNarrow(from, to *KeyFilter) bool {
	switch {
	case (*batch.KeyFilter)(to).Len() == 0: // it selects every key
		return false
	case (*batch.KeyFilter)(from).Len() == 0:
		return true
	}
	return lacksAny(to.Keys, from.Keys) || lacksAny(to.Prefixes, from.Prefixes) || lacksAny(to.Patterns, from.Patterns)
}

func lacksAny(list, items []string) bool {
	return slices.ContainsFunc(items, func(item string) bool { return !slices.Contains(list, item) })
}
