// SPDX-License-Identifier: Apache-2.0

package role

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/controlplane"
	"margay.dev/controlplane/catalog"
	"margay.dev/node/dataplane"
	"margay.dev/node/faults"
	"margay.dev/node/internal/descriptors"
	"margay.dev/node/internal/hostport"
	"margay.dev/node/internal/sockets"
	"margay.dev/node/internal/web"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// runningInstance is a call of [controlplane.Run].
type runningInstance struct {
	cancel context.CancelFunc
	ready  chan struct{} // closed once info is set
	info   controlplane.InstanceInfo
	ended  chan struct{} // closed once err is set
	err    error

	waiting atomic.Pointer[string] // why the latest attempt to open the catalog failed
}

func (j *Joined) startInstance(ctx context.Context) error {
	n := j.node
	m := j.cfg
	listener, err := n.Config.Sockets.Listen(ctx, "tcp", m.InstanceAddress(n.Config.Listen, j.dir.Address()))
	if err != nil {
		return fmt.Errorf("listen for other nodes (cluster.control_listen): %w", err)
	}
	bound := listener.Addr().String()
	j.address = hostport.Advertised(cmp.Or(m.ControlAdvertise, hostport.Host(n.Address)), bound, "")
	j.local = hostport.Advertised("", bound, "127.0.0.1")
	in := &runningInstance{ready: make(chan struct{}), ended: make(chan struct{})}
	brokers := &dataplane.Dialer{CurrentCA: j.authorities, Dial: sockets.DialerOf(n.Config.Sockets), KeepIdle: true}
	cfg := controlplane.InstanceConfig{
		Name:           j.Name,
		Certs:          j.Certs,
		Listener:       listener,
		HealAfter:      m.HealAfter,
		RebalanceAfter: m.RebalanceAfter,
		MaxMoves:       m.MaxMoves,
		MaxFill:        m.MaxFill,
		LeaderRacks:    m.LeaderRacks,
		Version:        n.Config.Version,
		Logger:         n.Config.Logger,
		Level:          n.Config.Level,
		Wall:           j.wall,
		DataPlane:      brokers,
		MaxFormat:      n.Config.MaxFormat,
		NoHistory:      n.Config.NoHistory,
		Joined: &controlplane.MemberConfig{
			Member:           j.dir,
			Address:          j.address,
			Changed:          j.observe,
			Waiting:          func(reason string) { in.waiting.Store(&reason) },
			Wrap:             j.withGateway,
			WrapConnections:  descriptors.ProcessLimit() / 8,
			Verifier:         j.verifyInstances.Set,
			AuthorityChanged: j.authorityChanged,
			Seeds:            m.seeds(j.address),
			SecretFile:       m.SecretFile,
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
		defer brokers.Close()
		in.err = controlplane.Run(ctx, cfg)
		if errors.Is(in.err, controlplane.ErrNotMember) || errors.Is(in.err, catalog.ErrDamaged) {
			in.err = fmt.Errorf("%w: %w", ErrRejoin, in.err)
		}
	}()
	j.instance = in
	return nil
}

func (j *Joined) observe(instances, brokers []string) {
	j.view.Store(&clusterView{instances, brokers})
	wait.Signal(j.changed)
}

func (j *Joined) awaitFirstContact(ctx context.Context) error {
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

// instanceURLs returns the URL of this node's instance, followed by the others.
func (j *Joined) instanceURLs() []string {
	urls := []string{"https://" + j.local}
	for _, address := range j.view.Load().instances {
		if address != j.address {
			urls = append(urls, "https://"+address)
		}
	}
	return urls
}

// whileRunning calls f with a context that also ends with the instance, and then prefers the instance's error. A
// broker that waits for the catalog's migration would otherwise outlive an instance that has refused it.
func (in *runningInstance) whileRunning(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	var failure error
	watcher.Go(func() {
		select {
		case <-in.ended:
			failure = in.err
			cancel()
		case <-ctx.Done():
		}
	})
	err := f(ctx)
	cancel()
	watcher.Wait()
	return cmp.Or(failure, err)
}

func (in *runningInstance) errNoCatalog() *code.Error {
	if reason := in.waiting.Load(); reason != nil {
		return code.New(code.Unavailable, "%s", *reason)
	}
	return code.New(code.Unavailable, "the node is waiting for a majority of the catalog's voters: %s", controlplane.MajorityAdvice)
}

func (j *Joined) catalogCaughtUp(ctx context.Context) error {
	select {
	case <-j.instance.ready:
		if err := j.checkFormed(); err != nil {
			return err
		}
		return j.instance.info.CaughtUp(ctx)
	default:
		return j.instance.errNoCatalog()
	}
}

// checkFormed fails while the cluster that this process has founded or joined lacks its first nodes.
func (j *Joined) checkFormed() error {
	have := len(j.view.Load().brokers)
	want := int(j.awaitedNodes.Load())
	if want == FormedNodes { // until they vote, the catalog depends on its founder
		have = min(have, len(j.instance.info.Voters()))
	}
	if have < want {
		return fmt.Errorf("the cluster is forming: %d of %d nodes have joined", have, want)
	}
	j.awaitedNodes.Store(0) // a later removal is the operator's decision
	return nil
}

// API serves the REST API of the node's instance.
func (j *Joined) API() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/readyz/replicas" {
			j.probe.ServeHTTP(w, r)
			return
		}
		select {
		case <-j.instance.ready:
			j.instance.info.API.ServeHTTP(w, r)
		default:
			web.WriteProblem(w, j.instance.errNoCatalog(), "")
		}
	})
}
