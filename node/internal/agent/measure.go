// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/wait"
)

const (
	// measureInterval is the longest time between two reports of all logs. They give the instance last
	// known figures in case the broker stops.
	measureInterval = 30 * time.Second
	// measureRest is how many times longer the broker rests than it measured, up to maxMeasureRest.
	measureRest    = 2
	maxMeasureRest = 250 * time.Millisecond
)

// measurer is a [Broker] that reports the usage of its logs.
type measurer interface {
	Measure(ctx context.Context, order brokerapi.MeasureOrder) *brokerapi.Measurements
}

// sendMeasurements reports usage whenever an instance asks for it. It ignores failures, as
// [Agent.sendHeartbeats] does.
func (a *Agent) sendMeasurements(ctx context.Context, in *instance, m measurer) error {
	var (
		poll        = brokerapi.MeasurePoll{ReadsOrders: true}
		measuredAll time.Time
		rested      time.Time
	)
	for ctx.Err() == nil {
		var order brokerapi.MeasureOrder
		err := a.call(ctx, in, brokerapi.MeasurePath, a.catalog.position(), poll, &order)
		poll.Report = nil
		if err != nil {
			poll.Round = 0
			wait.Sleep(ctx, maxBackoff) // the loop checks ctx
			continue
		}
		allAreDue := time.Since(measuredAll) > measureInterval
		if order.Round == poll.Round && !allAreDue {
			continue
		}
		wait.Sleep(ctx, time.Until(rested)) // the loop checks ctx
		began := time.Now()
		if order.All || allAreDue {
			order = brokerapi.MeasureOrder{Round: order.Round, All: true}
			measuredAll = began
		}
		poll.Round = order.Round
		poll.Report = m.Measure(ctx, order)
		rested = time.Now().Add(min(measureRest*time.Since(began), maxMeasureRest))
	}
	return ctx.Err()
}
