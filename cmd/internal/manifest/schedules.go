// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"margay.dev/broker"
	"margay.dev/client"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// Schedule is a schedule of a queue. Omitted settings take their defaults.
type Schedule struct {
	Name  string           `json:"name"`
	Cron  string           `json:"cron,omitempty"`
	Zone  string           `json:"zone,omitempty"`
	Every control.Duration `json:"every,omitempty"`
	Bytes
	Headers  []Header         `json:"headers,omitempty"`
	TTL      control.Duration `json:"ttl,omitempty"`
	Priority int              `json:"priority,omitempty"`
}

// Header is a header of a schedule's messages.
type Header struct {
	Key string `json:"key"`
	Bytes
}

// Bytes is a value that need not be UTF-8.
type Bytes struct {
	Value    string `json:"value,omitempty"`
	Encoding string `json:"encoding,omitempty"` // text, the default, or base64
}

func bytesOf(b []byte) (out Bytes) {
	if out.Value, out.Encoding = output.Encode(b); out.Encoding == output.EncodingText {
		out.Encoding = ""
	}
	return out
}

func (b Bytes) decode() ([]byte, error) {
	switch b.Encoding {
	case "", output.EncodingText:
		return []byte(b.Value), nil
	case output.EncodingBase64:
		return base64.StdEncoding.DecodeString(b.Value)
	}
	return nil, fmt.Errorf("encoding %.40q: want text or base64", b.Encoding)
}

// ScheduleOf returns the form of a schedule in a file. Equal settings have equal forms.
func ScheduleOf(name string, cfg *client.ScheduleConfig) Schedule {
	s := Schedule{
		Name: name, Cron: strings.Join(strings.Fields(cfg.Cron), " "), Zone: cfg.Zone, Every: control.Duration(cfg.Every), Bytes: bytesOf(cfg.Value),
		TTL: control.Duration(cfg.TTL), Priority: int(cfg.Priority),
	}
	if s.Zone == "UTC" {
		s.Zone = ""
	}
	for _, h := range cfg.Headers {
		s.Headers = append(s.Headers, Header{h.Key, bytesOf(h.Value)})
	}
	slices.SortStableFunc(s.Headers, func(a, b Header) int { return strings.Compare(a.Key, b.Key) })
	return s
}

// Config returns the schedule's settings. It does not fail for a file from [Read].
func (s *Schedule) Config() (cfg client.ScheduleConfig, err error) {
	switch {
	case s.Priority < 0 || s.Priority > batch.MaxPriority:
		return cfg, fmt.Errorf("priority %d: want 0 to %d", s.Priority, batch.MaxPriority)
	case s.Every < 0 || s.TTL < 0:
		return cfg, errors.New("every or ttl is negative")
	}
	cfg = client.ScheduleConfig{Cron: s.Cron, Zone: s.Zone, Every: time.Duration(s.Every), TTL: time.Duration(s.TTL), Priority: uint8(s.Priority)}
	for _, h := range s.Headers {
		value, err := h.decode()
		if err != nil {
			return cfg, fmt.Errorf("header %.100q: %w", h.Key, err)
		}
		cfg.Headers = append(cfg.Headers, client.Header{Key: h.Key, Value: value})
	}
	cfg.Value, err = s.decode()
	return cfg, err
}

func (s *Schedule) check(rules *broker.ScheduleRules) error {
	if !control.ValidName(s.Name) {
		return fmt.Errorf("want a name that matches %s", control.NameRule)
	}
	cfg, err := s.Config()
	if err != nil {
		return err
	}
	return rules.Check(s.Name, &batch.ScheduleSettings{
		Cron: cfg.Cron, Zone: cfg.Zone, Every: uint64(cfg.Every.Microseconds()), TTL: uint64(cfg.TTL.Microseconds()),
		Priority: cfg.Priority, Headers: batch.AppendHeaders(nil, cfg.Headers), Value: cfg.Value,
	})
}

// Queues returns the file's logs that can have schedules. The caller may change them.
func (f File) Queues() (queues []PlacedLog) {
	for _, t := range f.Tenants {
		for _, n := range t.Namespaces {
			add := func(logs []Log, byDefault bool) {
				for i := range logs {
					if keep := logs[i].Keep; keep == nil && byDefault || keep != nil && *keep == control.KeepUnsettled {
						queues = append(queues, PlacedLog{t.Name, n.Name, &logs[i]})
					}
				}
			}
			add(n.Streams, false)
			add(n.Caches, false)
			add(n.Queues, true)
		}
	}
	return queues
}

// checkSchedules validates the schedules, so that an invalid file changes nothing.
func (f File) checkSchedules() error {
	queues, rules := f.Queues(), new(broker.ScheduleRules)
	for l := range f.Logs() {
		if len(l.Schedules) > 0 && !slices.Contains(queues, l) {
			return fmt.Errorf("%.200s has schedules, but is not a queue with keep unsettled", l.FullName())
		}
		seen := map[string]bool{}
		for i := range l.Schedules {
			s := &l.Schedules[i]
			err := s.check(rules)
			if seen[s.Name] {
				err = errors.New("it appears twice")
			}
			if err != nil {
				return fmt.Errorf("schedule %.100q of %.200s: %w", s.Name, l.FullName(), err)
			}
			seen[s.Name] = true
		}
	}
	return nil
}
