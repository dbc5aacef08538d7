// SPDX-License-Identifier: Apache-2.0

// Package systems builds the command lines that start and drive each compared system.
package systems

import (
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"margay.dev/bench/internal/launch"
)

// Binaries is the directory of the built programs.
type Binaries string

func (b Binaries) path(name string) string { return filepath.Join(string(b), name) }

// Job is one measurement: an optional server, and its driver.
type Job struct {
	// Serve starts the server in its own directory. It is nil if there is no server.
	Serve func(dir string) launch.Command
	// Drive runs once the server is ready, and prints JSON. s is nil if there is no server.
	Drive func(dir string, s *launch.Server) launch.Command
	// Node is set if `margay bench` drives a single node, whose metrics are read afterwards.
	Node bool
}

// Load is a workload, as the flags that all drivers accept.
type Load struct {
	Workload                             string
	Clients, InFlight, Size, Shards      int
	Subscribers, Connections             int
	Keys, Watchers                       int
	Consumers, MaxInFlight               int
	AckEvery                             int  // messages per acknowledgement, if the peer supports it; 0 for its default
	Ordered                              bool // deliver each key's messages in order
	Filtered                             bool // give each consumer its own filtered group; for nats only
	Share                                int  // connections that all clients share; 0 for one each
	Dedup                                bool // give each message a dedup id
	Watch, Condition                     string
	Rate                                 float64
	Messages                             int64
	Duration, Warmup                     string
	Transport, Fsync, Storage, Mode, Via string
	TLS                                  bool
}

// replay and work are the workloads that read a fixed number of messages published beforehand.
const replay, work = "sub", "work"

// drive returns the arguments for every driver except Margay's own command.
func (l Load) drive() []string {
	return append([]string{"drive", "--workload", l.Workload}, l.flags()...)
}

func (l Load) flags() []string {
	var f []string
	number := func(name string, n int64) {
		if n > 0 {
			f = append(f, name, strconv.FormatInt(n, 10))
		}
	}
	word := func(name, v string) {
		if v != "" {
			f = append(f, name, v)
		}
	}
	number("--clients", int64(l.Clients))
	number("--in-flight", int64(l.InFlight))
	number("--size", int64(l.Size))
	number("--shards", int64(l.Shards))
	number("--subscribers", int64(l.Subscribers))
	number("--connections", int64(l.Connections))
	number("--keys", int64(l.Keys))
	number("--watchers", int64(l.Watchers))
	word("--watch", l.Watch)
	if l.Rate > 0 {
		word("--rate", strconv.FormatFloat(l.Rate, 'f', -1, 64))
	}
	number("--messages", l.Messages)
	if l.Messages == 0 {
		word("--duration", l.Duration)
	}
	number("--consumers", int64(l.Consumers))
	number("--max-in-flight", int64(l.MaxInFlight))
	if l.Ordered {
		f = append(f, "--ordered")
	}
	if l.Dedup {
		f = append(f, "--dedup")
	}
	word("--condition", l.Condition)
	if l.Workload != replay && l.Workload != work {
		word("--warmup", l.Warmup)
	}
	return f
}

func pid(s *launch.Server) string { return strconv.Itoa(s.PID) }

// Margay is a Margay node with a new home directory.
func (b Binaries) Margay(l Load) Job {
	data := func(dir string) string { return filepath.Join(dir, "data") }
	return Job{
		Node: true,
		Serve: func(dir string) launch.Command {
			return launch.Command{
				Argv: []string{
					b.path("margay"), "serve", "--data", data(dir), "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--output", "json",
				},
				Env: []string{
					"HOME=" + dir, "XDG_CONFIG_HOME=" + filepath.Join(dir, "config"), "XDG_DATA_HOME=" + filepath.Join(dir, "share"),
				},
			}
		},
		Drive: func(dir string, s *launch.Server) launch.Command {
			argv := append([]string{b.path("margay"), "bench", l.Workload}, l.flags()...)
			argv = append(argv, "--server", "context", "--context", filepath.Join(data(dir), "context.yaml"), "--server-pid", pid(s))
			argv = append(argv, "--transport", l.Transport, "--json")
			if l.Share > 0 {
				argv = append(argv, "--connections", strconv.Itoa(l.Share))
			}
			if l.Fsync != "" {
				argv = append(argv, "--fsync", l.Fsync)
			}
			if l.Storage != "" {
				argv = append(argv, "--storage", l.Storage)
			}
			return launch.Command{Argv: argv}
		},
	}
}

// Peer is one of the programs in bench/peers, which all take the same arguments.
func (b Binaries) Peer(name string, l Load) Job {
	return Job{
		Serve: func(dir string) launch.Command {
			argv := []string{b.path(name), "serve", "--dir", filepath.Join(dir, "data"), "--addr", "127.0.0.1:0"}
			if l.Mode != "" {
				argv = append(argv, "--mode", l.Mode)
			}
			if l.TLS {
				argv = append(argv, "--tls")
			}
			return launch.Command{Argv: argv}
		},
		Drive: func(_ string, s *launch.Server) launch.Command {
			argv := append([]string{b.path(name)}, l.drive()...)
			argv = append(argv, "--addr", s.Addr, "--pid", pid(s))
			if l.Via != "" {
				argv = append(argv, "--via", l.Via)
			}
			if l.Share > 0 {
				argv = append(argv, "--share", strconv.Itoa(l.Share))
			}
			if l.Filtered {
				argv = append(argv, "--filtered")
			}
			if l.AckEvery > 0 {
				argv = append(argv, "--ack-every", strconv.Itoa(l.AckEvery))
			}
			return launch.Command{Argv: argv}
		},
	}
}

// BullMQ is a Redis that flushes each write, with calls through BullMQ. args are those of
// `redis bullmq`.
func (b Binaries) BullMQ(args ...string) Job {
	j := b.Peer("redis", Load{Mode: "always"})
	j.Drive = func(_ string, s *launch.Server) launch.Command {
		return launch.Command{Argv: append([]string{b.path("redis"), "bullmq", "--addr", s.Addr, "--pid", pid(s)}, args...)}
	}
	return j
}

// Raw is a bare transport. args are those of `limits drive`.
func (b Binaries) Raw(transport string, args ...string) Job {
	return Job{
		Serve: func(string) launch.Command {
			return launch.Command{Argv: []string{b.path("limits"), "serve", "--transport", transport}}
		},
		Drive: func(_ string, s *launch.Server) launch.Command {
			argv := []string{b.path("limits"), "drive", "--transport", transport, "--addr", s.Addr, "--pid", pid(s)}
			return launch.Command{Argv: append(argv, args...)}
		},
	}
}

// Driver is a Margay node that bench/driver measures with args.
func (b Binaries) Driver(args ...string) Job {
	j := b.Margay(Load{})
	j.Node = false
	j.Drive = func(dir string, s *launch.Server) launch.Command {
		argv := append([]string{b.path("driver")}, args...)
		return launch.Command{Argv: append(argv, "--context", filepath.Join(dir, "data", "context.yaml"), "--pid", pid(s))}
	}
	return j
}

// Storage is Margay's log without a broker, alternating with bare writes that flush in the same
// way. args are those of `margay bench storage`.
func (b Binaries) Storage(args ...string) Job {
	return Job{Drive: func(dir string, _ *launch.Server) launch.Command {
		return launch.Command{Argv: append([]string{b.path("margay"), "bench", "storage", "--json", "--dir", dir}, args...)}
	}}
}

// OwnNode runs bench/keys or bench/queues, which start, stop and kill their own node.
func (b Binaries) OwnNode(program string, args ...string) Job {
	return Job{Drive: func(dir string, _ *launch.Server) launch.Command {
		return launch.Command{Argv: append([]string{b.path(program), "-data", dir, "-binaries", string(b)}, args...)}
	}}
}

// Lossy is a node under a load across a lossy link, with the given TCP congestion control.
func (b Binaries) Lossy(l Load, congestion string) Job {
	return Job{Drive: func(dir string, _ *launch.Server) launch.Command {
		return launch.Command{Argv: append([]string{
			"unshare", "-rn", b.path("lossy"), "-binaries", string(b), "-dir", dir, "-congestion", congestion,
			l.Workload, "--transport", l.Transport,
		}, l.flags()...)}
	}}
}

// Alone is the driver without a node.
func (b Binaries) Alone(args ...string) Job {
	return Job{Drive: func(string, *launch.Server) launch.Command {
		return launch.Command{Argv: append([]string{b.path("driver")}, args...)}
	}}
}

// The parts of a command that differ between runs: the server's port and process id.
var (
	address = regexp.MustCompile(`127\.0\.0\.1:[1-9][0-9]*`)
	process = regexp.MustCompile(`(-pid) [0-9]+`)
)

// Readable formats a command without the paths and ports that are specific to one machine.
func Readable(c launch.Command, root, binaries, dir string) string {
	s := c.String()
	for _, r := range [][2]string{{dir, "DIR"}, {url.QueryEscape(dir), "DIR"}, {binaries, "bin/bench"}, {root, "."}} {
		if r[0] != "" {
			s = strings.ReplaceAll(s, r[0], r[1])
		}
	}
	return process.ReplaceAllString(address.ReplaceAllString(s, "ADDR"), "$1 PID")
}

func (b Binaries) kafka(l Load, where, args []string) launch.Command {
	return launch.Command{Argv: slices.Concat([]string{b.path("kafka"), "--workload", l.Workload}, l.flags(), where, args)}
}

// MargayKafka is franz-go against three brokers, which bench/kafka starts.
func (b Binaries) MargayKafka(l Load, args ...string) Job {
	return Job{Drive: func(dir string, _ *launch.Server) launch.Command {
		return b.kafka(l, []string{"-margay", b.path("margay"), "-dir", filepath.Join(dir, "data")}, args)
	}}
}

// Kafka is franz-go against a running cluster. brokers holds its addresses, separated by commas.
func (b Binaries) Kafka(brokers string, l Load, args ...string) Job {
	return Job{Drive: func(string, *launch.Server) launch.Command { return b.kafka(l, []string{"-brokers", brokers}, args) }}
}

// Processor is bench/processor with three brokers, which it starts.
func (b Binaries) Processor(args ...string) Job {
	return Job{Drive: func(dir string, _ *launch.Server) launch.Command {
		where := []string{b.path("processor"), "-margay", b.path("margay"), "-dir", filepath.Join(dir, "data")}
		return launch.Command{Argv: slices.Concat(where, args)}
	}}
}

// KafkaProcessor is bench/processor against a running cluster. brokers is as for [Binaries.Kafka].
func (b Binaries) KafkaProcessor(brokers string, args ...string) Job {
	return Job{Drive: func(string, *launch.Server) launch.Command {
		return launch.Command{Argv: slices.Concat([]string{b.path("processor"), "-brokers", brokers}, args)}
	}}
}
