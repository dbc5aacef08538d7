// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"margay.dev/broker"
	"margay.dev/controlplane"
	"margay.dev/node/dataplane"
	"margay.dev/node/internal/agent"
	"margay.dev/storage"
	"margay.dev/wire/control"
	"margay.dev/wire/control/brokerapi"
)

// contextName is the file in the data directory that holds a single node's address and API key.
const contextName = "context.yaml"

// standalone is the role of a single node, which embeds its control plane.
type standalone struct {
	node    *node
	control *controlplane.Server
	context control.Context
	running atomic.Bool // node.broker is set

	invited  atomic.Bool // the node is to become a cluster when it closes
	foundErr error       // why it did not
}

// errFounding ends the start of a node that founds a cluster of peers, or that was stopped between its
// first invitation and becoming a cluster.
var errFounding = errors.New("the node is becoming a cluster")

func (n *node) controlDir() string { return filepath.Join(n.cfg.Dir, "control") }

func missing(path ...string) bool {
	_, err := os.Stat(filepath.Join(path...))
	return errors.Is(err, os.ErrNotExist)
}

func (s *standalone) identify(id storage.Identity) (storage.Identity, error) {
	n := s.node
	if n.fresh {
		if m := n.cfg.Membership; m != nil && m.NoCreate {
			return id, fmt.Errorf("%s: %w", n.cfg.Dir, ErrEmpty)
		}
		id = storage.Identity{Node: "node-" + randomHex(4), Cluster: randomHex(8)}
		if m := n.cfg.Membership; m != nil && m.Name != "" {
			id.Node = m.Name
		}
	} else if !missing(n.cfg.Dir, agent.FileName) {
		return id, fmt.Errorf("%s: %w: broker %q of cluster %q uses it; run `margay broker`",
			n.cfg.Dir, storage.ErrForeign, id.Node, id.Cluster)
	}
	if err := controlplane.Check(n.controlDir(), id.Cluster); err != nil {
		return id, err
	}
	return id, n.checkCatalog()
}

// checkCatalog refuses to create an empty catalog in a directory that has shards. Their logs would
// silently lose their names.
func (n *node) checkCatalog() error {
	if !missing(n.controlDir(), controlplane.CatalogName) {
		return nil
	}
	shards, err := n.cfg.FS.List(filepath.Join(n.cfg.Dir, "shards"))
	if errors.Is(err, os.ErrNotExist) || len(shards) == 0 && err == nil {
		return nil
	}
	if err != nil {
		return fmt.Errorf("look for shards: %w", err)
	}
	return fmt.Errorf("%w: there are %d logs in %s but no %s in %s; restore it from a backup, or move the shards away to start empty",
		storage.ErrIncomplete, len(shards), filepath.Join(n.cfg.Dir, "shards"), controlplane.CatalogName, n.controlDir())
}

func (s *standalone) open(ctx context.Context, cfg *broker.Config, _ *[32]byte) (err error) {
	n := s.node
	self := &dataplane.Dialer{Address: advertised("", n.clients.address(), s.wildcardHost()), ServerName: hostOf(n.address)}
	plane := controlplane.Config{
		Dir: n.controlDir(), Node: n.id.Node, Cluster: n.id.Cluster, Address: n.address,
		Hosts: n.cfg.certificateHosts(), Wall: n.cfg.Wall, Logger: n.cfg.Logger, Level: n.cfg.Level,
		Status: n.status, Stored: n.storedShards, DataPlane: self,
		AwaitBroker: n.awaitApplied, BrokerTime: s.brokerTime, Measure: s.measure, MaxFormat: n.cfg.MaxFormat,
		Tier: n.examineTier, StoreJobs: n.storeJob, PrivateTier: n.tier.private != nil, RecordedFormat: n.recordedFormat(),
	}
	if n.cfg.Membership != nil {
		plane.MemberAddress, plane.Invited = n.memberAddress, s.found
	}
	if s.control, err = controlplane.New(ctx, plane); err != nil {
		return err
	}
	if m := n.cfg.Membership; m != nil && len(m.Peers) > 0 { // see findCluster
		if err := s.control.BeginFounding(ctx); err != nil {
			return err
		}
	}
	if n.cfg.Membership != nil && s.control.Founding() && !n.postponed {
		s.found()
		return errFounding
	}
	cfg.ControlPlane = s.control
	n.perLog.MustRegister(s.control.KafkaMetrics())
	err = s.makeContext(ctx)
	self.CA = []byte(s.context.CA)
	return err
}

// found stops the node, which then starts again as a cluster's first member.
func (s *standalone) found() {
	if !s.invited.Swap(true) {
		s.node.cfg.Logger.Info("restarting as the first member of a cluster")
		s.node.restart()
	}
}

func (s *standalone) run(context.Context) error {
	s.running.Store(true)
	return nil
}

// brokerTime returns zero until the broker is ready, and so has resumed any saved time.
func (s *standalone) brokerTime() time.Time {
	if s.running.Load() {
		select {
		case <-s.node.broker.Ready():
			return s.node.broker.Time()
		default:
		}
	}
	return time.Time{}
}

func (s *standalone) measure(ctx context.Context) *brokerapi.Measurements {
	if !s.running.Load() {
		return nil
	}
	return s.node.broker.Measure(ctx)
}

// makeContext reuses the API key in the directory's context if it is valid, or else creates one.
func (s *standalone) makeContext(ctx context.Context) (err error) {
	n := s.node
	s.context = control.Context{
		Name: "local", Addresses: []string{n.address}, HTTP: n.url(), CA: string(s.control.CA()),
		Tenant: control.DefaultTenant, Namespace: control.DefaultNamespace,
	}
	if n.own != nil {
		s.context.CA = string(n.own.ca)
	}
	if old, err := control.LoadContext(filepath.Join(n.cfg.Dir, contextName)); err == nil && s.control.ValidAPIKey(ctx, old.APIKey) {
		s.context.APIKey = old.APIKey
		return nil
	}
	s.context.APIKey, err = s.control.RotateAPIKey(ctx, "local")
	return err
}

func (*standalone) wildcardHost() string               { return "127.0.0.1" }
func (*standalone) checks() []control.StatusCheck      { return nil }
func (s *standalone) serverTLS() *tls.Config           { return s.control.TLSConfig() }
func (s *standalone) reloadCertificate() (bool, error) { return s.control.ReloadCertificates() }
func (s *standalone) api() http.Handler                { return s.node.settled(s.control.Handler()) }

func (s *standalone) certificateExpiry() time.Time {
	cert, _ := s.serverTLS().GetCertificate(nil) // never fails
	return cert.Leaf.NotAfter
}

func (s *standalone) describe(info *Info) { info.Context, info.Issue = s.context, s.control.IssueToken }

func (s *standalone) close() error {
	if s.control == nil {
		return nil
	}
	if s.invited.Load() { // the data directory is still locked
		s.foundErr = s.control.Found(context.Background(), MemberDir(s.node.cfg.Dir))
		return nil
	}
	return s.control.Close()
}

func (*standalone) newResetKey() (key [32]byte) {
	_, _ = rand.Read(key[:]) // never fails
	return key
}
