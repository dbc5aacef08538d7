// SPDX-License-Identifier: Apache-2.0

// Package local runs a Margay cluster as real processes on this machine and injects faults into it.
// It is the engine of `margay cluster`, the demo and the benchmarks. Tests should use
// [margay.dev/cluster], which adds building the binary and cleaning up.
//
// The processes are named b1, b2, ... for brokers, cp1, cp2, ... for control planes, postgres and
// standby. They listen on free loopback ports, which they keep across restarts. No fault needs
// privileges. On Linux the processes end with the program that started them.
package local

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"margay.dev/cluster/internal/relay"
	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/pgserver"
	"margay.dev/internal/child"
	"margay.dev/internal/ports"
	"margay.dev/node/faults"
	"margay.dev/wire/control"
)

// The values of [Config.Store]. Postgres is also the name of the database's process.
const (
	Embedded = "embedded"
	Postgres = "postgres"
	// Joined has no control plane processes. Each broker is a node that has joined the first one.
	Joined = "joined"
)

// Gateway is the name of the gateway's process.
const Gateway = "gateway"

const maxProcesses = 32 // processes of each kind

// Config describes a cluster. [Up] requires Binary and Dir.
type Config struct {
	// Binary is the path of the margay executable.
	Binary string
	// Dir receives the certificates, the context, and each process's data (NAME) and log (NAME.log).
	Dir string
	// Brokers is the number of brokers. The default is 3.
	Brokers int
	// ControlPlanes is the number of control plane instances. The default is 1. More need Postgres.
	ControlPlanes int
	// Store is [Embedded], [Postgres] or [Joined]. The default is Embedded, unless PostgresURL is set.
	Store string
	// PostgresURL names an empty database or schema. Without it, the Postgres store starts a
	// throwaway server from the installed binaries.
	PostgresURL string
	// Standby gives the throwaway server a synchronous streaming standby, for [Cluster.FailOver].
	Standby bool
	// Settings are broker settings in the form KEY=VALUE, such as "cluster.peer_transport=tls".
	// Those that start with "gateway." apply to the gateway.
	Settings []string
	// OverQUIC names brokers whose links to other brokers use QUIC, unless Settings choose a transport.
	OverQUIC []string
	// HealAfter and RebalanceAfter, if set, are the control plane's --heal-after and
	// --rebalance-after: a duration such as "10s", or "off".
	HealAfter, RebalanceAfter string
	// Gateway also starts an HTTP gateway, as the process [Gateway].
	Gateway bool
	// Kafka, if it is [KafkaDev] or [KafkaTLS], gives each broker a listener for Kafka clients. They
	// take consecutive ports from KafkaPort on, or free ones if that is 0.
	Kafka     string
	KafkaPort int
	// SchemaRegistry gives each broker a schema registry. They take consecutive ports from SchemaRegistryPort
	// on, or free ones if that is 0.
	SchemaRegistry     bool
	SchemaRegistryPort int
	// ProcessFaultsOnly gives the brokers plain sockets, files and clocks, as in production. Use it
	// for benchmarks. Injecting a network, disk or clock fault then fails.
	ProcessFaultsOnly bool
	// Links passes all traffic through relays in this process, for [Cluster.SetLink] and [Cluster.Silence],
	// which then work even with ProcessFaultsOnly. It also enables [Cluster.SlowLookups]. It needs Linux.
	Links bool
}

func (c Config) withDefaults() Config {
	if c.PostgresURL != "" {
		c.Store = cmp.Or(c.Store, Postgres)
	}
	c.Brokers, c.ControlPlanes, c.Store = cmp.Or(c.Brokers, 3), cmp.Or(c.ControlPlanes, 1), cmp.Or(c.Store, Embedded)
	return c
}

// Validate reports whether a cluster can be started with this configuration.
func (c Config) Validate() error {
	switch c = c.withDefaults(); {
	case c.Binary == "" || c.Dir == "":
		return errors.New("the path of the margay binary and a directory are required")
	case min(c.Brokers, c.ControlPlanes) < 1 || max(c.Brokers, c.ControlPlanes) > maxProcesses:
		return fmt.Errorf("the numbers of brokers and control planes must be from 1 to %d", maxProcesses)
	case c.Store != Embedded && c.Store != Postgres && c.Store != Joined:
		return fmt.Errorf("store %q: want embedded, postgres or joined", c.Store)
	case c.Store != Postgres && c.PostgresURL != "":
		return errors.New("a Postgres URL needs the postgres store")
	case c.Standby && (c.Store != Postgres || c.PostgresURL != ""):
		return errors.New("a standby needs the postgres store with a throwaway server")
	case c.Store != Postgres && c.ControlPlanes > 1:
		return errors.New("several control planes need the postgres store")
	}
	return errors.Join(c.validateKafka(), c.validateSchemaRegistry(), c.validateLinks())
}

// Cluster is a running cluster. Its methods are safe for concurrent use.
type Cluster struct {
	cfg        Config
	brokerList atomic.Pointer[[]*process] // replaced under mu
	planes     []*process
	gateways   []*process     // at most one
	database   *database      // nil unless the cluster runs its own
	standby    *standby       // nil without Config.Standby
	network    *relay.Network // nil without Config.Links
	// databaseRelays does not change after the start.
	databaseRelays []databaseRelay
	context        control.Context       // with the first CA
	trust          atomic.Pointer[trust] // replaced under mu; nil until the credentials exist
	// firstInvitation is the token that made the first node a cluster, until a node uses it.
	firstInvitation atomic.Pointer[string]

	mu      sync.Mutex
	cuts    map[link]bool
	lossy   []string // brokers
	blocked []string // joined nodes whose control port the others do not reach
	onlyUDP bool     // set by FilterTCP
}

// Up starts a cluster and returns when every broker is ready. The context bounds only the start.
// The caller must call [Cluster.Down].
func Up(ctx context.Context, cfg Config) (*Cluster, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	c := &Cluster{cfg: cfg.withDefaults(), cuts: map[link]bool{}}
	c.brokerList.Store(new([]*process))
	if cfg.Links {
		var err error
		if c.network, err = relay.New(); err != nil {
			return nil, err
		}
	}
	if c.cfg.Store == Joined {
		c.cfg.ControlPlanes = 0
	}
	for _, step := range []func(context.Context) error{c.startDatabase, c.relayDatabases, c.plan, c.writeContext, c.startAll, c.startGateway} {
		if err := step(ctx); err != nil {
			return nil, errors.Join(err, c.Down())
		}
	}
	return c, nil
}

func (c *Cluster) startDatabase(ctx context.Context) error {
	if c.cfg.Store != Postgres || c.cfg.PostgresURL != "" {
		return nil
	}
	server, err := pgserver.Create(ctx)
	if err != nil {
		return err
	}
	c.database = &database{name: Postgres, server: server}
	c.cfg.PostgresURL = server.URL()
	if err := server.Start(ctx); err != nil || !c.cfg.Standby {
		return err
	}
	second, err := server.CreateStandby(ctx)
	if err != nil {
		return err
	}
	c.standby = &standby{name: Standby, server: second, primary: c.database}
	c.cfg.PostgresURL = server.FailoverURL(second)
	return nil
}

// plan gives each process its certificate, ports and command line.
func (c *Cluster) plan(context.Context) error {
	var err error
	if c.cfg.Store == Joined {
		err = os.MkdirAll(c.cfg.Dir, 0o700)
	} else {
		err = c.planControlPlanes()
	}
	for err == nil && len(c.brokers()) < c.cfg.Brokers {
		_, err = c.planBroker()
	}
	return err
}

func (c *Cluster) planControlPlanes() error {
	if _, err := identity.CreateCA(c.Certs(), ""); err != nil {
		return err
	}
	free, err := ports.Free(c.cfg.ControlPlanes)
	if err != nil {
		return err
	}
	var urls []string
	for i, name := range c.ControlPlanes() {
		p := c.newProcess("controlplane", name, free[i])
		if c.cfg.Store == Postgres {
			p.env = append(p.env, "MARGAY_POSTGRES="+c.cfg.PostgresURL) // arguments are public
		} else {
			p.argv = append(p.argv, "--data", p.data)
		}
		for flag, value := range map[string]string{"--heal-after": c.cfg.HealAfter, "--rebalance-after": c.cfg.RebalanceAfter} {
			if value != "" {
				p.argv = append(p.argv, flag, value)
			}
		}
		p.http = "https://" + ports.Address(free[i])
		c.planes, urls = append(c.planes, p), append(urls, p.http)
		err = errors.Join(err, identity.IssueNode(c.Certs(), name))
	}
	c.context.HTTP = strings.Join(urls, ",")
	return err
}

// planBroker appends a stopped broker to the cluster and returns its name.
func (c *Cluster) planBroker() (string, error) {
	brokers := c.brokers()
	if len(brokers) == maxProcesses {
		return "", fmt.Errorf("a local cluster has at most %d brokers", maxProcesses)
	}
	free, err := ports.Free(3)
	if err != nil {
		return "", err
	}
	name := "b" + strconv.Itoa(len(brokers)+1)
	var p *process
	if c.cfg.Store == Joined {
		p, err = c.planNode(name, free[0], free[1])
	} else {
		p = c.newProcess("broker", name, free[0], free[1])
		p.argv = append(p.argv, "--controlplane", c.context.HTTP, "--peer-listen", c.listenAddress(free[1]))
		err = identity.IssueNode(c.Certs(), name)
	}
	if err != nil {
		return "", err
	}
	p.faults, p.http = p.data+".faults", "http://"+ports.Address(free[2])
	p.argv = append(p.argv, "--data", p.data, "--http", c.listenAddress(free[2]))
	if !c.cfg.ProcessFaultsOnly {
		p.argv = append(p.argv, "--faults", p.faults)
	}
	if slices.Contains(c.cfg.OverQUIC, name) {
		p.argv = append(p.argv, "--set", "cluster.peer_transport=quic") // a later setting replaces it
	}
	settings, _ := c.cfg.splitSettings()
	for _, setting := range settings {
		p.argv = append(p.argv, "--set", setting)
	}
	if err := errors.Join(c.planKafka(p, len(brokers)), c.planSchemaRegistry(p, len(brokers)), faults.Create(p.faults), c.planLinks(p)); err != nil {
		return "", err
	}
	c.brokerList.Store(new(append(slices.Clip(brokers), p)))
	return p.name, nil
}

// Add starts a new, empty broker, waits until it has registered, and returns its name. The broker
// becomes a seed in [Cluster.Context] and its file. Existing partitions do not apply to it.
func (c *Cluster) Add(ctx context.Context) (string, error) {
	c.mu.Lock()
	name, err := c.planBroker()
	if err == nil {
		err = control.SaveContext(c.ContextFile(), new(c.Context()))
	}
	c.mu.Unlock()
	if err != nil {
		return "", fmt.Errorf("add a broker: %w", err)
	}
	return name, c.join(ctx, name)
}

func (c *Cluster) brokers() []*process   { return *c.brokerList.Load() }
func (c *Cluster) processes() []*process { return slices.Concat(c.brokers(), c.planes, c.gateways) }

func (c *Cluster) newProcess(command, name string, listen ...int) *process {
	return &process{
		name: name, data: filepath.Join(c.cfg.Dir, name), ports: listen, network: c.network,
		argv: []string{c.cfg.Binary, command, "--name", name, "--certs", c.Certs(), "--listen", c.listenAddress(listen[0]), "--output", "json"},
		env:  child.Environ(),
	}
}

func (c *Cluster) writeContext(ctx context.Context) (err error) {
	c.context.Name, c.context.Tenant, c.context.Namespace = "cluster", control.DefaultTenant, control.DefaultNamespace
	if c.cfg.Store == Joined {
		err = c.found(ctx)
	} else {
		err = c.readCredentials()
	}
	if err != nil {
		return err
	}
	return c.trustCA(c.context.CA)
}

func (c *Cluster) readCredentials() error {
	ca, err := os.ReadFile(filepath.Join(c.Certs(), "ca.crt"))
	if err != nil {
		return err
	}
	c.context.CA = string(ca)
	c.context.APIKey, err = identity.AdminKey(c.Certs())
	return err
}

func (c *Cluster) startAll(ctx context.Context) error {
	if err := c.Start(ctx, c.ControlPlanes()...); err != nil {
		return err
	}
	return c.join(ctx, c.Brokers()...)
}

// join starts brokers and waits until the control plane reports them as up.
func (c *Cluster) join(ctx context.Context, names ...string) error {
	if err := c.Start(ctx, names...); err != nil {
		return err
	}
	return poll(ctx, "the brokers to register", func() error {
		nodes, err := c.Control().Nodes(ctx)
		if err == nil {
			err = c.checkVoters(nodes)
		}
		nodes = slices.DeleteFunc(nodes, func(n control.NodeDocument) bool {
			return n.State != "up" || !slices.Contains(names, n.Name)
		})
		if err == nil && len(nodes) < len(names) {
			err = fmt.Errorf("%d of %d are up", len(nodes), len(names))
		}
		return err
	})
}

// Down kills every process and removes the throwaway Postgres. It leaves [Config.Dir] in place.
func (c *Cluster) Down() error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if c.Control() != nil {
		c.Control().Close()
	}
	var g errgroup.Group
	for _, p := range c.processes() {
		g.Go(func() error { return p.kill(ctx) })
	}
	err := g.Wait()
	for _, r := range c.databaseRelays {
		r.stop()
	}
	if c.database != nil {
		err = errors.Join(err, c.database.remove(ctx))
	}
	if c.standby != nil {
		err = errors.Join(err, c.standby.remove(ctx))
	}
	return err
}

func numbered(prefix string, n int) []string {
	names := make([]string, n)
	for i := range names {
		names[i] = prefix + strconv.Itoa(i+1)
	}
	return names
}

// Brokers returns the names of the brokers.
func (c *Cluster) Brokers() []string { return numbered("b", len(c.brokers())) }

// ControlPlanes returns the names of the control plane's instances.
func (c *Cluster) ControlPlanes() []string { return numbered("cp", c.cfg.ControlPlanes) }

// Certs returns the directory with the cluster's CA and certificates. [Joined] has none.
func (c *Cluster) Certs() string { return filepath.Join(c.cfg.Dir, "certs") }

// Context returns the cluster's addresses, CA and administrator API key.
func (c *Cluster) Context() control.Context {
	cc := c.context
	if t := c.trust.Load(); t != nil {
		cc.CA = t.ca
	}
	if c.cfg.Store == Joined {
		cc.HTTP = c.instanceURLs()
	}
	for _, b := range c.brokers() {
		cc.Addresses = append(cc.Addresses, ports.Address(b.ports[0]))
	}
	if urls := c.SchemaRegistries(); len(urls) > 0 {
		cc.SchemaRegistry = &control.SchemaRegistry{URL: strings.Join(urls, ","), Builtin: true}
	}
	return cc
}

// ContextFile returns the path of a file that holds [Cluster.Context].
func (c *Cluster) ContextFile() string { return filepath.Join(c.cfg.Dir, "context.yaml") }

// Control returns a client of the control plane. [Cluster.Down] closes it.
func (c *Cluster) Control() *control.Client {
	if t := c.trust.Load(); t != nil {
		return t.client
	}
	return nil
}

// Postgres returns the throwaway server that is the primary, or nil if the cluster has none.
func (c *Cluster) Postgres() *pgserver.Server {
	if c.database == nil {
		return nil
	}
	return c.database.current()
}
