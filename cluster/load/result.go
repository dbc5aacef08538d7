// SPDX-License-Identifier: Apache-2.0

package load

import "time"

// Result is the outcome of a run. Its JSON is stable: fields are added, never renamed. See
// docs/reference/benchmarks.md for how to read it.
type Result struct {
	// System names the measured system, with its version and distinguishing settings. The driver
	// fills it in.
	System string `json:"system"`
	Spec   Spec   `json:"spec"`

	// Messages counts, over Seconds, the messages acknowledged (pub, latency, put), read (get),
	// delivered to each subscriber or watcher (sub, fanout, watch), settled (work) or passed to a
	// handler (handle).
	Messages int64   `json:"messages"`
	Bytes    int64   `json:"bytes"`
	Seconds  float64 `json:"seconds"`
	Rate     float64 `json:"rate"` // messages a second

	// Latency is absent where nothing was timed (sub, work).
	Latency *Quantiles `json:"latency,omitempty"`

	ClientCPU float64 `json:"client_cpu_seconds"`
	// ClientCPUPerMessage is in microseconds, and so is the server's.
	ClientCPUPerMessage float64 `json:"client_cpu_us_per_message"`
	// Server is absent when the server is not a process of this machine.
	Server *Server `json:"server,omitempty"`

	// Errors counts failed messages. Missing counts those neither acknowledged nor delivered when
	// the run stopped waiting.
	Errors     int64  `json:"errors"`
	FirstError string `json:"first_error,omitempty"`
	Missing    int64  `json:"missing"`
	// Unsent counts the messages of a fixed-rate schedule that were still unsent a second after its
	// end, because the system did not keep up. Each adds its wait so far to the latency.
	Unsent int64 `json:"unsent,omitempty"`
	// Interrupted reports that the run was stopped early.
	Interrupted bool `json:"interrupted,omitempty"`
}

// Quantiles of a latency, in microseconds.
type Quantiles struct {
	// Of names the interval that was timed.
	Of   LatencyOf `json:"of"`
	P50  float64   `json:"p50_us"`
	P90  float64   `json:"p90_us"`
	P99  float64   `json:"p99_us"`
	P999 float64   `json:"p999_us"`
	Max  float64   `json:"max_us"`
}

// LatencyOf names the interval that a latency measures.
type LatencyOf string

// At a fixed rate, latency starts at a message's scheduled send time, even if the system delayed
// the send (scheduled). Otherwise it starts at submission (sent), which hides sends delayed by a
// stall.
const (
	AckScheduled      LatencyOf = "ack from scheduled"
	AckSent           LatencyOf = "ack from sent"
	DeliveryScheduled LatencyOf = "delivery from scheduled"
	DeliverySent      LatencyOf = "delivery from sent"
	// AnswerScheduled and AnswerSent time a get.
	AnswerScheduled LatencyOf = "answer from scheduled"
	AnswerSent      LatencyOf = "answer from sent"
	// AllScheduled and AllSent time a watched put, once, until the last watcher has it.
	AllScheduled LatencyOf = "delivery to all from scheduled"
	AllSent      LatencyOf = "delivery to all from sent"
	// HandlerScheduled and HandlerSent time a push until its message reaches a handler.
	HandlerScheduled LatencyOf = "handler from scheduled"
	HandlerSent      LatencyOf = "handler from sent"
	// DueHanded times a delayed message from when it is due until it is delivered.
	DueHanded LatencyOf = "handed out from due"
	// WriteDone times an append to a file or a log, including any flush.
	WriteDone LatencyOf = "write"
)

// Server is the server process's resource use.
type Server struct {
	PID           int     `json:"pid"`
	CPU           float64 `json:"cpu_seconds"`
	CPUPerMessage float64 `json:"cpu_us_per_message"`
	// RSS is the highest resident memory that was seen during the run.
	RSS int64 `json:"rss_bytes"`
}

// Progress is a snapshot of a run in progress.
type Progress struct {
	Phase    string // the current phase
	Messages int64  // acknowledged or delivered in this phase
	Errors   int64
	Elapsed  time.Duration
}
