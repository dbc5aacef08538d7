// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/broker"
	"margay.dev/controlplane"
	"margay.dev/controlplane/catalog"
	"margay.dev/node/dataplane"
	"margay.dev/node/faults"
	"margay.dev/node/internal/agent"
	"margay.dev/storage"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
	"margay.dev/wire/wait"
)

const (
	// firstContactWait is how long a member without a saved catalog waits for the cluster.
	firstContactWait = time.Minute
	renewInterval    = time.Hour
	upkeepRetry      = 5 * time.Second
)

// joined is the role of a node in a cluster that needs no other process: a cluster's broker with an
// instance of the control plane.
type joined struct {
	*member
	dir      *controlplane.Member
	hosts    []string         // the names and addresses in the certificate
	wall     func() time.Time // the wall clock, without injected faults
	renewing sync.Mutex
	gateway  followingFrontend

	address, local string // of the instance: as advertised, and as reachable from this process
	instance       *runningInstance
	view           atomic.Pointer[clusterView]
	key            atomic.Pointer[string] // the API key of the node's context
	changed        chan struct{}          // holds a value once view is newer than its uses
	serving        atomic.Bool            // node.front and node.broker are set
	awaitedNodes   atomic.Int64           // as in node, until the cluster has had that size
	probe          *replicaProbe
}

// clusterView lists the host:port of each instance and of each broker.
type clusterView struct{ instances, brokers []string }

// runningInstance is a call of [controlplane.Run].
type runningInstance struct {
	cancel context.CancelFunc
	ready  chan struct{} // closed once info is set
	info   controlplane.InstanceInfo
	ended  chan struct{} // closed once err is set
	err    error
}

func newJoined(n *node, dir *controlplane.Member) *joined {
	cfg := &n.cfg
	j := &joined{member: &member{node: n, Cluster: cfg.Membership.Cluster}, dir: dir, wall: cfg.Wall, changed: make(chan struct{}, 1)}
	j.Name, j.Certs, j.hostsInstance = dir.Name(), dir.Certs(), true
	j.verifyInstances, j.verifyBrokers = new(verifier), new(verifier)
	j.view.Store(&clusterView{instances: dir.Addresses()})
	j.key.Store(new(""))
	j.awaitedNodes.Store(int64(n.awaitedNodes))
	j.probe = &replicaProbe{member: j.member, catalog: j.catalogCaughtUp}
	host := currentHost(cfg, dir)
	if cfg.Membership.DefaultListen && !isLoopback(host) {
		cfg.Listen = withPort("0.0.0.0:0", cfg.Listen)
	}
	cfg.Advertise = cmp.Or(cfg.Advertise, host)
	j.hosts = append(cfg.certificateHosts(), host, hostOf(cmp.Or(cfg.Membership.ControlAdvertise, host)))
	if listen := cfg.Membership.controlListen(cfg.Listen, ""); !isWildcard(listen) {
		j.hosts = append(j.hosts, hostOf(listen))
	}
	return j
}

func (j *joined) identify(stored storage.Identity) (storage.Identity, error) {
	// A full disk must not stop a node whose certificate still serves.
	if _, err := j.dir.Renew(j.hosts); err != nil {
		j.node.cfg.Logger.Warn("cannot issue the node's certificate", "error", err)
	}
	return j.member.identify(stored)
}

func (j *joined) open(ctx context.Context, cfg *broker.Config, resetKey *[32]byte) error {
	n := j.node
	if old, err := control.LoadContext(filepath.Join(n.cfg.Dir, contextName)); err == nil {
		j.key.Store(&old.APIKey)
	}
	if err := j.startInstance(ctx); err != nil {
		return err
	}
	// A broker that registers receives copies, so a new member first proves that the others reach it.
	if missing(n.cfg.Dir, agent.FileName) {
		if err := j.awaitFirstContact(ctx); err != nil {
			return err
		}
	}
	j.ControlPlanes = j.instanceURLs()
	return j.member.open(ctx, cfg, resetKey)
}

func (j *joined) startInstance(ctx context.Context) error {
	n, m := j.node, j.node.cfg.Membership
	listener, err := n.cfg.Sockets.Listen(ctx, "tcp", m.controlListen(n.cfg.Listen, j.dir.Address()))
	if err != nil {
		return fmt.Errorf("listen for other nodes (cluster.control_listen): %w", err)
	}
	bound := listener.Addr().String()
	j.address, j.local = advertised(cmp.Or(m.ControlAdvertise, hostOf(n.address)), bound, ""), advertised("", bound, "127.0.0.1")
	in := &runningInstance{ready: make(chan struct{}), ended: make(chan struct{})}
	cfg := controlplane.InstanceConfig{
		Name: j.Name, Certs: j.Certs, Listener: listener, HealAfter: m.HealAfter, RebalanceAfter: m.RebalanceAfter, MaxMoves: m.MaxMoves,
		Version: n.cfg.Version, Logger: n.cfg.Logger, Level: n.cfg.Level, Wall: j.wall, DataPlane: &dataplane.Dialer{CurrentCA: j.authorities},
		MaxFormat: n.cfg.MaxFormat,
		Joined: &controlplane.MemberConfig{
			Member: j.dir, Address: j.address, Changed: j.observe, Wrap: j.withGateway, WrapConnections: descriptorLimit() / 8,
			Verifier: j.verifyInstances.set, AuthorityChanged: j.authorityChanged, Seeds: m.seeds(j.address), SecretFile: m.SecretFile,
		},
		Ready: func(info controlplane.InstanceInfo) {
			in.info = info
			close(in.ready)
		},
	}
	if j.Dialer != nil {
		cfg.Joined.Dial = j.Dialer.DialContext
	}
	if table, ok := j.Dialer.(faults.Table); ok {
		cfg.Joined.BeforeWrite = table.BeforeCatalogWrite
	}
	ctx, in.cancel = context.WithCancel(context.WithoutCancel(ctx)) // the broker needs it while it stops
	go func() {
		defer close(in.ended)
		if in.err = controlplane.Run(ctx, cfg); errors.Is(in.err, controlplane.ErrNotMember) || errors.Is(in.err, catalog.ErrDamaged) {
			in.err = fmt.Errorf("%w: %w", ErrRejoin, in.err)
		}
	}()
	j.instance = in
	return nil
}

// ErrRejoin is wrapped by the error of a member whose directory the cluster can no longer use.
var ErrRejoin = errors.New("this node must join again")

func (j *joined) observe(instances, brokers []string) {
	j.view.Store(&clusterView{instances, brokers})
	wait.Signal(j.changed)
}

func (j *joined) awaitFirstContact(ctx context.Context) error {
	select {
	case <-j.instance.ready:
		_ = j.ensureKey(ctx) // upkeep tries again
		return nil
	case <-j.instance.ended:
		return j.instance.err
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(firstContactWait):
		return fmt.Errorf("%w: no leader of the catalog has reached this node at %s: open that TCP port or set --advertise, and start it again",
			ErrJoin, j.address)
	}
}

// ensureKey replaces the key of the node's context if that is missing or revoked.
func (j *joined) ensureKey(ctx context.Context) error {
	// The name is this directory's own, so that replacing a wiped node revokes no key that is in use.
	key, err := j.instance.info.EnsureKey(ctx, fmt.Sprintf("local-%.8s", j.dir.ID()), *j.key.Load())
	if err == nil {
		j.key.Store(&key)
	}
	return err
}

// instanceURLs returns the URL of this node's instance, followed by the others.
func (j *joined) instanceURLs() []string {
	urls := []string{"https://" + j.local}
	for _, address := range j.view.Load().instances {
		if address != j.address {
			urls = append(urls, "https://"+address)
		}
	}
	return urls
}

// authorities returns the cluster's CA, and the operator's if there is one.
func (j *joined) authorities() []byte {
	if own := j.node.own; own != nil {
		return slices.Concat(own.ca, j.cert.CA())
	}
	return j.cert.CA()
}

// clientContext lists this node first, and then the others.
func (j *joined) clientContext() control.Context {
	n, view := j.node, j.view.Load()
	c := control.Context{
		Name: "local", Addresses: []string{n.address}, HTTP: n.url(), APIKey: *j.key.Load(),
		Tenant: control.DefaultTenant, Namespace: control.DefaultNamespace,
	}
	for _, address := range view.brokers {
		if address != n.address {
			c.Addresses = append(c.Addresses, address)
		}
	}
	// A context that relies on the system's roots cannot verify the instances' own certificates.
	if n.own == nil || n.own.ca != nil {
		c.CA = string(j.authorities())
		c.HTTP = strings.Join(j.contextURLs(view.instances), ",")
	}
	return c
}

// contextURLs returns only URLs at which a client can verify the server, because users copy a context
// to other machines. There, any program may own the plain HTTP port.
func (j *joined) contextURLs(instances []string) (urls []string) {
	if !j.node.plainHTTP() {
		urls = append(urls, j.node.url())
	}
	for _, address := range j.ownFirst(instances) {
		urls = append(urls, "https://"+address)
	}
	// Behind NAT, the node's own host may be unable to reach the advertised address.
	if !slices.Contains(instances, j.local) {
		urls = append(urls, "https://"+j.local)
	}
	return urls
}

// ownFirst moves this node's instance to the front, so that its clients use its gateway.
func (j *joined) ownFirst(instances []string) []string {
	at := slices.Index(instances, j.address)
	if at < 0 {
		return instances
	}
	return slices.Concat(instances[at:], instances[:at])
}

func (j *joined) describe(info *Info) {
	info.Context, info.Member = j.clientContext(), j.Name
	info.Issue = func(subject, tenant string, grants []token.Grant, life time.Duration) (string, error) {
		select {
		case <-j.instance.ready:
			return j.instance.info.Issue(subject, tenant, grants, life)
		default:
			return "", errNoCatalog()
		}
	}
}

func errNoCatalog() *code.Error {
	return code.New(code.Unavailable, "the node is waiting for a majority of the catalog's voters: %s", controlplane.MajorityAdvice)
}

func (j *joined) catalogCaughtUp(ctx context.Context) error {
	select {
	case <-j.instance.ready:
		if err := j.checkFormed(); err != nil {
			return err
		}
		return j.instance.info.CaughtUp(ctx)
	default:
		return errNoCatalog()
	}
}

// api serves the REST API of the node's instance.
func (j *joined) api() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/readyz/replicas" {
			j.probe.ServeHTTP(w, r)
			return
		}
		select {
		case <-j.instance.ready:
			j.instance.info.API.ServeHTTP(w, r)
		default:
			writeProblem(w, errNoCatalog(), "")
		}
	})
}

// backend describes the node to its gateway, which also dials the other brokers.
func (j *joined) backend() Backend {
	n := j.node
	b := Backend{CA: []byte(j.clientContext().CA), Broker: n.address, HTTP: n.url()}
	if n.own == nil { // the node's own certificate covers its local addresses
		b.Broker, b.HTTP = advertised("", n.clients.address(), "127.0.0.1"), n.localURL()
	}
	return b
}

func (j *joined) run(ctx context.Context) error {
	j.serving.Store(true)
	g, running := errgroup.WithContext(ctx)
	g.Go(func() error { return j.member.run(running) })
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
func (j *joined) upkeep(ctx context.Context) {
	n := j.node
	renew := time.NewTicker(renewInterval)
	defer renew.Stop()
	// Each of these channels is set to nil once it has been served.
	ready, announced := j.instance.ready, n.health.announced
	var retry <-chan time.Time
	var reported control.Context
	checkKey := func() {
		if retry = nil; j.ensureKey(ctx) != nil { // the instance logs the outage
			retry = time.After(upkeepRetry)
		}
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-renew.C:
			if _, err := n.reloadCertificates(); err != nil {
				n.cfg.Logger.Error("the certificate was not renewed", "error", err, "expires", j.cert.Expires())
			}
		case <-j.changed:
			if err := errors.Join(j.agent.SetInstances(j.instanceURLs()), j.dir.Update(j.address, j.view.Load().instances)); err != nil {
				n.cfg.Logger.Warn("cannot save the cluster's members", "error", err)
			}
		case <-ready:
			ready = nil
			checkKey()
		case <-retry:
			checkKey()
		case <-announced:
			announced = nil
		}
		if changed := n.cfg.Membership.Changed; announced == nil && changed != nil {
			if info := n.info(); !reflect.DeepEqual(info.Context, reported) {
				reported = info.Context
				changed(info)
			}
		}
	}
}

// reloadCertificate first renews the certificate if that is due. The instance notices by itself.
func (j *joined) reloadCertificate() (bool, error) {
	j.renewing.Lock()
	defer j.renewing.Unlock()
	if _, err := j.dir.Renew(j.hosts); err != nil {
		return false, err
	}
	return j.member.reloadCertificate()
}

func (j *joined) close() error {
	if j.instance != nil {
		j.instance.cancel()
		<-j.instance.ended
	}
	return j.member.close()
}
