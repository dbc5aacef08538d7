// SPDX-License-Identifier: Apache-2.0

// Package descriptors divides the process's file descriptors among logs, segments and sockets.
package descriptors

// File descriptors not used by logs: HTTP connections, flushes in progress (a directory and a new
// segment each), sockets, the catalog and the runtime.
const (
	descriptorsOther = 64
	httpConnections  = 256
	minHTTP          = 16
	minLanes         = 16
)

// minLogs is the share that logs keep, however low the limit is.
const minLogs = 8

// Budget divides the process's file descriptors. Each part has a limit, so that none can take
// another's last descriptor. A share of 0 has no bound.
type Budget struct {
	Limit  int // the process's limit; 0 if it is unknown
	Logs   int // descriptors for open logs; further logs share them
	Sealed int // descriptors for reading sealed segments
	HTTP   int // connections to the HTTP port
	Lanes  int // TCP connections of native clients
}

// Divide splits the process's limit. sealed is the number wanted for sealed segments, or 0 for the
// default. lanes is set if clients also connect over TCP.
func Divide(limit, sealed int, lanes bool) Budget {
	if limit <= 0 {
		return Budget{Sealed: sealed, HTTP: httpConnections}
	}
	if sealed <= 0 {
		sealed = min(256, limit/8)
	}
	d := Budget{Limit: limit, Sealed: sealed, HTTP: min(httpConnections, max(minHTTP, limit/8))}
	if lanes {
		d.Lanes = max(minLanes, limit/8)
	}
	d.Logs = max(minLogs, limit-d.Sealed-d.HTTP-d.Lanes-descriptorsOther)
	return d
}

// SetLanes replaces the share of native clients. The logs give up the difference, as far as they can.
func (d *Budget) SetLanes(wanted int) {
	if d.Limit > 0 {
		wanted = min(wanted, d.Lanes+d.Logs-minLogs)
		d.Logs -= wanted - d.Lanes
	}
	d.Lanes = wanted
}

// TakeSockets takes a further listener's descriptors from the share of the logs, and returns their
// number. It returns 0 if there is no limit.
func (d *Budget) TakeSockets() int {
	if d.Limit <= 0 {
		return 0
	}
	taken := max(minLanes, d.Limit/8)
	d.Logs = max(minLogs, d.Logs-taken)
	return taken
}

// TakePeers takes the sockets of the links between brokers from the share of the logs. Over TLS, each
// other broker needs six.
func (d *Budget) TakePeers() {
	if d.Limit > 0 {
		d.Logs = max(minLogs, d.Logs-d.Limit/16)
	}
}

// MaxHTTP returns the most HTTP connections that a frontend may ask for.
func (d *Budget) MaxHTTP() int {
	if d.Limit == 0 {
		return 1 << 24
	}
	return max(d.HTTP, d.Limit/8)
}

// GrowHTTP raises the share of HTTP to the connections that a frontend wants, up to
// [Budget.MaxHTTP]. The logs give up those descriptors, and half as many for the frontend's own sockets.
func (d *Budget) GrowHTTP(wanted int) {
	connections := max(d.HTTP, min(wanted, d.MaxHTTP()))
	if d.Limit > 0 {
		d.Logs = max(minLogs, d.Logs-(connections-d.HTTP)-connections/2)
	}
	d.HTTP = connections
}
