// SPDX-License-Identifier: Apache-2.0

package load

import (
	"flag"
	"fmt"
)

// defaultMaxInFlight is the default limit on a consumer's unsettled messages.
const defaultMaxInFlight = 1000

// queueFlags are those of work and handle.
func (s *Spec) queueFlags(fs *flag.FlagSet) {
	w := s.Workload
	fs.IntVar(&s.Consumers, "consumers", 0, "number of consumers sharing the messages (default 4; 1 with handle)")
	fs.IntVar(&s.MaxInFlight, "max-in-flight", 0, fmt.Sprintf("maximum unsettled messages per consumer (default %d)", defaultMaxInFlight))
	if w != Handle {
		fs.BoolVar(&s.Ordered, "ordered", false, "deliver each key's messages one at a time, in order")
	}
	if w == "" {
		return // others have these, too
	}
	fs.IntVar(&s.Connections, "connections", 0, "number of connections shared by the consumers (default: one each)")
	if w == Work {
		fs.IntVar(&s.Keys, "keys", 0, "number of distinct message keys (default: no keys)")
	}
}

// fillQueue sets the defaults of the queue workloads.
func (s *Spec) fillQueue(fill func(*int, int)) {
	if s.Workload == Handle {
		fill(&s.InFlight, 1)
		fill(&s.Consumers, 1)
	}
	fill(&s.Consumers, 4)
	fill(&s.MaxInFlight, defaultMaxInFlight)
	fill(&s.Connections, s.Consumers)
}

// validateQueue validates the fields specific to the queue workloads.
func (s *Spec) validateQueue(must func(ok bool, format string, args ...any)) {
	if !s.Workload.HasQueue() {
		must(s.Consumers == 0 && s.MaxInFlight == 0 && !s.Ordered, "--consumers, --max-in-flight and --ordered: for work and handle only")
		return
	}
	must(s.Consumers >= 1 && s.Consumers <= 100_000, "--consumers %d: want 1 to 100,000", s.Consumers)
	must(s.MaxInFlight >= 1 && s.MaxInFlight <= 100_000, "--max-in-flight %d: want 1 to 100,000", s.MaxInFlight)
	must(s.Connections >= 0 && s.Connections <= s.Consumers, "--connections %d: want 1 to --consumers, which is %d", s.Connections, s.Consumers)
	must(s.Keys >= 0 && s.Keys <= 10_000_000 && (s.Keys == 0 || s.Workload == Work), "--keys %d: want 1 to 10,000,000, and for work only", s.Keys)
	must(s.Keys == 0 || (s.KeySize >= defaultKeySize && s.KeySize <= 1024), "--key-size %d: want %d to 1024", s.KeySize, defaultKeySize)
	must(!s.Ordered || s.Keys > 0, "--ordered requires --keys")
	must(s.Workload != Work || (s.Duration == 0 && s.Rate == 0), "--duration and --rate do not apply to work, which consumes --messages as fast as possible")
	must(s.Subscribers == 0 && s.Watchers == 0, "--subscribers and --watchers do not apply to a queue; use --consumers")
}
