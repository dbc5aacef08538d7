// SPDX-License-Identifier: Apache-2.0

package control

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"margay.dev/wire/batch"
)

// Throttle limits a group's deliveries over all its consumers. A zero field sets no limit.
type Throttle struct {
	MaxRunning    int  `json:"max_running,omitempty" minimum:"0" doc:"Messages that the group's consumers may hold at once. It is divided among the shards, so it must be at least their number"`
	Rate          Rate `json:"rate,omitzero" doc:"Deliveries in a period, evenly spaced and at most an hour apart, such as 100/1m. It is divided among the shards"`
	Burst         int  `json:"burst,omitempty" minimum:"0" doc:"Deliveries at once after a pause: default 1. It needs rate"`
	KeyMaxRunning int  `json:"key_max_running,omitempty" minimum:"0" doc:"Like max_running, for each key"`
	KeyRate       Rate `json:"key_rate,omitzero" doc:"Like rate, for each key"`
	KeyBurst      int  `json:"key_burst,omitempty" minimum:"0" doc:"Like burst, for each key"`
}

// UnmarshalJSON refuses unknown fields, because a misspelt limit would leave the group without it. Its errors
// name the field.
func (t *Throttle) UnmarshalJSON(text []byte) error {
	var given map[string]json.RawMessage
	if err := json.Unmarshal(text, &given); err != nil {
		return fmt.Errorf(`throttle %.40s: want an object, such as {"max_running": 4}`, text)
	}
	fields := map[string]any{
		"max_running": &t.MaxRunning, "rate": &t.Rate, "burst": &t.Burst,
		"key_max_running": &t.KeyMaxRunning, "key_rate": &t.KeyRate, "key_burst": &t.KeyBurst,
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		field, known := fields[name]
		if !known {
			return fmt.Errorf("throttle has no limit %.40q", name)
		}
		err := json.Unmarshal(given[name], field)
		if _, wrongType := errors.AsType[*json.UnmarshalTypeError](err); wrongType {
			return fmt.Errorf(`throttle's %s cannot be %.40s: a rate is a text such as "20/s", and the others are whole numbers`, name, given[name])
		}
		if err != nil {
			return fmt.Errorf("throttle's %s: %w", name, err)
		}
	}
	return nil
}

// String lists the limits, such as "max_running 4, rate 100/1m", or returns "none". Throttles with the same
// text have the same effect. The receiver may be nil.
func (t *Throttle) String() string {
	if t == nil {
		return "none"
	}
	var parts []string
	add := func(prefix string, running int, rate Rate, burst int) {
		if running != 0 {
			parts = append(parts, fmt.Sprintf("%smax_running %d", prefix, running))
		}
		if rate != (Rate{}) {
			parts = append(parts, fmt.Sprintf("%srate %v", prefix, rate))
		}
		if burst != 0 && burst != 1 {
			parts = append(parts, fmt.Sprintf("%sburst %d", prefix, burst))
		}
	}
	add("", t.MaxRunning, t.Rate, t.Burst)
	add("key_", t.KeyMaxRunning, t.KeyRate, t.KeyBurst)
	if len(parts) == 0 {
		return "none"
	}
	return strings.Join(parts, ", ")
}

// Rate is a number of events in a period. Its text form is "100/1m". The zero value stands for no limit.
type Rate struct {
	Count int
	Per   time.Duration
}

// rateText matches a rate: its count, which may have separators between thousands, and its period.
var rateText = regexp.MustCompile(`^\+?(\d+|[1-9]\d{0,2}(?:_\d{3})+)[\s\pZ]*(?:/|(?i:per)[\s\pZ])[\s\pZ]*(.+)$`)

// ParseRate parses a rate such as "100/1m", "20/s" or "5 per minute". The period is that of [ParseDuration], and
// its number may be omitted. "0", "none" and the empty string are the zero Rate.
func ParseRate(s string) (Rate, error) {
	text := strings.TrimSpace(s)
	if text == "" || text == "0" || strings.EqualFold(text, "none") {
		return Rate{}, nil
	}
	const want = "want a whole number and a period, such as 100/1m or 20/s"
	m := rateText.FindStringSubmatch(text)
	if m == nil {
		return Rate{}, fmt.Errorf("rate %.40q: %s", s, want)
	}
	count, err := strconv.ParseInt(strings.ReplaceAll(m[1], "_", ""), 10, 32)
	if err != nil {
		return Rate{}, fmt.Errorf("rate %.40q: the number is too large", s)
	}
	period := m[2]
	if unicode.IsLetter([]rune(period)[0]) {
		period = "1" + period
	}
	per, err := ParseDuration(period)
	if err != nil {
		return Rate{}, fmt.Errorf("rate %.40q: %w", s, err)
	}
	if count == 0 || per == 0 { // "0/s" means a pause to some, and no limit to others
		return Rate{}, fmt.Errorf("rate %.40q: neither the number nor the period may be zero", s)
	}
	return Rate{Count: int(count), Per: per}, nil
}

// String formats r for [ParseRate].
func (r Rate) String() string {
	if r == (Rate{}) {
		return "0"
	}
	return fmt.Sprintf("%d/%v", r.Count, Duration(r.Per))
}

// MarshalText encodes r as a string in JSON and YAML.
func (r Rate) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText parses b with [ParseRate].
func (r *Rate) UnmarshalText(b []byte) error {
	v, err := ParseRate(string(b))
	if err != nil {
		return err
	}
	*r = v
	return nil
}

// newThrottle converts a stored throttle, which may be nil.
func newThrottle(t *batch.Throttle) *Throttle {
	if t == nil {
		return nil
	}
	rate := func(l batch.ThrottleLimits) Rate {
		return Rate{Count: int(l.Rate), Per: time.Duration(fromMicros(l.Period))}
	}
	return &Throttle{
		MaxRunning: int(t.Group.MaxRunning), Rate: rate(t.Group), Burst: int(t.Group.Burst),
		KeyMaxRunning: int(t.Key.MaxRunning), KeyRate: rate(t.Key), KeyBurst: int(t.Key.Burst),
	}
}

// throttle is the reverse of [newThrottle].
func (c *converter) throttle(t *Throttle) *batch.Throttle {
	if t == nil {
		return nil
	}
	limits := func(prefix string, running int, rate Rate, burst int) batch.ThrottleLimits {
		return batch.ThrottleLimits{
			MaxRunning: c.count(prefix+"max_running", running), Burst: c.count(prefix+"burst", burst),
			Rate: c.count(prefix+"rate", rate.Count), Period: c.micros(prefix+"rate period", Duration(rate.Per)),
		}
	}
	return &batch.Throttle{
		Group: limits("throttle's ", t.MaxRunning, t.Rate, t.Burst),
		Key:   limits("throttle's key_", t.KeyMaxRunning, t.KeyRate, t.KeyBurst),
	}
}
