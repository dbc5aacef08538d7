// SPDX-License-Identifier: Apache-2.0

package promote

import (
	"errors"
	"fmt"
	"slices"

	"margay.dev/controlplane/identity"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/backup"
	"margay.dev/wire/control"
)

// This file handles [Options.Certs].

// newCAWarning is in the report of a promotion that has no CA to keep.
const newCAWarning = "Without --certs, the node creates a new CA: give clients control/identity/ca.pem from its data directory."

func readAuthority(certs string, catalog *control.CatalogExport) ([]byte, error) {
	if catalog.Authority != "" {
		return nil, errors.New("the standby has its primary's CA: leave out --certs")
	}
	cluster, err := identity.ClusterName(certs)
	if err != nil {
		return nil, err
	}
	if cluster != catalog.Cluster {
		return nil, fmt.Errorf("%s has the CA of cluster %q, but the primary is %q", certs, cluster, catalog.Cluster)
	}
	return identity.ReadAuthority(certs)
}

// addCerts gives the CA to a directory that was promoted without it. That is possible until its node first
// starts. A failure is only a warning, because the promotion itself has succeeded.
func (o *Options) addCerts(fsys vfs.FS, dir string, done *Report) {
	added, err := o.importCerts(fsys, dir, done)
	switch {
	case err != nil:
		done.warn("--certs had no effect: %v.", err)
	case added:
		done.Warnings = slices.DeleteFunc(done.Warnings, func(w string) bool { return w == newCAWarning })
		saved := *done
		saved.Repeated, saved.Changes = false, nil
		if err := saved.write(fsys, dir); err != nil {
			done.warn("%s still warns of a new CA: %v.", ReportName, err)
		}
		done.Changes = append(done.Changes, fmt.Sprintf("The node now has the CA of %s.", o.Certs))
	}
}

func (o *Options) importCerts(fsys vfs.FS, dir string, done *Report) (added bool, _ error) {
	authority, err := readAuthority(o.Certs, &control.CatalogExport{Cluster: done.Cluster})
	if err == nil && o.Switch != nil {
		err = o.Switch.checkAuthority(authority)
	}
	if err != nil {
		return false, err
	}
	return backup.AddAuthority(fsys, dir, authority)
}
