// SPDX-License-Identifier: Apache-2.0

package connect

import (
	"context"
	"path"
	"strings"
	"sync"
	"time"

	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
)

// namesWait limits the request for real names, which only improves the output.
const namesWait = 2 * time.Second

// realNames holds the real names of Kafka topics whose logs are stored under other names. It is safe
// for concurrent use.
type realNames struct {
	mu       sync.Mutex
	byStored map[string]string // without tenant and namespace, which the hash does not depend on
	fetch    sync.Once
}

func (n *realNames) add(name string) {
	if stored := control.StoredName(name); stored != name {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.byStored == nil {
			n.byStored = map[string]string{}
		}
		n.byStored[path.Base(stored)] = path.Base(name)
	}
}

func (n *realNames) of(stored string) (name string, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	name, ok = n.byStored[path.Base(stored)]
	return name, ok
}

// Shown returns a log's name, which may be a full one, for the output. In text, that is the real name
// of its Kafka topic. The first name with a hash that the user has not typed causes a request to the
// control plane. If that fails, such names stay as they are.
func (conn *Connector) Shown(log string) string {
	if conn.term.Format() != output.Text || !control.MayBeStoredName(log) {
		return log
	}
	name, ok := conn.names.of(log)
	if !ok {
		conn.names.fetch.Do(conn.fetchRealNames)
		if name, ok = conn.names.of(log); !ok {
			return log
		}
	}
	return control.RealName(log, name)
}

func (conn *Connector) fetchRealNames() {
	t, err := conn.Target()
	if err != nil {
		return
	}
	c, err := conn.REST(t)
	if err != nil {
		return
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), namesWait)
	defer cancel()
	for l, err := range c.RenamedLogs(ctx) {
		if err == nil {
			conn.names.add(l.KafkaName)
		}
	}
}

// WithRealNames replaces the stored names in a message for a person, as far as the real ones are known.
func (conn *Connector) WithRealNames(message string) string {
	if conn.term.Format() == output.JSON {
		return message
	}
	conn.names.mu.Lock()
	defer conn.names.mu.Unlock()
	for stored, name := range conn.names.byStored {
		message = strings.ReplaceAll(message, stored, name)
	}
	return message
}
