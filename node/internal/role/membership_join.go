// SPDX-License-Identifier: Apache-2.0

package role

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"margay.dev/controlplane"
	"margay.dev/node/internal/agent"
	"margay.dev/node/internal/datadir"
	"margay.dev/node/internal/hostport"
	"margay.dev/node/internal/sockets"
	"margay.dev/storage"
	"margay.dev/wire/code"
)

// slowJoin is the time after which a join reports that it waits.
const slowJoin = 3 * time.Second

// join redeems the invitation and creates the member's directory. Until then it writes nothing.
func (a *applicant) join(ctx context.Context) (*controlplane.Member, error) {
	name, hasData, err := a.inspect()
	if err != nil {
		return nil, err
	}
	if hasData {
		return nil, fmt.Errorf("%w: %s holds the data of node %s; join with an empty directory (--data)", ErrJoin, a.node.Config.Dir, name)
	}
	bound, err := a.checkCanServe(ctx)
	if err != nil {
		return nil, err
	}
	slow := time.AfterFunc(slowJoin, func() {
		a.node.Config.Logger.Warn("no member that the invitation lists has admitted this node yet; retrying")
	})
	defer slow.Stop()
	return a.install(a.cfg.Invitation.Redeem(ctx, sockets.DialerOf(a.node.Config.Sockets), name, func(localIP string) string {
		return hostport.Advertised(cmp.Or(a.cfg.ControlAdvertise, a.cfg.ChosenHost(&a.node.Config), localIP), bound, "")
	}))
}

// install takes the result of a request to join, and creates the member's directory.
func (a *applicant) install(admission *controlplane.Admission, err error) (*controlplane.Member, error) {
	if refusal, ok := errors.AsType[*code.Error](err); ok && refusal.Class == code.ClassFatal {
		err = errors.New(refusal.Message) // without the advice for clients
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrJoin, err)
	}
	cfg := &a.node.Config
	dir, err := storage.OpenDir(cfg.FS, cfg.Dir, storage.Identity{Node: admission.Name, Cluster: admission.Cluster})
	if err != nil {
		return nil, err
	}
	if err := errors.Join(admission.Install(datadir.Member(cfg.Dir)), dir.Close()); err != nil {
		return nil, err
	}
	cfg.Logger.Info("admitted to the cluster", "node", admission.Name, "cluster", admission.Cluster)
	return controlplane.OpenMember(datadir.Member(cfg.Dir))
}

// inspect returns the name of a node that is not a member, and whether its directory has data. An
// interrupted join leaves at most an identity, whose name then applies.
func (a *applicant) inspect() (name string, hasData bool, err error) {
	dir := a.node.Config.Dir
	id, err := storage.ReadIdentity(a.node.Config.FS, dir)
	if errors.Is(err, storage.ErrNotExist) {
		id.Node = a.cfg.Broker.Name
		err = nil
	}
	shards, _ := a.node.Config.FS.List(datadir.Shards(dir)) // there may be no such folder
	return id.Node, len(shards) > 0 || !datadir.Missing(datadir.Control(dir)) || !datadir.Missing(dir, agent.FileName), err
}
