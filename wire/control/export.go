// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"

	"margay.dev/wire/batch"
)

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
	var e CatalogExport
	err := c.do(ctx, http.MethodGet, CatalogPath, "", nil, &e)
	return e, err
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
