// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"context"
	"errors"
	"fmt"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
)

// ErrMaxFormat is wrapped by the error of a process that is to hold the format version below the one that
// its data already has.
var ErrMaxFormat = errors.New("cannot hold the format version back")

// CheckMaxFormat returns an error that wraps [ErrMaxFormat] if holder, such as "the catalog", has a version
// above limit. A limit of zero means none.
func CheckMaxFormat(limit, have control.Format, holder string) error {
	if err := control.SupportedFormats(limit).Check(have); err != nil {
		return fmt.Errorf("%w: %s %w", ErrMaxFormat, holder, err)
	}
	return nil
}

// ExportFormat returns the format version that a release must support to restore an export.
func ExportFormat(e *control.CatalogExport) control.Format { return store.ExportedFormat(e) }

func checkCatalogFormat(ctx context.Context, s *store.Store, limit control.Format) error {
	return s.View(ctx, func(st *store.State) error { return CheckMaxFormat(limit, st.RequiredFormat(), "the catalog") })
}

func validateMaxFormat(limit control.Format) error {
	if limit < 0 || limit > control.NewestFormat() {
		return fmt.Errorf("%d is not a format version: want 1 to %d, or 0 for no limit", limit, control.NewestFormat())
	}
	return nil
}
