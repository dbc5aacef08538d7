// SPDX-License-Identifier: Apache-2.0

package load

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"time"
)

// Workload is a kind of load.
type Workload string

// The workloads.
const (
	// Pub publishes as fast as the windows allow, and measures acknowledgements per second.
	Pub Workload = "pub"
	// Latency publishes at a fixed rate, and measures from each message's scheduled send time to
	// its acknowledgement.
	Latency Workload = "latency"
	// Sub replays previously published messages, starting at the oldest.
	Sub Workload = "sub"
	// Fanout publishes while subscribers receive. It measures deliveries per second and the time
	// from send to each delivery. With one subscriber, that is the one-way latency.
	Fanout Workload = "fanout"
	// Put writes keys, at a fixed rate or as fast as the windows allow, and measures
	// acknowledgements per second.
	Put Workload = "put"
	// Get puts all keys, then reads them in random order, and measures responses per second.
	Get Workload = "get"
	// Watch puts while watchers watch. It measures deliveries per second, of every put to every
	// watcher, and the time from send until all watchers have it.
	Watch Workload = "watch"
	// Work pushes messages, then consumes them, and measures confirmed acknowledgements per second.
	Work Workload = "work"
	// Handle pushes while consumers run. It measures messages per second and the time from send to
	// the handler. A message is in flight until its acknowledgement is confirmed.
	Handle Workload = "handle"
)

// Workloads returns all workloads.
func Workloads() []Workload {
	return []Workload{Pub, Latency, Sub, Fanout, Put, Get, Watch, Work, Handle}
}

// HasKeys reports whether the workload needs a [KV] instead of a plain [System].
func (w Workload) HasKeys() bool { return w == Put || w == Get || w == Watch }

// HasQueue reports whether the workload needs a [Queue].
func (w Workload) HasQueue() bool { return w == Work || w == Handle }

// spreads reports whether the workload publishes to a stream, with random keys if [Spec.Keys] is set.
func (w Workload) spreads() bool { return w == Pub || w == Latency || w == Fanout }

// counted reports whether the workload ends by message count, because all its messages are stored
// before the first is read.
func (w Workload) counted() bool { return w == Sub || w == Work }

// Spec configures a measurement. It is part of every result.
type Spec struct {
	Workload Workload `json:"workload"`
	// Clients publish, or push, over a connection each.
	Clients int `json:"clients"`
	// InFlight bounds each client's unacknowledged messages or pending gets. For Fanout and Watch
	// it bounds the messages that some subscriber or watcher still lacks; for Handle, the unsettled
	// ones.
	InFlight int `json:"in_flight"`
	// Size of a message in bytes, StampSize at least.
	Size int `json:"size"`
	// The run ends after a total of Messages, or after Duration. Sub and Work use only Messages.
	Messages int64         `json:"messages,omitempty"`
	Duration time.Duration `json:"duration_ns,omitempty"`
	// Rate is messages a second of all clients together. 0 is as fast as possible.
	Rate float64 `json:"rate,omitempty"`
	// Warmup is how long the same load runs, uncounted, before the measurement.
	Warmup time.Duration `json:"warmup_ns,omitempty"`
	// Subscribers receive all messages each, over Connections.
	Subscribers int `json:"subscribers,omitempty"`
	Connections int `json:"connections,omitempty"`
	// Watchers of Watch watch the keys that are put. Watchers of Put watch all keys and take Pace
	// per change, to act as slow readers. Both kinds share Connections.
	Watchers int           `json:"watchers,omitempty"`
	Watch    Watched       `json:"watch,omitempty"`
	Pace     time.Duration `json:"pace_ns,omitempty"`
	// Keys is the number of keys, each KeySize bytes long. Puts use them round-robin unless Random
	// is set; gets are always random. If it is set for Pub, Latency or Fanout, each message gets a
	// random key, which spreads the messages over all shards.
	Keys    int  `json:"keys,omitempty"`
	KeySize int  `json:"key_size,omitempty"`
	Random  bool `json:"random,omitempty"`
	// Consumers of Work and Handle share the messages, over Connections. MaxInFlight bounds each
	// one's unsettled messages. Ordered delivers the messages of each key, drawn from Keys, one at
	// a time.
	Consumers   int  `json:"consumers,omitempty"`
	MaxInFlight int  `json:"max_in_flight,omitempty"`
	Ordered     bool `json:"ordered,omitempty"`
	// Dedup gives each message of Pub a new dedup id. Condition, unless empty, makes the puts of Put conditional.
	// Their clients then share Connections.
	Dedup     bool      `json:"dedup,omitempty"`
	Condition Condition `json:"condition,omitempty"`
	// Shards is the number of partitions, if the system supports them.
	Shards int `json:"shards"`
	// Prepared means that the messages for Sub already exist.
	Prepared bool `json:"prepared,omitempty"`
}

// Flags defines the flags common to all drivers for workload w. If w is empty, it defines the flags
// of all workloads and one that selects the workload. Call Fill and Validate after parsing.
func Flags(fs *flag.FlagSet, w Workload) *Spec {
	s := &Spec{Workload: w}
	def := Spec{Workload: w} // defaults for the help text; without a workload, Fill decides later
	if w == "" {
		fs.Func("workload", fmt.Sprintf("workload to run: one of %v", Workloads()), func(v string) error {
			s.Workload = Workload(v)
			return nil
		})
	} else {
		def.Fill()
	}
	if !w.counted() {
		s.publishFlags(fs, &def)
	}
	what, part := "message", "stream"
	switch {
	case w.HasKeys():
		what, part = "value", "cache"
	case w.HasQueue():
		part = "queue"
	}
	fs.IntVar(&s.Size, "size", 128, "size in bytes of each "+what)
	if w.counted() {
		fs.Int64Var(&s.Messages, "messages", 0, "messages to "+map[Workload]string{Sub: "read", Work: "consume"}[w]+" (default 1,000,000, limited to 1 GiB in total)")
	} else {
		fs.Int64Var(&s.Messages, "messages", 0, "stop after this many messages instead of after --duration")
	}
	if w == "" || w == Sub || w == Fanout {
		fs.IntVar(&s.Subscribers, "subscribers", def.Subscribers, "number of subscribers; each receives every message")
		fs.IntVar(&s.Connections, "connections", 0, "number of connections shared by the subscribers (default: one each)")
	}
	if w == "" || w == Sub {
		fs.BoolVar(&s.Prepared, "prepared", false, "read existing messages instead of publishing them first")
	}
	if w == "" || w.HasKeys() {
		s.keyFlags(fs, &def)
	}
	if w.spreads() {
		fs.IntVar(&s.Keys, "keys", 0, "give each message a random one of this many keys, which selects its shard (default: no keys)")
	}
	if w == "" || w.HasQueue() {
		s.queueFlags(fs)
	}
	s.carefulFlags(fs)
	fs.IntVar(&s.Shards, "shards", 1, "shards of the "+part+" created for the run")
	return s
}

func (s *Spec) publishFlags(fs *flag.FlagSet, def *Spec) {
	who := "publishers"
	if s.Workload.HasKeys() {
		who = "clients"
	}
	fs.IntVar(&s.Clients, "clients", def.Clients, who+", each with its own connection")
	window := "messages in flight per client"
	switch s.Workload {
	case Fanout:
		window += ": sent, but not yet received by all subscribers"
	case Get:
		window = "gets in flight per client"
	case Put:
		window = "puts in flight per client"
	case Handle:
		window += ": sent, but not yet settled (default 1)"
	case Watch:
		window = "puts in flight per client: sent, but not yet received by all watchers"
	default:
	}
	fs.IntVar(&s.InFlight, "in-flight", def.InFlight, window)
	fs.Var((*durationValue)(&s.Duration), "duration", "how long to measure (default 10s)")
	fs.DurationVar(&s.Warmup, "warmup", time.Second, "time to run the load before measuring")
	fs.Float64Var(&s.Rate, "rate", def.Rate, "total messages per second over all clients; 0 means as fast as possible")
}

// durationValue is a duration as a flag that shows no default.
type durationValue time.Duration

func (d *durationValue) String() string {
	if *d == 0 {
		return ""
	}
	return time.Duration(*d).String()
}

func (d *durationValue) Set(v string) error {
	n, err := time.ParseDuration(v)
	*d = durationValue(n)
	return err
}

// Fill sets defaults for the unset fields.
func (s *Spec) Fill() {
	fill := func(v *int, to int) {
		if *v == 0 {
			*v = to
		}
	}
	fill(&s.Clients, 1)
	fill(&s.Shards, 1)
	fill(&s.Size, 128)
	if s.Workload == Fanout {
		fill(&s.InFlight, 1000)
	}
	if s.Workload.HasKeys() {
		s.fillKeys(fill)
	}
	if s.Workload.HasQueue() {
		s.fillQueue(fill)
	}
	if s.Keys > 0 {
		fill(&s.KeySize, defaultKeySize)
	}
	fill(&s.InFlight, 500)
	if s.Workload == Latency && s.Rate == 0 {
		s.Rate = 10_000
	}
	switch {
	case s.Workload.counted() && s.Messages == 0 && s.Duration == 0:
		s.Messages = min(1_000_000, 1<<30/int64(max(s.Size, 1)))
	case s.Messages == 0 && s.Duration == 0:
		s.Duration = 10 * time.Second
	}
	if s.Workload == Sub || s.Workload == Fanout {
		fill(&s.Subscribers, 1)
		fill(&s.Connections, s.Subscribers)
	}
}

// Validate returns all faults.
func (s *Spec) Validate() error {
	var errs []error
	must := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	must(slices.Contains(Workloads(), s.Workload), "--workload %q: want one of %v", s.Workload, Workloads())
	must(s.Clients >= 1 && s.Clients <= 10_000, "--clients %d: want 1 to 10,000", s.Clients)
	must(s.InFlight >= 1 && s.InFlight <= 1_000_000, "--in-flight %d: want 1 to 1,000,000", s.InFlight)
	must(s.Size >= StampSize && s.Size <= 8<<20, "--size %d: want %d (for the timestamp) to 8388608", s.Size, StampSize)
	must(s.Messages >= 0, "--messages %d: want 1 or more", s.Messages)
	must(s.Duration >= 0, "--duration %v: want more than 0s", s.Duration)
	must(s.Messages == 0 || s.Duration == 0, "--messages and --duration cannot be used together")
	must(s.Warmup >= 0, "--warmup %v: want 0s or more", s.Warmup)
	must(s.Rate >= 0 && s.Rate <= 1e8, "--rate %v: want 0 (as fast as possible) to 100,000,000", s.Rate)
	must(s.Workload != Sub || (s.Duration == 0 && s.Rate == 0), "--duration and --rate do not apply to sub, which reads --messages as fast as possible")
	s.validateKeys(must)
	s.validateQueue(must)
	errs = append(errs, s.validateCareful())
	must(s.Shards >= 1, "--shards %d: want 1 or more", s.Shards)
	must(s.Subscribers >= 0 && s.Subscribers <= 100_000, "--subscribers %d: want 1 to 100,000", s.Subscribers)
	if !s.Workload.HasKeys() && !s.Workload.HasQueue() {
		must(s.Connections >= 0 && s.Connections <= s.Subscribers, "--connections %d: want 1 to --subscribers, which is %d", s.Connections, s.Subscribers)
	}
	return errors.Join(errs...)
}
