// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/wait"
)

const (
	// measureInterval is the longest time between two reports. Without requests, they only give the
	// instance last known figures in case the broker stops.
	measureInterval = 30 * time.Second
	// measureRest is how many times longer the broker rests than it measured, up to maxMeasureRest.
	measureRest    = 2
	maxMeasureRest = 250 * time.Millisecond
)

// measurer is a [Broker] that reports the usage of its logs.
type measurer interface {
	Measure(ctx context.Context) *brokerapi.Measurements
}

// sendMeasurements reports usage whenever an instance asks for it. It ignores failures, as
// [Agent.sendHeartbeats] does.
func (a *Agent) sendMeasurements(ctx context.Context, in *instance, m measurer) error {
	var (
		poll     brokerapi.MeasurePoll
		measured time.Time
		rested   time.Time
	)
	for ctx.Err() == nil {
		var round uint64
		if err := a.call(ctx, in, brokerapi.MeasurePath, a.catalog.position(), poll, &round); err != nil {
			poll = brokerapi.MeasurePoll{}
			wait.Sleep(ctx, maxBackoff) // the loop checks ctx
			continue
		}
		if poll.Report = nil; round != poll.Round || time.Since(measured) > measureInterval {
			wait.Sleep(ctx, time.Until(rested)) // the loop checks ctx
			measured = time.Now()
			poll = brokerapi.MeasurePoll{Round: round, Report: m.Measure(ctx)}
			rested = time.Now().Add(min(measureRest*time.Since(measured), maxMeasureRest))
		}
	}
	return ctx.Err()
}
