// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Values of [NodeDocument.State].
const (
	NodeUp   = "up"
	NodeDown = "down" // the control plane has no recent heartbeat
)

// NodeDocument is a broker as the API shows it.
type NodeDocument struct {
	Name           string    `json:"name"`
	State          string    `json:"state" enum:"up,down"`
	Reason         string    `json:"reason,omitempty" doc:"What is wrong with the broker, if anything"`
	Draining       bool      `json:"draining,omitempty" doc:"The broker gives up its copies and receives no new ones"`
	Voter          bool      `json:"voter,omitempty" doc:"The node has a vote on the replicated catalog"`
	Address        string    `json:"address" doc:"Where clients connect"`
	PeerAddress    string    `json:"peer_address,omitempty" doc:"Where other brokers connect"`
	ControlAddress string    `json:"control_address,omitempty" doc:"Where a joined node serves this API"`
	Rack           string    `json:"rack,omitempty"`
	Version        string    `json:"version,omitempty"`
	Leads          int       `json:"leads" doc:"Shards that the broker leads"`
	Copies         int       `json:"copies" doc:"Shards that the broker holds a copy of"`
	Unreachable    []string  `json:"unreachable,omitempty" doc:"Brokers that do not respond to this one"`
	ClockSkewMS    int64     `json:"clock_skew_ms" doc:"How far the broker's clock is ahead of the control plane's"`
	LastSeen       time.Time `json:"last_seen,omitzero" doc:"Time of the latest heartbeat"`
}

// Values of [ShardDocument.State].
const (
	ShardOnline          = "online"           // served, with every copy up to date
	ShardUnderReplicated = "under-replicated" // served, but a copy is missing, lost, unreachable or lagging
	ShardOpening         = "opening"          // the leader does not serve it yet
	ShardElecting        = "electing"         // the replicas are voting
	ShardUnavailable     = "unavailable"      // not served until a broker returns or is repaired
)

// ShardDocument is a shard as the API shows it.
type ShardDocument struct {
	Log        string   `json:"log" doc:"Full name of the log"`
	Shard      uint32   `json:"shard"`
	Leader     string   `json:"leader" doc:"Empty if the shard has no leader"`
	Generation uint64   `json:"generation" doc:"Leader epoch; rises with every change of leader"`
	Replicas   []string `json:"replicas" doc:"Brokers that the shard is placed on"`
	Lost       []string `json:"lost,omitempty" doc:"Replicas that lost their copy"`
	Lagging    []string `json:"lagging,omitempty" doc:"Replicas that are unreachable or catching up"`
	State      string   `json:"state" enum:"online,under-replicated,opening,electing,unavailable"`
	Reason     string   `json:"reason,omitempty" doc:"Why the shard is not online"`

	Behind map[string]uint64 `json:"behind,omitempty" doc:"Committed batches that each lagging replica has not confirmed; counted from the election if it has not responded since"`
}

// Values of [Event.Kind].
const (
	EventRegistered = "registered" // a broker process registered
	EventElection   = "election"   // an election opened
	EventElected    = "elected"    // an election named a leader
	EventLost       = "lost"       // a broker lost data
	EventRestored   = "restored"   // the catalog was found to be an older copy
	EventMove       = "move"       // a move started or took a step
	EventDrain      = "drain"      // a drain started or was cancelled
	EventRemoved    = "removed"    // a broker was removed from the cluster
	EventForced     = "forced"     // a promotion was forced, which may have lost records
	EventKept       = "kept"       // a broker moved batches that may have been acknowledged to lost/
	EventFormat     = "format"     // the format version rose
)

// Event is an entry in the cluster's timeline.
type Event struct {
	ID         uint64    `json:"id" doc:"Rises with every event"`
	Time       time.Time `json:"time"`
	Kind       string    `json:"kind" doc:"registered, election, elected, lost, restored, move, drain, removed, forced, kept or format"`
	Node       string    `json:"node,omitempty"`
	Log        string    `json:"log,omitempty"`
	Shard      *uint32   `json:"shard,omitempty"`
	Generation uint64    `json:"generation,omitempty"`
	Message    string    `json:"message"`
}

// Orphan is the data of a log that is on a broker's disk but not in the catalog, typically because
// the catalog was restored from an older backup.
type Orphan struct {
	ID     string   `json:"id" doc:"Id of the log, which names its directory"`
	Node   string   `json:"node"`
	Shards []uint32 `json:"shards" doc:"Shards that have a directory"`
}

// Attachment is the request to add an [Orphan] to the catalog.
type Attachment struct {
	Preset    string  `json:"preset" enum:"stream,cache,queue"`
	Tenant    string  `json:"tenant"`
	Namespace string  `json:"namespace"`
	Spec      LogSpec `json:"spec" doc:"Name and settings; shards is required and must be the number that the log had"`
	// FirstShards is [Log.FirstShards], which the files do not record.
	FirstShards int `json:"first_shards,omitempty" doc:"Required if shards were added to the stream: the number before that"`
}

// Items is the body of a listing that has no pages.
type Items[T any] struct {
	Items []T `json:"items" nullable:"false"`
}

func list[T any](ctx context.Context, c *Client, path string) ([]T, error) {
	var l Items[T]
	err := c.do(ctx, http.MethodGet, path, "", nil, &l)
	return l.Items, err
}

// Nodes returns the brokers in order of name.
func (c *Client) Nodes(ctx context.Context) ([]NodeDocument, error) {
	return list[NodeDocument](ctx, c, "/v1/nodes")
}

// BrokerAddresses returns where clients connect to a cluster's brokers. Any credential may ask. It
// returns none for a single node.
func (c *Client) BrokerAddresses(ctx context.Context) ([]string, error) {
	return list[string](ctx, c, "/v1/seeds")
}

// Shards returns the shards of a stream, cache or queue.
func (c *Client) Shards(ctx context.Context, tenant, namespace, name string) ([]ShardDocument, error) {
	return list[ShardDocument](ctx, c, c.Logs("log").one(tenant, namespace, name)+"/shards")
}

// Events returns the retained events whose ID is above after, oldest first.
func (c *Client) Events(ctx context.Context, after uint64) ([]Event, error) {
	return list[Event](ctx, c, "/v1/events?after="+strconv.FormatUint(after, 10))
}

// Orphans returns the logs that are on a broker's disk but not in the catalog.
func (c *Client) Orphans(ctx context.Context) ([]Orphan, error) {
	return list[Orphan](ctx, c, "/v1/orphans")
}

// AttachOrphan adds an orphan to the catalog, so that its records are served again.
func (c *Client) AttachOrphan(ctx context.Context, id string, a Attachment) (LogDocument, error) {
	var d LogDocument
	return d, c.do(ctx, http.MethodPost, "/v1/orphans/"+url.PathEscape(id)+"/attach", "", a, &d)
}

// DropOrphan permanently deletes an orphan's data.
func (c *Client) DropOrphan(ctx context.Context, id string) error {
	return c.do(ctx, http.MethodDelete, "/v1/orphans/"+url.PathEscape(id), "", nil, nil)
}

// ConfirmCatalog ends the warning that a cluster's status gives after its catalog was lost or rolled
// back. It does nothing if there is no such warning.
func (c *Client) ConfirmCatalog(ctx context.Context) error {
	return c.do(ctx, http.MethodPost, CatalogPath+"/confirm", "", nil, nil)
}
