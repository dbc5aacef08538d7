// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"margay.dev/controlplane"
	"margay.dev/node/internal/agent"
	"margay.dev/storage"
	"margay.dev/wire/code"
)

// join redeems the invitation and creates the member's directory. Until then it writes nothing.
func (n *node) join(ctx context.Context) (*controlplane.Member, error) {
	name, hasData, err := n.inspect()
	if err != nil {
		return nil, err
	}
	if hasData {
		return nil, fmt.Errorf("%w: %s holds the data of node %s; join with an empty directory (--data)", ErrJoin, n.cfg.Dir, name)
	}
	bound, err := n.checkCanServe(ctx)
	if err != nil {
		return nil, err
	}
	return n.install(n.cfg.Membership.Invitation.Redeem(ctx, name, func(localIP string) string {
		return advertised(cmp.Or(n.cfg.Membership.ControlAdvertise, n.cfg.chosenHost(), localIP), bound, "")
	}))
}

// install takes the result of a request to join, and creates the member's directory.
func (n *node) install(admission *controlplane.Admission, err error) (*controlplane.Member, error) {
	if refusal, ok := errors.AsType[*code.Error](err); ok && refusal.Class == code.ClassFatal {
		err = errors.New(refusal.Message) // without the advice for clients
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrJoin, err)
	}
	cfg := &n.cfg
	dir, err := storage.OpenDir(cfg.FS, cfg.Dir, storage.Identity{Node: admission.Name, Cluster: admission.Cluster})
	if err != nil {
		return nil, err
	}
	if err := errors.Join(admission.Install(MemberDir(cfg.Dir)), dir.Close()); err != nil {
		return nil, err
	}
	cfg.Logger.Info("admitted to the cluster", "node", admission.Name, "cluster", admission.Cluster)
	return controlplane.OpenMember(MemberDir(cfg.Dir))
}

// inspect returns the name of a node that is not a member, and whether its directory has data. An
// interrupted join leaves at most an identity, whose name then applies.
func (n *node) inspect() (name string, hasData bool, err error) {
	dir := n.cfg.Dir
	id, err := storage.ReadIdentity(n.cfg.FS, dir)
	if errors.Is(err, storage.ErrNotExist) {
		id.Node, err = n.cfg.Membership.Name, nil
	}
	shards, _ := n.cfg.FS.List(filepath.Join(dir, "shards")) // there may be no such folder
	return id.Node, len(shards) > 0 || !missing(n.controlDir()) || !missing(dir, agent.FileName), err
}
