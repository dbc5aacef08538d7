// SPDX-License-Identifier: Apache-2.0

package upgrade_test

//nolint:staticcheck // the deprecated paths are under test
import (
	"context"
	"testing"

	olddataplane "margay.dev/cluster/dataplane"
	oldnode "margay.dev/cluster/node"
	"margay.dev/controlplane/api"
	"margay.dev/node"
)

// These uses of the released import paths must keep compiling.
var (
	_ api.DataPlane = &olddataplane.Dialer{Address: "", ServerName: "", CA: nil}
	_               = olddataplane.GroupDocument
	_               = oldnode.NewRegistry
	_               = []error{oldnode.ErrCertificate, oldnode.ErrRejected}
	_ node.Config   = oldnode.Config{
		TLS: oldnode.TLS{}, Sockets: oldnode.Sockets(nil), Cluster: &oldnode.Cluster{Dialer: oldnode.Dialer(nil)},
		Frontend: func(oldnode.Backend) (oldnode.Frontend, error) { return oldnode.Frontend{}, nil },
	}
)

func TestNodeRunsThroughItsReleasedImportPath(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var info oldnode.Info
	err := oldnode.Run(ctx, oldnode.Config{Dir: t.TempDir(), Ready: func(i oldnode.Info) { info = i; stop() }})
	if err != nil || info.Address == "" {
		t.Errorf("Run = %v, with address %q", err, info.Address)
	}
}
