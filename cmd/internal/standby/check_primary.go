// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"context"
	"fmt"

	"margay.dev/wire/control"
)

// CheckPrimary returns [ErrOtherCluster] unless rest reaches the history that the directory has copied.
// Following a drill or a promoted copy by mistake would instead mark the directory as diverged.
func (d *Dir) CheckPrimary(ctx context.Context, rest *control.Client) error {
	head, err := readHead(ctx, rest)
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
