// SPDX-License-Identifier: Apache-2.0

package control

import "time"

// History holds recent figures of a log or a consumer, at even steps.
type History struct {
	End         time.Time `json:"end,omitzero" doc:"Time of the last value of each series"`
	StepSeconds float64   `json:"step_seconds" doc:"Time between two values"`
	// Series has a nil value for each step that was not measured.
	Series map[string][]*float32 `json:"series" doc:"Oldest first, and null if not measured. A log has bytes, records_in and records_out; a queue also depth and dead; a cache also keys. A consumer has lag and done; a group also in_flight, delayed, dead and failed. Rates are per second"`

	OmittedBeyond int `json:"omitted_beyond,omitempty" doc:"Present if there are no series, because only this many logs or consumers with the largest backlogs have a history"`
}

// Reasons of [Stuck].
const (
	// StuckNoConsumer means that no reader or worker is attached.
	StuckNoConsumer = "no_consumer"
	// StuckNoProgress means that a reader or worker is attached, and finishes nothing.
	StuckNoProgress = "no_progress"
	// StuckHungJob means that one job stays in flight. The group's other jobs may move.
	StuckHungJob = "hung_job"
	// StuckDeadLimit means that a group delivers nothing, because it has reached its limit of dead letters.
	StuckDeadLimit = "dead_letter_limit"
)

// Stuck describes a consumer that has work and makes no progress.
type Stuck struct {
	Reason string    `json:"reason" doc:"no_consumer, no_progress, hung_job or dead_letter_limit. Later releases may add others"`
	Since  time.Time `json:"since" doc:"Time of the first sample that had the work and the present position"`
	Shards []uint32  `json:"shards,omitempty" doc:"The shards or Kafka partitions that are stuck. Absent if a group is stuck as a whole"`

	MayBeEarlier bool `json:"may_be_earlier,omitempty" doc:"Whether the consumer was already in this state when the control plane started"`
}
