// SPDX-License-Identifier: Apache-2.0

package systems

import (
	"path/filepath"

	"margay.dev/bench/internal/launch"
)

func (b Binaries) replicated(mode, dir string, args ...string) launch.Command {
	argv := []string{b.path("replicated"), mode, "-margay", b.path("margay"), "-dir", filepath.Join(dir, "data")}
	return launch.Command{Argv: append(argv, args...)}
}

// unmetered drives a job without a server process to meter, because a cluster has several.
func unmetered(j Job) Job {
	return Job{Serve: j.Serve, Drive: func(dir string, s *launch.Server) launch.Command {
		return j.Drive(dir, &launch.Server{Addr: s.Addr})
	}}
}

// MargayCluster is three brokers under a load. Clients use the load's transport. args are further flags of
// bench/replicated, such as the transport between the brokers.
func (b Binaries) MargayCluster(l Load, args ...string) Job {
	j := unmetered(b.Margay(l))
	j.Serve = func(dir string) launch.Command { return b.replicated("serve", dir, args...) }
	return j
}

// LossyCluster is three brokers with a lossy link between them. peers is their transport, and congestion
// is TCP's congestion control.
func (b Binaries) LossyCluster(l Load, peers, congestion string) Job {
	return Job{Drive: func(dir string, _ *launch.Server) launch.Command {
		argv := []string{
			"unshare", "-rn", b.path("lossy"), "-binaries", string(b), "-dir", dir, "-peers", peers, "-congestion", congestion, l.Workload,
		}
		return launch.Command{Argv: append(argv, l.flags()...)}
	}}
}

// PeerCluster is three servers of a peer under a load, with three replicas.
func (b Binaries) PeerCluster(name string, l Load) Job {
	l.Mode += "-r3"
	return unmetered(b.Peer(name, l))
}

// Replicated is a measurement of bench/replicated, which starts its own cluster.
func (b Binaries) Replicated(mode string, args ...string) Job {
	return Job{Drive: func(dir string, _ *launch.Server) launch.Command { return b.replicated(mode, dir, args...) }}
}

// JetStreamFailover kills the leaders of a NATS cluster that it starts. mode is failover or full-failover.
func (b Binaries) JetStreamFailover(mode string, args ...string) Job {
	return Job{Drive: func(dir string, _ *launch.Server) launch.Command {
		return launch.Command{Argv: append([]string{b.path("nats"), mode, "-dir", dir}, args...)}
	}}
}

// WithMargay returns a job that uses another margay binary, as server and as driver.
func (b Binaries) WithMargay(j Job, binary string) Job {
	swap := func(c launch.Command) launch.Command {
		for i, arg := range c.Argv {
			if arg == b.path("margay") {
				c.Argv[i] = binary
			}
		}
		return c
	}
	other := Job{Node: j.Node, Drive: func(dir string, s *launch.Server) launch.Command { return swap(j.Drive(dir, s)) }}
	if j.Serve != nil {
		other.Serve = func(dir string) launch.Command { return swap(j.Serve(dir)) }
	}
	return other
}
