// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// IdentityPath is the route of the [ClusterIdentity]. It needs no token.
const IdentityPath = "/v1/identity"

// ClusterIdentity names one history of a cluster. A restored or promoted copy has its original's id, CA and
// API keys, and may have its addresses. Only RestoredVersion tells the two apart.
type ClusterIdentity struct {
	Cluster         string `json:"cluster"`
	RestoredVersion uint64 `json:"restored_version" doc:"Differs after each restore or promotion, and is zero before the first"`
}

// Identity asks the server which cluster it belongs to. It sends no credential.
func (c *Client) Identity(ctx context.Context) (ClusterIdentity, error) {
	var id ClusterIdentity
	err := c.once(ctx, http.MethodGet, IdentityPath, "", "", nil, &id)
	return id, err
}

// LogLevel is the minimum severity of the messages that a node logs.
type LogLevel slog.Level

// LogLevels returns the level names, the most verbose first.
func LogLevels() []string { return []string{"debug", "info", "warn", "error"} }

// String returns the level's name.
func (l LogLevel) String() string { return strings.ToLower(slog.Level(l).String()) }

// UnmarshalText parses one of the names in [LogLevels].
func (l *LogLevel) UnmarshalText(b []byte) error {
	i := slices.Index(LogLevels(), string(b))
	if i < 0 {
		return fmt.Errorf("%.40q: want debug, info, warn or error", b)
	}
	*l = LogLevel(slog.LevelDebug + slog.Level(i)*(slog.LevelInfo-slog.LevelDebug))
	return nil
}

// LogLevelDocument is the request and response body of the log level resource.
type LogLevelDocument struct {
	Level string `json:"level" doc:"Minimum severity that is logged" enum:"debug,info,warn,error"`
}

const logLevelPath = "/v1/debug/log-level"

// LogLevel returns the node's log level.
func (c *Client) LogLevel(ctx context.Context) (LogLevelDocument, error) {
	return fetch[LogLevelDocument](ctx, c, http.MethodGet, logLevelPath, 0, nil)
}

// SetLogLevel sets the node's log level until the next change, reload or restart.
func (c *Client) SetLogLevel(ctx context.Context, level string) (LogLevelDocument, error) {
	return fetch[LogLevelDocument](ctx, c, http.MethodPut, logLevelPath, 0, LogLevelDocument{Level: level})
}

// profilePath is where a node serves the profiles of Go's net/http/pprof.
const profilePath = "/debug/pprof/"

// Profiles returns the kinds of profile that [Client.Profile] accepts.
func Profiles() []string {
	return []string{"cpu", "heap", "allocs", "block", "mutex", "goroutine", "trace"}
}

// Profile profiles the node for d and returns input for `go tool pprof` or `go tool trace`. Heap,
// allocs and goroutine profiles are snapshots if d is 0, and otherwise cover changes during d.
func (c *Client) Profile(ctx context.Context, kind string, d time.Duration) ([]byte, error) {
	if !slices.Contains(Profiles(), kind) {
		return nil, code.New(code.BadRequest, "unknown profile kind %q", kind)
	}
	path := profilePath + kind
	if kind == "cpu" {
		path = profilePath + "profile"
	}
	if d > 0 {
		path += "?" + url.Values{"seconds": {strconv.Itoa(max(1, int(d.Seconds())))}}.Encode()
	}
	// The response arrives after profiling ends, so extend the timeout.
	patient := &Client{cfg: c.cfg, http: c.http, trust: c.trust}
	preferred := c.preferred.Load()
	patient.bases.Store(new(c.instances()[preferred:][:1]))
	patient.cfg.Timeout += d
	patient.cached.Store(c.cached.Load())
	var b []byte
	return b, patient.do(ctx, http.MethodGet, path, "", nil, &b)
}

// ConnectionDocument is an authenticated connection from a client to a broker.
type ConnectionDocument struct {
	ID             string    `json:"id" doc:"NODE:CONN, where CONN names the connection in the broker's log"`
	Node           string    `json:"node"`
	Tenant         string    `json:"tenant"`
	Subject        string    `json:"subject" doc:"Name of the API key or user"`
	Remote         string    `json:"remote" doc:"The client's address"`
	Client         string    `json:"client" doc:"The library, or kafka and the client.id, as the client reported it. The names of its consumers follow in parentheses"`
	Connected      time.Time `json:"connected"`
	Subscriptions  uint32    `json:"subscriptions" doc:"Open subscriptions, watch lanes and consumers"`
	PublishedBytes uint64    `json:"published_bytes" doc:"Bytes received in publishes, including refused ones"`
}

// ConnectionPage is one page of connections, in order of broker.
type ConnectionPage struct {
	Items       []ConnectionDocument `json:"items"`
	Next        string               `json:"next,omitempty" doc:"Cursor of the next page, which may be empty"`
	Unreachable []string             `json:"unreachable,omitempty" doc:"Brokers that did not respond, and whose connections are missing"`
}

func connectionsPath(tenant string) string { return scopePath(tenant) + "/connections" }

// Connections returns the connections of a tenant, or of all tenants if it is empty. It also
// returns the brokers that did not respond.
func (c *Client) Connections(ctx context.Context, tenant string) (all []ConnectionDocument, unreachable []string, err error) {
	for cursor := ""; ; {
		var p ConnectionPage
		if err := c.do(ctx, http.MethodGet, connectionsPath(tenant)+"?limit=1000&cursor="+url.QueryEscape(cursor), "", nil, &p); err != nil {
			return nil, nil, err
		}
		all, unreachable = append(all, p.Items...), append(unreachable, p.Unreachable...)
		if cursor = p.Next; cursor == "" {
			return all, slices.Compact(unreachable), nil
		}
	}
}

// CloseConnection closes a connection of the tenant, or of any tenant if it is empty. The client
// can reconnect unless its key is revoked.
func (c *Client) CloseConnection(ctx context.Context, tenant, id string) error {
	return c.do(ctx, http.MethodDelete, connectionsPath(tenant)+pathLevel(id), "", nil, nil)
}

// CatalogPath is the route that exports the catalog.
const CatalogPath = "/v1/catalog"

// maxCatalog bounds an exported catalog, in bytes.
const maxCatalog = 1 << 30

// BackupResource guards backups. Reading one requires the action backup on it, which only a grant on
// everything provides.
const BackupResource = "_node/_node/backup"

// CatalogExport is the part of the catalog that a backup keeps. It omits brokers, shard assignments
// and signing keys, which a restore creates again.
type CatalogExport struct {
	Cluster    string       `json:"cluster"`
	Version    uint64       `json:"version"`
	Generation uint64       `json:"generation" doc:"Highest generation of any shard"`
	Format     Format       `json:"format,omitempty" doc:"Format version that a release must support to restore the logs"`
	Authority  string       `json:"authority,omitempty" doc:"A single node's CA and its private key, in PEM"`
	Rows       []CatalogRow `json:"rows"`
}

// CatalogRow is a row of the catalog in its stored format.
type CatalogRow struct {
	Kind  string          `json:"kind"`
	Key   string          `json:"key"`
	Value json.RawMessage `json:"value"`
}

// ExportCatalog returns the catalog at one version. The result contains secrets.
func (c *Client) ExportCatalog(ctx context.Context) (CatalogExport, error) {
	return fetch[CatalogExport](ctx, c, http.MethodGet, CatalogPath, 0, nil)
}

// CatalogHeadPath is the route of the [CatalogHead].
const CatalogHeadPath = CatalogPath + "/head"

// CatalogHead summarizes the catalog, so that a standby need export it only after a change.
type CatalogHead struct {
	Cluster         string `json:"cluster"`
	Version         uint64 `json:"version"`
	Tag             string `json:"tag,omitempty" doc:"Random. A catalog that returns to an earlier state repeats versions, but not their tags"`
	RestoredVersion uint64 `json:"restored_version,omitempty" doc:"Differs after each restore or promotion"`
	Generation      uint64 `json:"generation" doc:"Highest generation of any shard"`
	Contents        string `json:"contents" doc:"Changes with the export, except for audit entries, events and the last use of keys"`
	Placement       string `json:"placement" doc:"Changes with the shards' leaders and the brokers' addresses"`
}

// CatalogHead returns the current summary, which is the same on every instance. It is cheap and not
// audited. Call it before [Client.ExportCatalog], so that no change is missed.
func (c *Client) CatalogHead(ctx context.Context) (CatalogHead, error) {
	return fetch[CatalogHead](ctx, c, http.MethodGet, CatalogHeadPath, 0, nil)
}

// CatalogHistoryPath is the route of the [CatalogHistory].
const CatalogHistoryPath = CatalogPath + "/history"

// CatalogHistory relates the current catalog to an earlier [CatalogHead].
type CatalogHistory struct {
	Forked  bool          `json:"forked" doc:"The catalog never had that version and tag. Only the latest 1,024 versions are compared"`
	Deleted []batch.LogID `json:"deleted" doc:"Logs that were deleted after that version. Beyond the latest 1,024 versions, only the latest 10,000 are known"`
}

// CatalogHistory reports whether the catalog descends from an earlier head, and which logs it has deleted
// since. If the head has no tag, Forked is false.
func (c *Client) CatalogHistory(ctx context.Context, since CatalogHead) (CatalogHistory, error) {
	query := url.Values{"version": {strconv.FormatUint(since.Version, 10)}, "tag": {since.Tag}}
	return fetch[CatalogHistory](ctx, c, http.MethodGet, CatalogHistoryPath+"?"+query.Encode(), 0, nil)
}

// StandbysPath is the path of the standbys' reports.
const StandbysPath = "/v1/standbys"

const (
	// StandbyReportInterval is how often a standby calls [Client.ReportStandby].
	StandbyReportInterval = 5 * time.Second
	// StandbySilence is the age of its last report from which a standby is [StandbySilent].
	StandbySilence = time.Minute
	// maxStoppedShards bounds the shards that a report names.
	maxStoppedShards = 10
)

// Values of [Standby.State], worst first.
const (
	StandbySilent    = "silent"    // it has not reported for [StandbySilence]
	StandbyStopped   = "stopped"   // it, or one of its shards, waits for an operator
	StandbyCopying   = "copying"   // some shards have no complete copy yet
	StandbyFollowing = "following" // it has a copy of every shard
)

// WarningStandby is the [StatusWarning.Name] for a standby that is silent, stopped or far behind.
const WarningStandby = "standby"

// StandbyReport is a standby's account of its copy.
type StandbyReport struct {
	LagSeconds    float64        `json:"lag_seconds" minimum:"0" maximum:"1e10" doc:"How far the copy of the slowest shard is behind"`
	Shards        int            `json:"shards" minimum:"0" doc:"Shards that the standby is to copy"`
	Copying       int            `json:"copying,omitempty" minimum:"0" doc:"Shards without a complete copy"`
	Stopped       int            `json:"stopped,omitempty" minimum:"0" doc:"Shards that wait for an operator"`
	StoppedShards []StoppedShard `json:"stopped_shards,omitempty" maxItems:"10" doc:"The first of them"`
	Fault         string         `json:"fault,omitempty" maxLength:"500" doc:"Why the whole standby has stopped, such as a full disk"`
}

// StoppedShard is a shard that a standby no longer follows.
type StoppedShard struct {
	Log    string `json:"log" maxLength:"500" doc:"The log's full name"`
	Shard  uint32 `json:"shard"`
	Reason string `json:"reason" maxLength:"500"`
}

// Standby is the latest known report of a standby. If the next one is overdue, LagSeconds includes the
// time since ReportedAt.
type Standby struct {
	Name       string    `json:"name"`
	State      string    `json:"state" enum:"following,copying,stopped,silent"`
	ReportedAt time.Time `json:"reported_at" doc:"Other instances than the one that gets the reports may learn of one only every 20 s"`
	StandbyReport
}

// ReportStandby stores a standby's report, shortened to the API's limits. It needs the grant backup.
func (c *Client) ReportStandby(ctx context.Context, name string, r StandbyReport) error {
	stopped := r.StoppedShards
	r.Stopped = max(r.Stopped, len(stopped))
	r.Fault = fmt.Sprintf("%.500s", r.Fault)
	r.StoppedShards = nil
	for _, s := range stopped[:min(len(stopped), maxStoppedShards)] {
		s.Reason = fmt.Sprintf("%.500s", s.Reason)
		r.StoppedShards = append(r.StoppedShards, s)
	}
	return c.do(ctx, http.MethodPut, StandbysPath+"/"+url.PathEscape(name), "", r, nil)
}

// Standbys returns the standbys that have reported, in order of name.
func (c *Client) Standbys(ctx context.Context) ([]Standby, error) {
	return list[Standby](ctx, c, StandbysPath)
}

// ForgetStandby deletes a standby's report, and so ends its warning. A standby that still runs returns
// with its next report. The call is for operators only.
func (c *Client) ForgetStandby(ctx context.Context, name string) error {
	return c.do(ctx, http.MethodDelete, StandbysPath+"/"+url.PathEscape(name), "", nil, nil)
}
