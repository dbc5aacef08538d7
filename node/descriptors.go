// SPDX-License-Identifier: Apache-2.0

package node

// File descriptors not used by logs: HTTP connections, flushes in progress (a directory and a new
// segment each), sockets, the catalog and the runtime.
const (
	descriptorsOther = 64
	httpConnections  = 256
	minHTTP          = 16
	minLanes         = 16
)

// descriptors divides the process's file descriptors. Each part has a limit, so that none can take
// another's last descriptor. Logs beyond their limit share descriptors.
type descriptors struct {
	limit, logs, sealed, http, lanes int // 0 for no bound; lanes are TCP connections of clients
}

// divide splits the process's limit. sealed is the number wanted for sealed segments, or 0 for the
// default. lanes is set if clients also connect over TCP.
func divide(limit, sealed int, lanes bool) descriptors {
	if limit <= 0 {
		return descriptors{sealed: sealed, http: httpConnections}
	}
	if sealed <= 0 {
		sealed = min(256, limit/8)
	}
	d := descriptors{limit: limit, sealed: sealed, http: min(httpConnections, max(minHTTP, limit/8))}
	if lanes {
		d.lanes = max(minLanes, limit/8)
	}
	d.logs = max(8, limit-d.sealed-d.http-d.lanes-descriptorsOther)
	return d
}
