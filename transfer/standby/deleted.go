// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// This file keeps the settings of deleted logs, and brings those logs back in a drill.

const (
	logKind = "log"
	maxName = 64
)

// rowOf returns the value of a log's row.
func (c *catalog) rowOf(id batch.LogID) json.RawMessage {
	i := slices.IndexFunc(c.Export.Rows, func(r control.CatalogRow) bool { return isRowOf(r, id) })
	if i < 0 {
		return nil
	}
	return c.Export.Rows[i].Value
}

func isRowOf(r control.CatalogRow, id batch.LogID) bool {
	return r.Kind == logKind && r.Key == id.String()
}

// Revival is the outcome of [Revive] for one log.
type Revival struct {
	DeletedLog
	As string // its full name now; empty if its settings are unknown, so that it stays deleted
}

// Revive makes the deleted logs of a [Clone] part of its catalog again. If a name has been reused, the log
// gets the suffix ".deleted-" and the first 8 digits of its id. No standby may follow into dir afterwards.
func Revive(fsys vfs.FS, dir string) (_ []Revival, err error) {
	d, err := Open(fsys, dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	next, revivals, err := d.catalog.revived()
	if err != nil {
		return nil, err
	}
	return revivals, next.write(d.root)
}

func (c *catalog) revived() (*catalog, []Revival, error) {
	next := *c
	next.Deleted, next.Export.Rows = nil, slices.Clone(c.Export.Rows)
	taken := map[string]bool{}
	for _, l := range c.logs {
		taken[l.FullName()] = true
	}
	var revivals []Revival
	for _, d := range slices.Backward(c.Deleted) { // the latest of a name has the first claim to it
		l, err := d.Settings()
		if err != nil {
			return nil, nil, err
		}
		if l == nil {
			next.Deleted = append(next.Deleted, d)
			revivals = append(revivals, Revival{DeletedLog: d})
			continue
		}
		row := d.Row
		if taken[l.FullName()] {
			suffix := ".deleted-" + d.ID.String()[:8]
			l.Name = l.Name[:min(len(l.Name), maxName-len(suffix))] + suffix
			if row, err = renamed(row, l.Name); err != nil {
				return nil, nil, fmt.Errorf("rename the deleted log %s: %w", d.Name, err)
			}
		}
		taken[l.FullName()] = true
		// The export may still have the log's deletion mark.
		next.Export.Rows = slices.DeleteFunc(next.Export.Rows, func(r control.CatalogRow) bool { return isRowOf(r, d.ID) })
		next.Export.Rows = append(next.Export.Rows, control.CatalogRow{Kind: logKind, Key: d.ID.String(), Value: row})
		revivals = append(revivals, Revival{DeletedLog: d, As: l.FullName()})
	}
	return &next, revivals, nil
}

// renamed returns a log's row with another name. See docs/formats/catalog.md.
func renamed(row json.RawMessage, name string) (_ json.RawMessage, err error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(row, &fields); err != nil {
		return nil, err
	}
	delete(fields, "kafka_name") // the topic's name is taken too
	if fields["name"], err = json.Marshal(name); err != nil {
		return nil, err
	}
	return json.Marshal(fields)
}
