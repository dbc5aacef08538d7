// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"fmt"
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
	Draining       bool      `json:"draining,omitempty" doc:"The broker gives up its replicas and receives no new ones"`
	Voter          bool      `json:"voter,omitempty" doc:"The node has a vote on the replicated catalog"`
	Address        string    `json:"address" doc:"Where clients connect"`
	PeerAddress    string    `json:"peer_address,omitempty" doc:"Where other brokers connect"`
	ControlAddress string    `json:"control_address,omitempty" doc:"Where a joined node serves this API"`
	Rack           string    `json:"rack,omitempty"`
	Version        string    `json:"version,omitempty"`
	Leads          int       `json:"leads" doc:"Shards that the broker leads"`
	Copies         int       `json:"copies" doc:"Shards that the broker holds a replica of"`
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
	Lost       []string `json:"lost,omitempty" doc:"Brokers that lost their replica"`
	Lagging    []string `json:"lagging,omitempty" doc:"Replicas that are unreachable or catching up"`
	State      string   `json:"state" enum:"online,under-replicated,opening,electing,unavailable"`
	Reason     string   `json:"reason,omitempty" doc:"Why the shard is not online"`

	Behind map[string]uint64 `json:"behind,omitempty" doc:"Committed batches that each lagging replica has not confirmed; counted from the election if it has not responded since"`
}

// Values of [Event.Kind].
const (
	EventRegistered = "registered" // a broker process registered
	EventDown       = "down"       // a broker stopped sending heartbeats, and the others cannot reach it
	EventUp         = "up"         // a broker that was down sends heartbeats again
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
	Kind       string    `json:"kind" doc:"registered, down, up, election, elected, lost, restored, move, drain, removed, forced, kept or format"`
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
	FirstShards int `json:"first_shards,omitempty" doc:"Required if shards were added to the log: the number before that"`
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
	return fetch[LogDocument](ctx, c, http.MethodPost, "/v1/orphans/"+url.PathEscape(id)+"/attach", 0, a)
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

// Values of [MoveDocument.Reason].
const (
	MoveHeal      = "heal"      // a copy is lost, or its broker has been down for too long
	MoveDrain     = "drain"     // a broker is being emptied
	MoveReplicas  = "replicas"  // the shard has more or fewer copies than its log asks for
	MoveRebalance = "rebalance" // copies or leaders are spread unevenly
	MoveOperator  = "operator"  // requested through the API
	MoveCancel    = "cancel"    // an earlier move is being undone
)

// Values of [MoveDocument.State].
const (
	MoveRunning = "running"
	MovePending = "pending" // needed, but not started yet
	MoveDone    = "done"    // the shard is already placed as requested
)

// MoveDocument is a change of a shard's replicas or leader, as the API shows it.
type MoveDocument struct {
	Log     string   `json:"log" doc:"Full name of the log"`
	Shard   uint32   `json:"shard"`
	Reason  string   `json:"reason" enum:"heal,drain,replicas,rebalance,operator,cancel"`
	State   string   `json:"state" enum:"running,pending,done"`
	From    []string `json:"from" doc:"Replicas before the move"`
	To      []string `json:"to,omitempty" doc:"Replicas after the move; absent while it is pending"`
	Leader  string   `json:"leader,omitempty" doc:"Broker that should lead after the move"`
	Copied  uint64   `json:"copied,omitempty" doc:"Batches that the new replica holds"`
	Total   uint64   `json:"total,omitempty" doc:"Batches that the leader holds"`
	Waiting string   `json:"waiting,omitempty" doc:"What the move is waiting for"`
}

// MoveRequest asks to move one copy of a shard, its leadership, or both.
type MoveRequest struct {
	From   string `json:"from,omitempty" doc:"Broker that gives up its replica; optional if the shard has one replica"`
	To     string `json:"to,omitempty" doc:"Broker that receives the replica"`
	Leader string `json:"leader,omitempty" doc:"Broker that should lead; it must hold a replica after the move"`
}

// Drain is the progress of emptying a broker.
type Drain struct {
	Node      string         `json:"node"`
	Draining  bool           `json:"draining"`
	Remaining int            `json:"remaining" doc:"Shards that still depend on the broker"`
	Moves     []MoveDocument `json:"moves,omitempty" doc:"Moves of the first 100 of those shards, running ones first"`
}

// PromoteRequest asks to restart a shard that has lost its majority from one broker's copy.
type PromoteRequest struct {
	Node  string `json:"node,omitempty" doc:"Broker to promote. Default: the live replica with the most recent log"`
	Force bool   `json:"force,omitempty" doc:"Accept the loss. Without it, the promotion is only described"`
}

// Promotion describes a forced promotion.
type Promotion struct {
	Log       string   `json:"log" doc:"Full name of the log"`
	Shard     uint32   `json:"shard"`
	Node      string   `json:"node" doc:"Broker whose replica becomes the shard"`
	Abandoned []string `json:"abandoned,omitempty" doc:"Brokers whose replicas no longer count"`
	Loses     string   `json:"loses" doc:"Which acknowledged records are lost"`
	Applied   bool     `json:"applied" doc:"False if the promotion was only described"`
}

func nodePath(node string) string { return "/v1/nodes/" + url.PathEscape(node) }

func (c *Client) shardPath(tenant, namespace, name string, shard uint32) string {
	return fmt.Sprintf("%s/shards/%d", c.Logs("log").one(tenant, namespace, name), shard)
}

// Moves returns the running moves, followed by the pending ones.
func (c *Client) Moves(ctx context.Context) ([]MoveDocument, error) {
	return list[MoveDocument](ctx, c, "/v1/moves")
}

// MoveShard starts a move.
func (c *Client) MoveShard(ctx context.Context, tenant, namespace, name string, shard uint32, r MoveRequest) (MoveDocument, error) {
	return fetch[MoveDocument](ctx, c, http.MethodPost, c.shardPath(tenant, namespace, name, shard)+"/move", 0, r)
}

// CancelMove starts returning a shard to the replicas that it had before its move.
func (c *Client) CancelMove(ctx context.Context, tenant, namespace, name string, shard uint32) error {
	return c.do(ctx, http.MethodDelete, c.shardPath(tenant, namespace, name, shard)+"/move", "", nil, nil)
}

// PromoteShard describes a forced promotion, and applies it if r.Force is set.
func (c *Client) PromoteShard(ctx context.Context, tenant, namespace, name string, shard uint32, r PromoteRequest) (Promotion, error) {
	return fetch[Promotion](ctx, c, http.MethodPost, c.shardPath(tenant, namespace, name, shard)+"/promote", 0, r)
}

// DrainNode starts moving every copy off a broker.
func (c *Client) DrainNode(ctx context.Context, node string) (Drain, error) {
	return fetch[Drain](ctx, c, http.MethodPost, nodePath(node)+"/drain", 0, nil)
}

// DrainProgress returns what remains on a broker.
func (c *Client) DrainProgress(ctx context.Context, node string) (Drain, error) {
	return fetch[Drain](ctx, c, http.MethodGet, nodePath(node)+"/drain", 0, nil)
}

// CancelDrain lets a broker hold copies again.
func (c *Client) CancelDrain(ctx context.Context, node string) error {
	return c.do(ctx, http.MethodDelete, nodePath(node)+"/drain", "", nil, nil)
}

// RemoveNode removes a broker that is drained or down from the cluster.
func (c *Client) RemoveNode(ctx context.Context, node string) error {
	return c.do(ctx, http.MethodDelete, nodePath(node), "", nil, nil)
}

// Rebalance starts spreading copies and leaders evenly.
func (c *Client) Rebalance(ctx context.Context) error {
	return c.do(ctx, http.MethodPost, "/v1/rebalance", "", nil, nil)
}

// HandoverPath is the path of the request that records a [Handover].
const HandoverPath = ReadOnlyPath + "/handover"

// Handover records the standby that a planned switch has chosen. It ends with the read-only mode. The
// standby may be serving, or its promotion may have been interrupted. The zero value is no handover.
type Handover struct {
	ID        string    `json:"id" doc:"Random. Only the standby's directory has it"`
	Standby   string    `json:"standby,omitempty" doc:"The name in the standby's reports"`
	Directory string    `json:"directory,omitempty" doc:"The standby's host and path, for people"`
	At        time.Time `json:"at"`
}

// Describe returns a phrase such as "handed over to standby b (host:/data) at 2027-01-02T10:00:00Z".
func (h Handover) Describe() string {
	to := "a standby"
	if h.Standby != "" {
		to = "standby " + h.Standby
	}
	if h.Directory != "" {
		to += " (" + h.Directory + ")"
	}
	return fmt.Sprintf("handed over to %s at %s", to, h.At.UTC().Format(time.RFC3339))
}

// HandoverRequest is the request body of [Client.HandOver].
type HandoverRequest struct {
	ID        string `json:"id" minLength:"1" maxLength:"64" doc:"Random. The standby must have stored it"`
	Replaces  string `json:"replaces,omitempty" maxLength:"64" doc:"The id of an interrupted switch of the same directory"`
	Standby   string `json:"standby,omitempty" maxLength:"300"`
	Directory string `json:"directory,omitempty" maxLength:"300"`
	NewSite   string `json:"new_site,omitempty" maxLength:"300" doc:"Text for refusals, such as an address. If omitted, an earlier one stays"`
	Version   uint64 `json:"version,omitempty" doc:"If set, the read-only mode must have lasted since this version"`
}

// HandOver is like [Client.SetReadOnly], and records the handover in the same commit. It is idempotent.
//
// If the site is handed over under an id other than the request's ID and Replaces, the error is
// already_exists. If the mode does not have the request's Version, it is conflict. In both cases
// nothing changes.
func (c *Client) HandOver(ctx context.Context, r HandoverRequest) (ReadOnlyStatus, error) {
	return fetch[ReadOnlyStatus](ctx, c, http.MethodPut, HandoverPath, 0, r)
}

// NodeRemoval is the outcome of removing a node.
type NodeRemoval struct {
	Keys []NodeKey `json:"keys,omitempty" doc:"The API keys that were created for a joined node's data directory"`
}

// NodeKey is an API key of the default tenant that a removed node's data directory holds.
type NodeKey struct {
	Name    string `json:"name"`
	Revoked bool   `json:"revoked"`
	Reason  string `json:"reason,omitempty" doc:"Why the key was kept"`
}

// RetireNode is [Client.RemoveNode], and also reports what became of a joined node's API key.
func (c *Client) RetireNode(ctx context.Context, node string) (NodeRemoval, error) {
	return fetch[NodeRemoval](ctx, c, http.MethodPost, nodePath(node)+"/retire", 0, nil)
}

// InvitationPrefix starts every invitation token, so that secret scanners can recognize one.
const InvitationPrefix = "mgi_"

// InvitationsPath is the collection of invitations.
const InvitationsPath = "/v1/invitations"

// Values of [Invitation.State].
const (
	InvitationOpen    = "open"
	InvitationUsed    = "used"
	InvitationExpired = "expired"
	InvitationRevoked = "revoked"
)

// InvitationRequest asks for an invitation. The zero value admits one node within an hour.
type InvitationRequest struct {
	Count         int      `json:"count,omitempty" doc:"Nodes that may join: 1 to 100. Default 1"`
	TTL           Duration `json:"ttl,omitempty" doc:"Time until the invitation expires, at most 7d. Default 1h"`
	DiscardMemory bool     `json:"discard_memory,omitempty" doc:"Accept that a single node's first invitation empties its memory logs"`
}

// Invitation lets nodes join a cluster as fully trusted members.
type Invitation struct {
	ID        string    `json:"id"`
	State     string    `json:"state" enum:"open,used,expired,revoked"`
	Count     int       `json:"count" doc:"Nodes that it admits in total"`
	Joined    []string  `json:"joined,omitempty" doc:"Nodes that it has admitted"`
	CreatedAt time.Time `json:"created_at"`
	ExpiresAt time.Time `json:"expires_at"`
	Token     string    `json:"token,omitempty" doc:"The secret for margay serve --join. It is shown only once"`
	Addresses []string  `json:"addresses,omitempty" doc:"Where the token's holder finds the cluster. Shown with the token"`
}

// Invite creates an invitation. A single node then becomes a cluster of one, and is briefly unavailable.
func (c *Client) Invite(ctx context.Context, r InvitationRequest) (Invitation, error) {
	return fetch[Invitation](ctx, c, http.MethodPost, InvitationsPath, 0, r)
}

// Invitations returns the invitations, oldest first and without their tokens.
func (c *Client) Invitations(ctx context.Context) ([]Invitation, error) {
	return list[Invitation](ctx, c, InvitationsPath)
}

// RevokeInvitation ends an invitation. Nodes that have joined stay.
func (c *Client) RevokeInvitation(ctx context.Context, id string) error {
	return c.do(ctx, http.MethodDelete, InvitationsPath+"/"+url.PathEscape(id), "", nil, nil)
}

// CAPath is the route of the CA of joined nodes.
const CAPath = "/v1/ca"

// Values of [CAStatus.Phase], in the order of a rotation.
const (
	CADistributing = "distributing" // the nodes are learning the new CA
	CAWaiting      = "waiting"      // both CAs are trusted, until an operator finishes the rotation
	CASwitching    = "switching"    // the nodes are taking certificates from the new CA
	CAStable       = "stable"       // there is one CA
)

// CAStatus describes the CA of joined nodes, and the progress of its rotation.
type CAStatus struct {
	Phase       string        `json:"phase" enum:"distributing,waiting,switching,stable"`
	Authorities []CAAuthority `json:"authorities" doc:"The trusted CAs, newest first"`
	PEM         string        `json:"pem" doc:"Their certificates, which clients must trust"`
	Pending     []string      `json:"pending,omitempty" doc:"Running nodes that have yet to apply this phase"`
	Away        []string      `json:"away,omitempty" doc:"Nodes that are down, and apply it when they return"`
}

// CAAuthority is one trusted CA.
type CAAuthority struct {
	Fingerprint string    `json:"fingerprint" doc:"SHA-256 of the certificate, in hexadecimal"`
	ExpiresAt   time.Time `json:"expires_at"`
	Issuing     bool      `json:"issuing" doc:"The nodes' certificates come from this CA"`
}

// CA returns the state of the CA of joined nodes.
func (c *Client) CA(ctx context.Context) (CAStatus, error) {
	return fetch[CAStatus](ctx, c, http.MethodGet, CAPath, 0, nil)
}

// RotateCA makes joined nodes trust a new CA in addition to the current one, and replaces their signing
// keys. The nodes complete that by themselves, and the phase is then [CAWaiting].
func (c *Client) RotateCA(ctx context.Context) (CAStatus, error) {
	return fetch[CAStatus](ctx, c, http.MethodPost, CAPath+"/rotate", 0, nil)
}

// FinishCARotation makes the nodes take certificates from the new CA, and then drop the old one. They
// complete that by themselves, and the phase is then [CAStable].
func (c *Client) FinishCARotation(ctx context.Context) (CAStatus, error) {
	return fetch[CAStatus](ctx, c, http.MethodPost, CAPath+"/finish", 0, nil)
}
