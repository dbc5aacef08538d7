// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"context"
	"errors"
	"fmt"

	"margay.dev/controlplane"
	"margay.dev/transfer/disk"
	"margay.dev/wire/control"
)

// ErrOldPrimary means that the primary's format version is below [control.FormatMinimum].
var ErrOldPrimary = errors.New("the primary's format version is too low")

func checkPrimaryFormat(e *control.CatalogExport) error {
	if version := controlplane.ExportFormat(e); version < control.FormatMinimum {
		return fmt.Errorf("%w: it is %d, and this release follows only %d", ErrOldPrimary, version, control.FormatMinimum)
	}
	return nil
}

// checkFirstContact runs before the first write, so that a wrong key leaves nothing behind, and a primary that
// cannot be followed leaves the directory as it was.
func (r root) checkFirstContact(ctx context.Context, rest *control.Client) error {
	isNew := !disk.Exists(r.fsys, r.own(catalogName))
	if held, err := readCatalog(r.fsys, r.own(catalogName)); err == nil && checkPrimaryFormat(&held.Export) == nil {
		return nil // an export is audited and may be large, and a version never falls
	}
	export, err := rest.ExportCatalog(ctx)
	switch {
	case err == nil:
		return checkPrimaryFormat(&export)
	case isNew:
		return err
	}
	return nil // the standby waits for its primary, and checks each export
}

// CheckPrimary returns [ErrOtherCluster] unless rest reaches the history that the directory has copied.
// Following a drill or a promoted copy by mistake would instead mark the directory as diverged.
func (d *Dir) CheckPrimary(ctx context.Context, rest *control.Client) error {
	head, err := rest.CatalogHead(ctx)
	switch held := d.catalog.Head; {
	case err != nil:
		return err
	case head.Cluster != held.Cluster:
		return fmt.Errorf("%w: %s is a copy of %q, not of %q", ErrOtherCluster, d.root.dir, held.Cluster, head.Cluster)
	case d.catalog.Diverged != "": // the operator may have accepted the new history
		return nil
	case head.RestoredVersion != held.RestoredVersion:
		return fmt.Errorf("%w: %s is a copy of %q from before or after a restore or promotion", ErrOtherCluster, d.root.dir, held.Cluster)
	}
	return nil
}
