// SPDX-License-Identifier: Apache-2.0

package main

import (
	"runtime"
	"runtime/debug"
	"strings"

	"margay.dev/bench/internal/report"
	"margay.dev/bench/internal/rounds"
	"margay.dev/bench/internal/table"
)

// about describes how each system is run, by the first words of a cell's system. See
// docs/benchmarks/README.md.
var about = []struct {
	prefix, tuning string
	ours           bool // only its libraries have versions
}{
	{prefix: "Margay", tuning: "default settings"},
	{prefix: "JetStream", tuning: "file storage; unflushed is its default, flushed is `sync_interval: always`"},
	{prefix: "Kafka cluster", tuning: "as its operator has configured it"},
	{prefix: "core NATS", tuning: "no stream"},
	{prefix: "Redis", tuning: "`XADD`, `SET` and `GET`; flushed is `appendfsync always`"},
	{prefix: "BullMQ", tuning: "default job options, on a Redis with `appendfsync always`"},
	{prefix: "etcd", tuning: "flushes every write"},
	{prefix: "RabbitMQ", tuning: "a quorum queue with one replica"},
	{prefix: "raw", tuning: "writes of 64 KiB unless stated, with Margay's windows, packet sizes and socket buffers", ours: true},
}

// versions lists what was measured, in the order of about, with the versions that the drivers reported.
func versions(rows []table.Row, l *rounds.Log) []report.System {
	var all []report.System
	for _, a := range about {
		version, found := "", false
		for _, r := range rows {
			for _, c := range r.Cells {
				if !strings.HasPrefix(c.System, a.prefix) {
					continue
				}
				if v, ok := l.About[c.ID]; ok && !found {
					version, found = v.Version, true
					version, _, _ = strings.Cut(version, ",") // the rest describes how this cell used it
				}
			}
		}
		if a.ours {
			version = transports()
		}
		if found {
			all = append(all, report.System{Name: a.prefix, Version: version, Tuning: a.tuning})
		}
	}
	return all
}

// transports returns the versions of the transport libraries.
func transports() string {
	version := runtime.Version()
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, d := range info.Deps {
			if d.Path == "github.com/quic-go/quic-go" {
				version = "quic-go " + d.Version + ", " + version
			}
		}
	}
	return version
}
