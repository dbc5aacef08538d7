// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"errors"
	"fmt"
	"net/http"
)

// Format is a version of what the processes of a cluster, or a single node, may store and send to each
// other. A process reads every version that it supports, and writes only the cluster's. The catalog
// raises the version only if every process supports the higher one, and never lowers it.
type Format int

// The versions that stored data implies without naming a number. docs/formats/catalog.md lists all versions.
const (
	// FormatBase is the version of data that records none.
	FormatBase Format = 1
	// FormatElections permits elections among replicas.
	FormatElections Format = 2
	// FormatTransactions permits Kafka's transactions, and adding shards to a stream.
	FormatTransactions Format = 3
)

// FormatMinimum is the lowest version that this release runs. The data of a lower one is migrated to it. A
// higher version needs [Client.RaiseFormat], unless the node or cluster is new.
const FormatMinimum Format = 9

// FormatSharedIDs permits batches with several dedup ids, and makes a duplicate a record with the same id and key.
// It also permits adding shards to a queue. It serves no native client of release 0.14.
const FormatSharedIDs Format = 10

// NewestFormat returns the highest version that this release supports. A new node or cluster starts at it.
func NewestFormat() Format { return FormatSharedIDs }

// MaxFormatHeader holds the [NewestFormat] of a request's sender. Release 0.14 omits it. It is not a field of
// [StandbyReport], because a primary of that release refuses unknown fields.
const MaxFormatHeader = "Margay-Max-Format"

// ReadableFormats returns the versions of the catalogs, backups and standbys that this release can open.
func ReadableFormats() FormatRange { return FormatRange{Min: FormatBase, Max: NewestFormat()} }

// FormatRange is the range of versions that a process can run. An operator can lower Max, to hold the
// cluster back. The zero value supports no version.
type FormatRange struct {
	Min Format `json:"min"`
	Max Format `json:"max"`
	// Held is set if Max is an operator's setting, and not the limit of the release.
	Held bool `json:"held,omitempty"`
}

// SupportedFormats returns the versions that this release runs, up to limit. A limit of zero means [NewestFormat].
func SupportedFormats(limit Format) FormatRange {
	if limit == 0 || limit >= NewestFormat() {
		return FormatRange{Min: FormatMinimum, Max: NewestFormat()}
	}
	return FormatRange{Min: FormatMinimum, Max: limit, Held: true}
}

// Check returns an error unless a process with this range can serve a version. The error's text
// continues a sentence about the holder of the version, such as "the cluster ".
func (r FormatRange) Check(have Format) error {
	switch {
	case have > r.Max && r.Held:
		return fmt.Errorf("has format version %d, which cannot be lowered, and max_format is %d: set it to %[1]d, or remove it to let the version rise", have, r.Max)
	case have > r.Max:
		return fmt.Errorf("has format version %d, and this release supports up to %d: upgrade it", have, r.Max)
	case have < r.Min:
		return fmt.Errorf("has format version %d, and this release needs at least %d: run `margay format raise %[2]d --yes`", have, r.Min)
	}
	return nil
}

// ErrEarlierFormat is wrapped by the error of a process that does not start, because other processes of its
// cluster still run a version below [FormatMinimum].
var ErrEarlierFormat = errors.New("the cluster still runs an earlier format version")

// EarlierFormatError returns an error that wraps [ErrEarlierFormat], with its evidence and the remedy.
func EarlierFormatError(evidence string) error {
	return fmt.Errorf("%w: %s: stop all processes, and start all with this release", ErrEarlierFormat, evidence)
}

// StatusFormat reports the format version of a node or cluster.
type StatusFormat struct {
	Version   Format         `json:"version" doc:"The version that is written"`
	Next      Format         `json:"next,omitempty" doc:"The version that it is rising to. Releases without that one are already refused"`
	Newest    Format         `json:"newest" doc:"The highest version that is due: 9, or a higher one that an operator has asked for"`
	Supported Format         `json:"supported,omitempty" doc:"The highest version that the responding release supports"`
	HeldBy    []FormatHolder `json:"held_by,omitempty" doc:"The processes that delay a rise that is due, or have max_format set"`
}

// NewStatusFormat returns this release's status at a version, without holders. next may be zero.
func NewStatusFormat(version, next Format) StatusFormat {
	// Scripts wait for Version to reach Newest, so Newest must not count versions that need an operator.
	return StatusFormat{Version: version, Next: next, Newest: max(FormatMinimum, version, next), Supported: NewestFormat()}
}

// FormatHolder is a process that keeps the format version from rising.
type FormatHolder struct {
	Name   string `json:"name" doc:"A broker's name, or the URL of a control plane instance"`
	Reason string `json:"reason"`
}

// FormatRaisePath is the path of the request that raises the format version.
const FormatRaisePath = "/v1/format/raise"

// FormatRaiseRequest is the request body that raises the format version.
type FormatRaiseRequest struct {
	Version Format `json:"version" minimum:"1" doc:"The version to rise to. Releases without it can never serve the cluster again"`
}

// RaiseFormat permanently raises the format version, and waits until the cluster has it. If a process,
// a client or a standby holds the version back, the error names it. The call is idempotent, and for operators only.
func (c *Client) RaiseFormat(ctx context.Context, version Format) (StatusFormat, error) {
	return fetch[StatusFormat](ctx, c, http.MethodPost, FormatRaisePath, 0, FormatRaiseRequest{Version: version})
}
