// SPDX-License-Identifier: Apache-2.0

package client

import (
	"margay.dev/client/internal/link"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// During an upgrade, a shard's leader may be older than the broker whose features the client has checked.

// forBroker returns a request in a form that the broker of conn can parse, or why there is none.
func forBroker(conn *link.Conn, request wire.Frame) (wire.Frame, *Error) {
	features := conn.Hello.Features
	switch f := request.(type) {
	case *wire.AwaitCall:
		if !features.Has(wire.FeatureCalls) {
			return nil, errOldBroker(conn, "calls")
		}
	case *wire.Browse:
		if f.LongestFirst && !features.Has(wire.FeatureLongestFirst) {
			return nil, errOldBroker(conn, "listing messages by their running time")
		}
	case *wire.GroupQuery:
		if f.CountBelow != 0 && !features.Has(wire.FeatureCount) {
			plain := *f // the caller estimates the count
			plain.CountBelow = 0
			return &plain, nil
		}
	case *wire.GroupCommand:
		if f.HasSettings {
			return settingsForBroker(conn, *f)
		}
	case *wire.ScheduleCommand:
		if f.Keep != 0 && !features.Has(wire.FeaturePartialUpdates) {
			whole := *f // the settings are complete, as the caller has read them
			whole.Keep = 0
			return &whole, nil
		}
	}
	return request, nil
}

// settingsForBroker is [forBroker] for a command with settings. A broker that does not know a setting has
// nothing to remove, so such a removal is dropped.
func settingsForBroker(conn *link.Conn, f wire.GroupCommand) (wire.Frame, *Error) {
	if !conn.Hello.Features.Has(wire.FeatureGroupFilters) {
		if f.Settings.Filter.Len() > 0 {
			return nil, errOldBroker(conn, "filters")
		}
		f.Settings.Filter = nil
	}
	if !conn.Hello.Features.Has(wire.FeatureTemporaryGroups) {
		if f.Settings.Temporary() {
			return nil, errOldBroker(conn, "temporary groups")
		}
		f.Settings.DeleteAfter = nil
	}
	if !conn.Hello.Features.Has(wire.FeatureThrottles) {
		if !f.Settings.Throttle.IsZero() {
			return nil, errOldBroker(conn, "throttles")
		}
		f.Settings.Throttle = nil
	}
	if !conn.Hello.Features.Has(wire.FeaturePartialUpdates) {
		f.Keep = 0 // the settings are complete, as the caller has read them
	}
	return &f, nil
}

func errOldBroker(conn *link.Conn, feature string) *Error {
	return code.New(code.Unsupported, "broker %s does not support %s: upgrade it", conn.Hello.Node, feature)
}

// explainOldBroker replaces the error with which an older broker refuses a frame that it cannot parse. The
// caller holds the lane's mu.
func (s *publishStream) explainOldBroker(ticket uint64, err *Error) *Error {
	features := s.conn.Hello.Features
	lacksCalls := err.Code == code.Unsupported && !features.Has(wire.FeatureCalls)
	lacksInitialTTL := err.Code == code.BadRequest && !features.Has(wire.FeatureInitialTTL)
	if !lacksCalls && !lacksInitialTTL {
		return err
	}
	for _, it := range s.l.line.Items() {
		if it.Ticket != ticket {
			continue
		}
		if lacksCalls && it.Value.call.KeepMs != 0 {
			return errOldBroker(s.conn, "calls")
		}
		for _, d := range it.Value.derives {
			if lacksInitialTTL && d.Op == wire.OpAddInitialTTL {
				// With the index, the unrelated records of the batch are resent without this one.
				return errOldBroker(s.conn, "increments with an initial TTL").With(code.DetailIndex, uint64(d.Record))
			}
		}
	}
	return err
}
