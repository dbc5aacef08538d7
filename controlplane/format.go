// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"context"
	"errors"
	"fmt"

	"margay.dev/controlplane/internal/migrate"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
)

// ErrMaxFormat is wrapped by the error of a process that is to hold the format version below the one that
// its release runs, or that its data already has.
var ErrMaxFormat = errors.New("cannot hold the format version back")

// ValidateMaxFormat returns an error unless this release can run with a limit. A limit of zero means none.
func ValidateMaxFormat(limit control.Format) error {
	switch {
	case limit < 0 || limit > control.NewestFormat():
		return fmt.Errorf("%d is not a format version: want %d to %d, or 0 for no limit", limit, control.FormatMinimum, control.NewestFormat())
	case limit != 0 && limit < control.FormatMinimum:
		return fmt.Errorf("%w: max_format is %d, and this release needs at least format version %d: "+
			"remove the setting; to keep the version, stay with the earlier release", ErrMaxFormat, limit, control.FormatMinimum)
	}
	return nil
}

// CheckMaxFormat returns an error that wraps [ErrMaxFormat] if holder, such as "the catalog", has a version
// above limit. A limit of zero means none.
func CheckMaxFormat(limit, have control.Format, holder string) error {
	migrated := max(have, control.FormatMinimum)
	if err := control.SupportedFormats(limit).Check(migrated); err != nil {
		return fmt.Errorf("%w: %s %w", ErrMaxFormat, holder, err)
	}
	return nil
}

// ExportFormat returns the format version that a release must support to restore an export.
func ExportFormat(e *control.CatalogExport) control.Format { return store.ExportedFormat(e) }

func checkCatalogFormat(ctx context.Context, s *store.Store, limit control.Format) error {
	return s.View(ctx, func(st *store.State) error { return CheckMaxFormat(limit, st.RequiredFormat(), "the catalog") })
}

// migrateCatalog must make the instance's first commit. Otherwise a refusal would leave a trace, and another
// instance would take a new catalog for one of an earlier version.
func (in *instance) migrateCatalog(ctx context.Context) error {
	if err := checkCatalogFormat(ctx, in.store, in.cfg.MaxFormat); err != nil {
		return err
	}
	var probe migrate.WriterProbe
	if in.db != nil { // a directory has a lock, and a joined node has asked the other members
		probe = in.db.FindWriter
	}
	if err := in.front.earlier.CheckAlone(ctx, in.store, probe); err != nil {
		return err
	}
	return migrate.Run(ctx, in.store, in.info.Cluster)
}
