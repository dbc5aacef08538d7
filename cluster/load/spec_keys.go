// SPDX-License-Identifier: Apache-2.0

package load

import (
	"flag"
	"fmt"
	"slices"
	"time"
)

// Watched selects what each watcher of the Watch workload watches.
type Watched string

// Watchers watch either one key that receives all puts, or the prefix of all the run's keys.
const (
	WatchKey    Watched = "key"
	WatchPrefix Watched = "prefix"
)

const (
	// defaultKeys is the number of keys to put or get.
	defaultKeys = 1000
	// defaultKeySize fits every key number.
	defaultKeySize = len(KeyPrefix) + 10
	// defaultWindow is how many puts and gets are in flight.
	defaultWindow = 64
	// defaultPace is the time that a slow watcher of Put takes per change: a hundred a second.
	defaultPace = 10 * time.Millisecond
)

// keyFlags are those of put, get and watch.
func (s *Spec) keyFlags(fs *flag.FlagSet, def *Spec) {
	w := s.Workload
	fs.IntVar(&s.Keys, "keys", 0, "number of distinct keys (default 1,000; 1 when one key is watched)")
	fs.IntVar(&s.KeySize, "key-size", 0, fmt.Sprintf("key size in bytes (default %d)", defaultKeySize))
	if w == Get {
		return
	}
	fs.BoolVar(&s.Random, "random", false, "put keys in random order instead of sequentially")
	if w == Put {
		fs.IntVar(&s.Watchers, "watchers", 0, "number of slow watchers of all keys")
	} else {
		fs.IntVar(&s.Watchers, "watchers", def.Watchers, "number of watchers; each receives every put")
	}
	if w != "" {
		fs.IntVar(&s.Connections, "connections", 0, "number of connections shared by the watchers (default: one each)")
	}
	if w == "" || w == Watch {
		fs.StringVar((*string)(&s.Watch), "watch", string(def.Watch), "what each watcher watches: key (one, to which all puts go) or prefix (all keys)")
	}
	if w == "" || w == Put {
		fs.DurationVar(&s.Pace, "pace", def.Pace, "time that a slow watcher spends on each change (default 10ms)")
	}
}

// fillKeys is Fill for the workloads with keys.
func (s *Spec) fillKeys(fill func(*int, int)) {
	if s.Condition != "" {
		fill(&s.Keys, s.Clients)
	}
	fill(&s.InFlight, defaultWindow)
	if s.Workload == Watch {
		fill(&s.Watchers, 1)
		if s.Watch == "" {
			s.Watch = WatchKey
		}
		if s.Watch == WatchKey {
			fill(&s.Keys, 1)
		}
	}
	fill(&s.Keys, defaultKeys)
	fill(&s.KeySize, defaultKeySize)
	if s.Workload == Put && s.Watchers > 0 && s.Pace == 0 {
		s.Pace = defaultPace
	}
	if s.Watchers > 0 {
		fill(&s.Connections, s.Watchers)
	}
}

// receivers returns how many receivers must have a message before it stops being in flight, or 0 if
// the workload waits for none.
func (s *Spec) receivers() int {
	switch s.Workload {
	case Fanout:
		return s.Subscribers
	case Watch:
		return s.Watchers
	case Handle:
		return 1
	default:
		return 0
	}
}

// validateKeys validates the fields specific to workloads with keys.
func (s *Spec) validateKeys(must func(ok bool, format string, args ...any)) {
	if !s.Workload.HasKeys() {
		must(s.Watchers == 0 && s.Watch == "" && s.Pace == 0 && !s.Random, "--random, --watchers, --watch and --pace: for put, get and watch only")
		must(s.Keys == 0 || s.Workload != Sub, "--keys does not apply to sub")
		if s.Keys == 0 || !s.Workload.spreads() {
			return
		}
	}
	must(s.KeySize >= defaultKeySize && s.KeySize <= 1024, "--key-size %d: want %d to 1024", s.KeySize, defaultKeySize)
	must(!s.Random || s.Workload != Get, "--random does not apply to get, which always reads in random order")
	must(s.Keys >= 1 && s.Keys <= 10_000_000, "--keys %d: want 1 to 10,000,000", s.Keys)
	if s.Workload.spreads() {
		return
	}
	must(s.Watchers >= 0 && s.Watchers <= 100_000, "--watchers %d: want 1 to 100,000", s.Watchers)
	sharers, name := s.Watchers, "watchers"
	if s.Condition != "" {
		sharers, name = s.Clients, "clients"
	}
	must(s.Connections >= 0 && s.Connections <= sharers, "--connections %d: want 1 to --%s, which is %d", s.Connections, name, sharers)
	must(s.Pace >= 0 && s.Pace <= time.Minute, "--pace %v: want more than 0s, and 1m at most", s.Pace)
	must(s.Subscribers == 0, "--subscribers %d: use --watchers for a cache", s.Subscribers)
	must(s.Watchers == 0 || s.Workload != Get, "--watchers %d: does not apply to get", s.Watchers)
	must(s.Pace == 0 || (s.Workload == Put && s.Watchers > 0), "--pace %v: applies only to put with --watchers", s.Pace)
	if s.Workload != Watch {
		must(s.Watch == "", "--watch %s: applies only to the watch workload", s.Watch)
		return
	}
	must(slices.Contains([]Watched{WatchKey, WatchPrefix}, s.Watch), "--watch %q: want key or prefix", s.Watch)
	must(s.Watch != WatchKey || s.Keys == 1, "--keys %d: --watch key uses a single key; use --watch prefix for more", s.Keys)
	must(s.Size >= MarkedSize, "--size %d: want at least %d, for the timestamp and marker of a watched value", s.Size, MarkedSize)
}
