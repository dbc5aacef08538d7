// SPDX-License-Identifier: Apache-2.0

package listeners

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"

	"golang.org/x/net/netutil"

	"margay.dev/broker"
	"margay.dev/internal/audit"
	"margay.dev/internal/httpserver"
	"margay.dev/node/internal/agent"
	"margay.dev/node/internal/descriptors"
	"margay.dev/node/internal/frontend"
	"margay.dev/node/internal/hostport"
	"margay.dev/node/internal/server"
	"margay.dev/node/internal/sockets"
	"margay.dev/node/internal/web"
	"margay.dev/schemas/registry"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

const defaultPort = "8081"

// RegistryConfig has the fields of [margay.dev/node.SchemaRegistry], which documents them.
type RegistryConfig struct {
	Listen    string
	Advertise string
	Dev       bool
	Plaintext bool
}

// registryListener is the [server.Listener] of the schema registry.
type registryListener struct {
	node     *server.Node
	cfg      RegistryConfig
	socket   net.Listener
	plain    bool   // the socket serves HTTP without TLS
	address  string // the advertised host:port
	sockets  int    // the limit of connections that the descriptors allow; 0 if there is none
	registry *registry.Server
}

// NewRegistry returns the listener of the schema registry.
func NewRegistry(cfg RegistryConfig) server.NewListener {
	return func(n *server.Node) server.Listener { return &registryListener{node: n, cfg: cfg} }
}

func (l *registryListener) Bind(ctx context.Context) (err error) {
	n := l.node
	defaultHost := hostport.Host(n.BoundAddress())
	if l.cfg.Dev && !l.cfg.Plaintext {
		defaultHost = "127.0.0.1"
	}
	l.socket, err = n.Config.Sockets.Listen(ctx, "tcp", cmp.Or(l.cfg.Listen, net.JoinHostPort(defaultHost, defaultPort)))
	if err != nil {
		return fmt.Errorf("listen for the schema registry (schema_registry.listen): %w", err)
	}
	bound := l.socket.Addr().String()
	host := hostport.Host(n.Address)
	loopback := hostport.IsLoopback(hostport.Host(bound))
	switch {
	case loopback:
		host = hostport.Host(bound)
	case l.cfg.Plaintext && l.cfg.Dev:
		n.Config.Logger.Warn("the schema registry has neither TLS nor a login: any client that reaches it can read, change and delete the schemas of default/default", "address", bound)
	case l.cfg.Plaintext:
		n.Config.Logger.Warn("the schema registry has no TLS: its clients' API keys can be read on the network", "address", bound, "setting", "schema_registry.plaintext")
	}
	l.plain = loopback || l.cfg.Plaintext
	l.address = hostport.Advertised(cmp.Or(l.cfg.Advertise, host), bound, "")
	return nil
}

func (l *registryListener) url(address string) string {
	if l.plain {
		return "http://" + address
	}
	return "https://" + address
}

func (l *registryListener) Configure(d *descriptors.Budget, _ *broker.Config) {
	l.sockets = d.TakeSockets()
}

// Register asks for the hashed keys, with which logins outlast an outage of the control plane.
func (l *registryListener) Register(cfg *agent.Config) {
	cfg.FollowKeys = cfg.FollowKeys || l.node.Role.Cluster().TokenGrace > 0
}

func (l *registryListener) Open(context.Context) (session.Listener, error) {
	n := l.node
	memory := session.ListenMemory(n.Config.Session)
	l.registry = registry.New(registry.Config{
		Broker: &registryBroker{
			node:   n,
			memory: memory,
			logins: NewAuthenticator(n, "margay-schema-registry"),
			token:  sync.OnceValue(func() string { return n.Broker.LocalToken("", server.SchemasGrant()) }),
		},
		Dev:           l.cfg.Dev && l.plain,
		Cluster:       n.ID.Cluster,
		Limits:        n.Config.Broker.Limits.WithDefaults().Records,
		Memory:        min(n.Config.Broker.MemoryLimit/16, registry.DefaultMemory),
		ProcessMemory: n.Config.Broker.MemoryLimit,
		Audit:         new(audit.Recorder(n.Audit.Begin)),
		Logger:        n.Config.Logger,
		Registerer:    n.Registry,
	})
	return memory, nil
}

// Serve accepts clients only once the broker is ready.
func (l *registryListener) Serve(ctx context.Context) (err error) {
	n := l.node
	select {
	case <-n.Broker.Ready():
	case <-ctx.Done():
		return nil
	}
	s := web.NewServer(httpserver.ExtendDeadlines(l.registry), n.Config.Logger)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	running.Go(func() {
		l.registry.Run(ctx)
		_ = s.Close() // the broker has stopped, so no request can finish
	})
	limit := n.Config.Broker.Limits.WithDefaults().Connections
	socket := netutil.LimitListener(l.socket, min(limit, cmp.Or(l.sockets, limit)))
	if l.plain {
		err = web.ServeOptionalTLS(s, socket, n.ServerTLS())
	} else {
		s.TLSConfig = n.ServerTLS()
		err = s.ServeTLS(socket, "", "")
	}
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serve the schema registry: %w", err)
}

func (l *registryListener) Describe(info *server.Info) {
	info.SchemaRegistry = l.url(l.address)
	listed := info.SchemaRegistry
	if l.plain && !l.cfg.Plaintext { // on loopback
		listed = l.node.ContextURL(l.address)
	}
	info.Context.SchemaRegistry = &control.SchemaRegistry{URL: listed, Builtin: true}
}

// DescribeBackend implements [server.BackendListener].
func (l *registryListener) DescribeBackend(b *frontend.Backend) {
	b.SchemaRegistry = l.url(hostport.Advertised("", l.socket.Addr().String(), "127.0.0.1"))
	if !l.plain && b.ServerName == "" && l.node.OperatorCert != nil { // that covers only the advertised host
		b.SchemaRegistry = l.url(l.address)
	}
}

func (l *registryListener) Pinned() server.NewListener {
	next := l.cfg
	next.Listen = l.socket.Addr().String()
	return NewRegistry(next)
}

func (l *registryListener) Close() error {
	if l.socket == nil {
		return nil
	}
	return sockets.IgnoreClosed(l.socket.Close())
}
