// SPDX-License-Identifier: Apache-2.0

package api

import (
	"fmt"
	"strings"
	"time"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// GroupDocument converts a group to the JSON form that the REST API and the CLI share.
func GroupDocument(g *client.GroupInfo) control.GroupDocument {
	d := control.GroupDocument{
		Name: g.Name, ID: fmt.Sprintf("%016x", g.ID), Resets: g.Resets, Created: g.Created.UTC(), Paused: g.Paused, Throttled: g.Throttled,
		Ready: g.Ready, InFlight: g.InFlight, Delayed: g.Delayed, Dead: g.Dead, Exact: g.Exact, Oldest: g.Oldest.UTC(),
		Totals: control.GroupTotals(g.Totals), Settings: g.Config.Document(),
		Consumers: []control.GroupConsumer{}, Shards: []control.GroupShard{},
	}
	for _, c := range g.Consumers {
		d.Consumers = append(d.Consumers, control.GroupConsumer(c))
	}
	for _, s := range g.Shards {
		d.Shards = append(d.Shards, control.GroupShard{
			Shard: s.Shard, Earliest: s.Start, Next: s.Next, Latest: s.End, Ready: s.Ready, InFlight: s.InFlight,
			Delayed: s.Delayed, Dead: s.Dead, Held: heldReason(s.Held), Throttled: s.Throttled,
		})
	}
	return d
}

func heldReason(h client.Held) string {
	switch h {
	case client.HeldNot:
		return ""
	case client.HeldPaused:
		return "paused"
	case client.HeldRanges:
		return "settled in too many pieces"
	case client.HeldDeadLetters:
		return "too many dead letters"
	case client.HeldParked:
		return "too many wait to be tried again"
	case client.HeldOpening:
		return "opening"
	case client.HeldKeys:
		return "waiting keys fill its memory"
	}
	return "held up"
}

func parsePosition(s string) (client.Place, error) {
	switch s {
	case "":
		return client.Place{}, nil
	case "earliest":
		return client.PlaceEarliest(), nil
	case "latest":
		return client.PlaceLatest(), nil
	}
	if t, err := time.Parse(time.RFC3339, strings.ToUpper(s)); err == nil {
		return client.PlaceTime(t), nil
	}
	if id, err := client.ParseMessageID(s); err == nil && strings.Contains(s, "/") {
		return client.PlaceOffset(id.Shard, id.Offset), nil
	}
	return client.Place{}, code.New(code.BadRequest, "position %.100q: want earliest, latest, an RFC 3339 time or SHARD/OFFSET", s)
}
