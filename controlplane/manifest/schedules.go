// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"margay.dev/client"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// ScheduleRules treats schedules as a broker does. The module broker implements it.
type ScheduleRules interface {
	// Check returns the reason why a broker would refuse a schedule's settings, or nil.
	Check(name string, s *batch.ScheduleSettings) error
	// Respell returns the form in which a broker stores a new cron expression, or its reason to refuse that.
	Respell(cron string) (string, error)
	// Warning returns why a stored cron expression may not mean what its author meant, or "".
	Warning(cron string) string
}

func encode(b []byte) control.EncodedValue {
	if utf8.Valid(b) {
		return control.EncodedValue{Value: string(b)}
	}
	return control.EncodedValue{Value: base64.StdEncoding.EncodeToString(b), Encoding: "base64"}
}

func decode(v control.EncodedValue) ([]byte, error) {
	switch v.Encoding {
	case "", "text":
		return []byte(v.Value), nil
	case "base64":
		return base64.StdEncoding.DecodeString(v.Value)
	}
	return nil, fmt.Errorf("encoding %.40q: want text or base64", v.Encoding)
}

// scheduleOf returns the form of a schedule in a file. Equal settings have equal forms.
func scheduleOf(name string, cfg *client.ScheduleConfig) control.ScheduleManifest {
	s := control.ScheduleManifest{
		Name: name, Cron: strings.Join(strings.Fields(cfg.Cron), " "), Zone: cfg.Zone, Every: control.Duration(cfg.Every),
		EncodedValue: encode(cfg.Value), TTL: control.Duration(cfg.TTL), Priority: int(cfg.Priority),
	}
	if s.Zone == "UTC" {
		s.Zone = ""
	}
	for _, h := range cfg.Headers {
		s.Headers = append(s.Headers, control.HeaderManifest{Key: h.Key, EncodedValue: encode(h.Value)})
	}
	slices.SortStableFunc(s.Headers, func(a, b control.HeaderManifest) int { return strings.Compare(a.Key, b.Key) })
	return s
}

// configOf returns a schedule's settings. It does not fail for a file from [Read].
func configOf(s *control.ScheduleManifest) (cfg client.ScheduleConfig, err error) {
	switch {
	case s.Priority < 0 || s.Priority > batch.MaxPriority:
		return cfg, fmt.Errorf("priority %d: want 0 to %d", s.Priority, batch.MaxPriority)
	case s.Every < 0 || s.TTL < 0:
		return cfg, errors.New("every or ttl is negative")
	}
	cfg = client.ScheduleConfig{Cron: s.Cron, Zone: s.Zone, Every: time.Duration(s.Every), TTL: time.Duration(s.TTL), Priority: uint8(s.Priority)}
	for _, h := range s.Headers {
		value, err := decode(h.EncodedValue)
		if err != nil {
			return cfg, fmt.Errorf("header %.100q: %w", h.Key, err)
		}
		cfg.Headers = append(cfg.Headers, client.Header{Key: h.Key, Value: value})
	}
	cfg.Value, err = decode(s.EncodedValue)
	return cfg, err
}

func checkSchedule(s *control.ScheduleManifest, rules ScheduleRules) error {
	if rules == nil {
		return errors.New("this server cannot reach the brokers, which store schedules")
	}
	if !control.ValidName(s.Name) {
		return fmt.Errorf("want a name that matches %s", control.NameRule)
	}
	cfg, err := configOf(s)
	if err != nil {
		return err
	}
	return rules.Check(s.Name, &batch.ScheduleSettings{
		Cron: cfg.Cron, Zone: cfg.Zone, Every: uint64(cfg.Every.Microseconds()), TTL: uint64(cfg.TTL.Microseconds()),
		Priority: cfg.Priority, Headers: batch.AppendHeaders(nil, cfg.Headers), Value: cfg.Value,
	})
}

// checkSchedules validates the schedules, so that an invalid file changes nothing.
func (f File) checkSchedules() error {
	for l := range Logs(f.Manifest) {
		if len(l.Schedules) > 0 && !l.canHaveSchedules() {
			return fmt.Errorf("%.200s has schedules, but is not a queue with keep unsettled", l.FullName())
		}
		seen := map[string]bool{}
		for i := range l.Schedules {
			s := &l.Schedules[i]
			err := checkSchedule(s, f.rules)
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
