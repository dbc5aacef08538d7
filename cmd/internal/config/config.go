// SPDX-License-Identifier: Apache-2.0

// Package config loads a node's configuration from a YAML file, the environment and flags, each
// overriding the one before. It rejects unknown keys and reports all errors together.
package config

import (
	"time"

	"margay.dev/wire"
)

// Config is a node's configuration. Each field's tags give its key in the file, its description and
// its default. Loading, validation, printing and the reference page are derived from them.
type Config struct {
	Data      string   `yaml:"data" flag:"data" doc:"Directory for all of the node's data; a relative path starts at the working directory" unset:"$XDG_DATA_HOME/margay"`
	Listen    Address  `yaml:"listen" flag:"listen" default:"127.0.0.1:7420" doc:"Address for clients: QUIC on this UDP port and TLS on the same TCP port; port 0 picks one that is free for both"`
	Advertise Endpoint `yaml:"advertise" flag:"advertise" unset:"listen" doc:"HOST or HOST:PORT that clients dial. For a wildcard listener, serve defaults to 127.0.0.1 and a broker to the first host in its certificate"`
	TCP       bool     `yaml:"tcp" default:"true" doc:"Also accept clients over TLS on TCP (margay+tls://), for networks that block UDP"`
	HTTP      Address  `yaml:"http" flag:"http" default:"127.0.0.1:7421" doc:"TCP address of the control plane, gateway, probes and metrics; port 0 takes a free one. It serves TLS, and on a loopback address also plain HTTP. The default port of margay broker is 7423"`
	MaxFormat int      `yaml:"max_format" flag:"max-format" default:"0" min:"0" max:"10" doc:"Highest format version to use. It holds the whole cluster back, which keeps the way back to a release with that version open; 0 sets no limit. A process with a limit below 9 does not start"`
	TimeZones string   `yaml:"time_zones" unset:"built in" doc:"Directory of IANA time zones, such as /usr/share/zoneinfo. It is read at the start, and schedules use it if it is newer than the built-in release"`
	Log       Log      `yaml:"log"`
	Shutdown  Shutdown `yaml:"shutdown"`
	Limits    Limits   `yaml:"limits"`
	Storage   Storage  `yaml:"storage"`
	Tier      Tier     `yaml:"tier"`
	Session   Session  `yaml:"session"`
	TLS       TLS      `yaml:"tls"`
	Cluster   Cluster  `yaml:"cluster"`
	Gateway   Gateway  `yaml:"gateway"`
	Kafka     Kafka    `yaml:"kafka"`

	SchemaRegistry SchemaRegistry `yaml:"schema_registry"`
}

// Log configures the node's logging to standard error.
type Log struct {
	Level  Level  `yaml:"level" flag:"log-level" default:"info" live:"true" doc:"Minimum severity of logged messages"`
	Format string `yaml:"format" flag:"log-format" default:"text" one:"text,json" doc:"Format of log lines"`
}

// Shutdown configures how the node stops.
type Shutdown struct {
	Grace   Duration `yaml:"grace" default:"1s" min:"10ms" max:"10m" doc:"Time allowed at shutdown to tell subscribers where to resume"`
	Timeout Duration `yaml:"timeout" default:"0s" min:"0s" max:"1h" doc:"Time after which a stopping process exits with status 1. 0s means grace plus 20s plus 50ms for each open shard, up to grace plus 80s. Give your service manager a longer one"`
}

// Limits bound the resources that clients can use.
type Limits struct {
	Memory                Size     `yaml:"memory" default:"0" doc:"Memory that the process may use; 0 uses the limit of its cgroup, if any. The node refuses work before reaching it, and lowers the defaults of key_memory, group_memory, in_flight and tier.cache to fit. If you set it, it also raises those of key_memory and group_memory"`
	Connections           int      `yaml:"connections" default:"10000" min:"1" max:"1000000" doc:"Maximum number of client connections"`
	ConnectionsPerAddress int      `yaml:"connections_per_address" default:"0" min:"0" max:"1000000" doc:"Maximum client connections from one IP address; 0 means no separate limit"`
	TLSSockets            int      `yaml:"tls_sockets" default:"0" min:"0" max:"10000000" doc:"Maximum TCP connections of native clients over TLS, which use one for each connection and busy lane; 0 means an eighth of the file descriptor limit. Logs get correspondingly fewer descriptors"`
	Lanes                 int      `yaml:"lanes_per_connection" default:"4160" min:"8" max:"65536" doc:"Maximum lanes (frame streams) per connection: one for control, and one for each subscription and publisher"`
	Subscriptions         int      `yaml:"subscriptions_per_connection" default:"4096" min:"1" max:"65536" doc:"Maximum subscriptions per connection"`
	InFlight              Size     `yaml:"in_flight" default:"128MiB" min:"1MiB" doc:"Maximum total size of unacknowledged publishes; at the limit, clients wait (backpressure)"`
	InFlightConnection    Size     `yaml:"in_flight_per_connection" default:"64MiB" min:"64KiB" doc:"Maximum size of unacknowledged publishes per connection; a single larger publish is refused"`
	AuthTimeout           Duration `yaml:"auth_timeout" default:"10s" min:"100ms" max:"10m" doc:"Time allowed for a new connection to present a valid token"`
	Frame                 Size     `yaml:"frame" default:"16MiB" min:"64KiB" max:"16MiB" doc:"Maximum size of a frame body from a client; a larger one closes the connection"`
	Batch                 Size     `yaml:"batch" default:"8MiB" min:"1KiB" max:"8MiB" doc:"Maximum uncompressed size of a published batch"`
	Record                Size     `yaml:"record" default:"8MiB" min:"1KiB" max:"8MiB" doc:"Maximum size of a record, including its key, headers and value"`
	Key                   Size     `yaml:"key" default:"4KiB" min:"16" max:"4KiB" doc:"Maximum size of a record's key; the default does not limit Kafka clients"`
	Headers               int      `yaml:"headers" default:"64" min:"1" max:"65535" doc:"Maximum number of headers per record; the default does not limit Kafka clients"`
	HeaderBytes           Size     `yaml:"header_bytes" default:"16KiB" min:"16" max:"8MiB" doc:"Maximum total size of a record's headers; the default does not limit Kafka clients"`
}

// Storage configures the disk space, files and memory used for data.
type Storage struct {
	DiskReserve Size `yaml:"disk_reserve" default:"8MiB" min:"1MiB" doc:"Free disk space below which new records are refused; reads continue"`
	LostLimit   Size `yaml:"lost_limit" default:"1GiB" min:"64KiB" doc:"Size at which lost/ accepts no more truncated tails, and separately no more whole replicas; the affected replicas then wait. The rebuild of a damaged one never waits"`
	JournalSize Size `yaml:"journal_size" default:"32MiB" max:"1GiB" doc:"Maximum size of the journal through which shards share flushes; 0 turns it off"`
	FlushSlots  int  `yaml:"flush_slots" default:"16" min:"1" max:"1024" doc:"Maximum number of concurrent flushes (fsync) across all shards"`
	SealedFiles int  `yaml:"sealed_files" default:"0" min:"0" max:"65536" doc:"Number of older segment files kept open for readers; 0 means an eighth of the file descriptor limit, up to 256"`
	GroupMemory Size `yaml:"group_memory" default:"256MiB" min:"1MiB" doc:"Memory for the consumer groups of all shards; when it runs low, groups load fewer messages ahead"`
	KeyMemory   Size `yaml:"key_memory" default:"1GiB" min:"1MiB" doc:"Memory budget for the key indexes of all shards, at about 83 bytes plus the key for each entry. At the limit, new keys are refused, as are reads by key from logs that keep all records"`

	ScrubRate     Size     `yaml:"scrub_rate" default:"8MiB" doc:"Bytes per second that the scrub rereads to find damaged replicas; 0 turns it off"`
	ScrubInterval Duration `yaml:"scrub_interval" default:"1d" min:"100ms" doc:"Pause between two passes of the scrub; the first begins at most 10m after a start"`
}

// Session configures the client transports: QUIC, and TLS over TCP.
type Session struct {
	KeepAlive           Duration `yaml:"keepalive" default:"3s" min:"100ms" max:"5m" doc:"Interval between keepalives on an idle connection"`
	Idle                Duration `yaml:"idle" default:"30s" min:"1s" max:"10m" doc:"Close a connection after receiving nothing for this long"`
	HandshakeTimeout    Duration `yaml:"handshake_timeout" default:"10s" min:"1s" max:"5m" doc:"Time allowed for the connection handshake"`
	ReadTimeout         Duration `yaml:"read_timeout" default:"30s" min:"1s" max:"10m" doc:"Close a lane if a partly received frame makes no progress for this long"`
	WriteTimeout        Duration `yaml:"write_timeout" default:"30s" min:"1s" max:"10m" doc:"Close a lane if a write makes no progress for this long"`
	PacketSize          int      `yaml:"packet_size" default:"1200" min:"1200" max:"1452" doc:"Initial UDP payload size; path MTU discovery raises it after the handshake"`
	SocketBuffer        Size     `yaml:"socket_buffer" default:"4MiB" min:"64KiB" max:"1GiB" doc:"Requested size of the UDP socket's send and receive buffers; limited by net.core.rmem_max and wmem_max"`
	Outbound            Size     `yaml:"outbound" default:"1MiB" min:"64KiB" max:"1GiB" doc:"Maximum size of the responses queued on a lane; the lane is closed if its client stops reading"`
	LaneWindow          Size     `yaml:"lane_window" default:"256KiB" min:"64KiB" max:"1GiB" doc:"Initial QUIC flow-control window of a lane; an unauthenticated client gets one lane"`
	MaxLaneWindow       Size     `yaml:"max_lane_window" default:"8MiB" min:"64KiB" max:"1GiB" doc:"Maximum QUIC flow-control window of a lane"`
	ConnectionWindow    Size     `yaml:"connection_window" default:"16MiB" min:"64KiB" max:"1GiB" doc:"Initial QUIC flow-control window of a connection; keep it well above lane_window, or one blocked lane stalls the others"`
	MaxConnectionWindow Size     `yaml:"max_connection_window" default:"16MiB" min:"64KiB" max:"1GiB" doc:"Maximum QUIC flow-control window of a connection"`
}

// The default of shutdown.timeout, beyond the grace. The Helm chart, the Compose project and the systemd
// units allow for maxStopTime.
const (
	minStopTime      = 20 * time.Second
	stopTimePerShard = 50 * time.Millisecond
	maxStopTime      = 80 * time.Second
)

// StopWithin returns the longest time from a stop signal to the exit of a process that has the given
// number of shards open. If that is negative, it is not known.
func (c *Config) StopWithin(shards int) time.Duration {
	if c.Shutdown.Timeout > 0 {
		return time.Duration(c.Shutdown.Timeout)
	}
	work := maxStopTime
	if shards >= 0 {
		work = min(work, minStopTime+time.Duration(shards)*stopTimePerShard)
	}
	return time.Duration(c.Shutdown.Grace) + work
}

// check validates the constraints between settings.
func (c *Config) check(fault func(format string, args []any, paths ...string)) {
	above := func(low, high string, ok bool) {
		if !ok {
			fault("%s must not be above %s", []any{low, high}, low, high)
		}
	}
	c.checkNetwork(fault)
	c.Kafka.check(fault)
	c.checkSchemaRegistry(fault)
	c.Tier.check(fault)
	c.Gateway.check(fault)
	s, l := &c.Session, &c.Limits
	if s.KeepAlive*2 > s.Idle {
		fault("session.keepalive must be at most half of session.idle, or one lost packet ends a connection", nil, "session.keepalive", "session.idle")
	}
	if stop := &c.Shutdown; stop.Timeout != 0 && stop.Timeout <= stop.Grace {
		fault("shutdown.timeout must be 0s or above shutdown.grace", nil, "shutdown.timeout", "shutdown.grace")
	}
	if l.Memory != 0 && l.Memory < minMemory {
		fault("limits.memory must be 0 or at least 64MiB", nil, "limits.memory")
	}
	above("session.lane_window", "session.max_lane_window", s.LaneWindow <= s.MaxLaneWindow)
	above("session.connection_window", "session.max_connection_window", s.ConnectionWindow <= s.MaxConnectionWindow)
	above("limits.in_flight_per_connection", "limits.in_flight", l.InFlightConnection <= l.InFlight)
	above("limits.batch", "limits.frame", l.Batch+wire.PublishHead <= l.Frame)
	above("limits.record", "limits.batch", l.Record <= l.Batch)
	above("limits.header_bytes", "limits.record", l.HeaderBytes <= l.Record)
	above("limits.connections_per_address", "limits.connections", l.ConnectionsPerAddress <= l.Connections)
}
