// SPDX-License-Identifier: Apache-2.0

package role

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/broker"
	"margay.dev/controlplane"
	"margay.dev/node/internal/agent"
	"margay.dev/node/internal/datadir"
	"margay.dev/node/internal/frontend"
	"margay.dev/node/internal/hostport"
	"margay.dev/node/internal/peernet"
	"margay.dev/node/internal/server"
	"margay.dev/storage"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	// firstContactWait is how long a member without a saved catalog waits for the cluster.
	firstContactWait = time.Minute
	renewInterval    = time.Hour
	upkeepRetry      = 5 * time.Second
)

// FormedNodes is the number of nodes from which a log gets all its copies.
const FormedNodes = 3

// ErrJoin is wrapped by the error of a node that cannot join a cluster with its invitation or its peers.
var ErrJoin = errors.New("cannot join the cluster")

// ErrRejoin is wrapped by the error of a member whose directory the cluster can no longer use.
var ErrRejoin = errors.New("this node must join again")

// Joined is the role of a node in a cluster that needs no other process: a cluster's broker with an
// instance of the control plane.
type Joined struct {
	*Member
	node     *server.Node
	cfg      *JoinedConfig
	dir      *controlplane.Member // the member's folder in the data directory
	hosts    []string             // the names and addresses in the certificate
	wall     func() time.Time     // the wall clock, without injected faults
	renewing sync.Mutex           // held while the certificate is renewed and reloaded
	gateway  frontend.Following
	probe    http.Handler // serves /readyz/replicas

	instance        *runningInstance
	address         string            // the instance's advertised host:port
	local           string            // the instance's host:port as reachable from this process
	verifyInstances *peernet.Verifier // compares the keys of instances with the catalog's

	view         atomic.Pointer[clusterView]
	key          atomic.Pointer[string] // the API key of the node's context
	changed      chan struct{}          // tells upkeep that the view or the CAs have changed
	serving      atomic.Bool            // node.Frontend and node.Broker are set
	awaitedNodes atomic.Int64           // the size at which a cluster of peers has formed; 0 once it has
}

var _ server.FrontendRole = (*Joined)(nil)

// clusterView lists the host:port of each instance and of each broker.
type clusterView struct{ instances, brokers []string }

// NewJoined returns the role for one run of n, and sets the addresses that n's configuration leaves open.
// The replica probe fails until the cluster has had awaitedNodes nodes.
func NewJoined(n *server.Node, cfg *JoinedConfig, dir *controlplane.Member, awaitedNodes int) *Joined {
	j := &Joined{
		node:            n,
		cfg:             cfg,
		dir:             dir,
		wall:            n.Config.Wall,
		verifyInstances: new(peernet.Verifier),
		changed:         make(chan struct{}, 1),
	}
	j.Member = newMemberWithInstance(n, cfg.Broker, j.verifyInstances)
	j.Name = dir.Name()
	j.Certs = dir.Certs()
	j.view.Store(&clusterView{instances: dir.Addresses()})
	j.key.Store(new(""))
	j.awaitedNodes.Store(int64(awaitedNodes))
	j.probe = j.ReplicaProbe(j.catalogCaughtUp)
	j.chooseHosts()
	return j
}

// chooseHosts decides where the node listens, what it advertises, and what its certificate covers.
func (j *Joined) chooseHosts() {
	cfg := &j.node.Config
	host := j.currentHost()
	if j.cfg.DefaultListen && !hostport.IsLoopback(host) {
		cfg.Listen = hostport.WithPort("0.0.0.0:0", cfg.Listen)
	}
	cfg.Advertise = cmp.Or(cfg.Advertise, host)
	j.hosts = append(cfg.CertificateHosts(), host, hostport.Host(cmp.Or(j.cfg.ControlAdvertise, host)))
	if listen := j.cfg.InstanceAddress(cfg.Listen, ""); !hostport.IsWildcard(listen) {
		j.hosts = append(j.hosts, hostport.Host(listen))
	}
}

// Identify first issues the node's certificate, if that is due.
func (j *Joined) Identify(stored storage.Identity) (storage.Identity, error) {
	// A full disk must not stop a node whose certificate still serves.
	if _, err := j.dir.Renew(j.hosts); err != nil {
		j.node.Config.Logger.Warn("cannot issue the node's certificate", "error", err)
	}
	return j.Member.Identify(stored)
}

// CheckCluster asks the other members. It precedes the node's instance, whose first vote is a write.
func (j *Joined) CheckCluster(ctx context.Context) error {
	var urls []string
	for _, address := range j.dir.Addresses() {
		if address != j.dir.Address() {
			urls = append(urls, "https://"+address)
		}
	}
	return j.CheckMembers(ctx, urls)
}

// Open starts the node's instance, and then opens the broker's side.
func (j *Joined) Open(ctx context.Context, cfg *broker.Config, resetKey *[32]byte) error {
	n := j.node
	if old, err := control.LoadContext(datadir.Context(n.Config.Dir)); err == nil {
		j.key.Store(&old.APIKey)
	}
	if err := j.startInstance(ctx); err != nil {
		return err
	}
	// A broker that registers receives copies, so a new member first proves that the others reach it.
	if datadir.Missing(n.Config.Dir, agent.FileName) {
		if err := j.awaitFirstContact(ctx); err != nil {
			return err
		}
	}
	j.ControlPlanes = j.instanceURLs()
	return j.instance.whileRunning(ctx, func(ctx context.Context) error { return j.Member.Open(ctx, cfg, resetKey) })
}

// Run runs the broker's agent and the node's upkeep. It fails if the instance does.
func (j *Joined) Run(ctx context.Context) error {
	j.serving.Store(true)
	g, running := errgroup.WithContext(ctx)
	g.Go(func() error { return j.Member.Run(running) })
	g.Go(func() error {
		j.upkeep(running)
		return nil
	})
	g.Go(func() error {
		select {
		case <-j.instance.ended:
			return j.instance.err
		case <-ctx.Done():
			j.instance.cancel()
		case <-running.Done():
		}
		return nil
	})
	return g.Wait()
}

// upkeep follows the cluster's members and renews the certificate, until ctx ends.
func (j *Joined) upkeep(ctx context.Context) {
	n := j.node
	renew := time.NewTicker(renewInterval)
	defer renew.Stop()
	// Each of these channels is set to nil once it has been served.
	ready := j.instance.ready
	announced := n.Announced()
	var retry <-chan time.Time
	var reported control.Context
	checkKey := func() {
		retry = nil
		if j.ensureKey(ctx) != nil { // the instance logs the outage
			retry = time.After(upkeepRetry)
		}
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-renew.C:
			if _, err := n.ReloadCertificates(); err != nil {
				n.Config.Logger.Error("the certificate was not renewed", "error", err, "expires", j.Cert.Expires())
			}
		case <-j.changed:
			err := errors.Join(
				j.Cluster().Agent.SetInstances(j.instanceURLs()),
				j.dir.Update(j.address, j.view.Load().instances),
			)
			if err != nil {
				n.Config.Logger.Warn("cannot save the cluster's members", "error", err)
			}
		case <-ready:
			ready = nil
			checkKey()
		case <-retry:
			checkKey()
		case <-announced:
			announced = nil
		}
		if changed := j.cfg.Changed; announced == nil && changed != nil {
			if info := n.Info(); !reflect.DeepEqual(info.Context, reported) {
				reported = info.Context
				changed(info)
			}
		}
	}
}

// ReloadCertificate first renews the certificate if that is due. The instance notices by itself.
func (j *Joined) ReloadCertificate() (bool, error) {
	j.renewing.Lock()
	defer j.renewing.Unlock()
	if _, err := j.dir.Renew(j.hosts); err != nil {
		return false, err
	}
	return j.Member.ReloadCertificate()
}

// authorityChanged implements [controlplane.MemberConfig.AuthorityChanged].
func (j *Joined) authorityChanged() error {
	if _, err := j.ReloadCertificate(); err != nil {
		return err
	}
	wait.Signal(j.changed) // the node's context lists the CAs
	return j.gateway.Refresh()
}

// Close stops the instance, and closes the port for other brokers.
func (j *Joined) Close() error {
	if j.instance != nil {
		j.instance.cancel()
		<-j.instance.ended
	}
	return j.Member.Close()
}
