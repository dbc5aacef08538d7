// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
)

// The values of [KeyPlacement.Keys].
const (
	// KeysHome means that a request by key uses only the shard that the log's partitioner selects.
	KeysHome = "home"
	// KeysScattered means that reads by key ask every shard, and that conditions, counters and watches
	// are refused.
	KeysScattered = "scattered"
)

// KeyPlacement reports where a log expects the records of a key.
type KeyPlacement struct {
	Keys    string `json:"keys" enum:"home,scattered" doc:"home: requests by key use one shard. scattered: reads by key ask every shard, and conditions, counters and watches are refused"`
	ByKafka bool   `json:"by_kafka" doc:"Stored data shows that a Kafka producer has misplaced keys, so the log cannot be set to home"`
	// Unexplained counts records from before format version 4 only.
	Unexplained uint64 `json:"unexplained_records" doc:"Records outside their key's home shard that either a native publisher with a shard key or a Kafka producer wrote"`
}

// KeyPlacementChange is an operator's statement about a log's keys.
type KeyPlacementChange struct {
	Keys string `json:"keys" enum:"home,scattered" doc:"scattered if a Kafka producer has misplaced keys, and otherwise home"`
}

func keyPlacementPath(tenant, namespace, log string) string {
	return tenantPath(tenant) + "/namespaces" + pathLevel(namespace) + "/logs" + pathLevel(log) + "/key-placement"
}

// KeyPlacement searches a log for misplaced keys. While the brokers are reading the log, it fails with
// code.Opening, and a later call continues the search.
func (c *Client) KeyPlacement(ctx context.Context, tenant, namespace, log string) (p KeyPlacement, err error) {
	err = c.do(ctx, http.MethodGet, keyPlacementPath(tenant, namespace, log), "", nil, &p)
	return p, err
}

// SetKeyPlacement sets a log to [KeysHome] or [KeysScattered]. It searches like [Client.KeyPlacement].
// If a Kafka producer is known to have misplaced keys, KeysHome fails with code.Conflict. After any
// other error some shards may have changed, and the call should be repeated.
func (c *Client) SetKeyPlacement(ctx context.Context, tenant, namespace, log, keys string) (p KeyPlacement, err error) {
	err = c.do(ctx, http.MethodPut, keyPlacementPath(tenant, namespace, log), "", KeyPlacementChange{keys}, &p)
	return p, err
}
