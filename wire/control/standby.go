// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"
)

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
