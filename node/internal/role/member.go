// SPDX-License-Identifier: Apache-2.0

package role

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker"
	"margay.dev/broker/host"
	"margay.dev/controlplane/identity"
	"margay.dev/internal/brokerapi"
	"margay.dev/node/faults"
	"margay.dev/node/internal/agent"
	"margay.dev/node/internal/datadir"
	"margay.dev/node/internal/hostport"
	"margay.dev/node/internal/keypair"
	"margay.dev/node/internal/peernet"
	"margay.dev/node/internal/randomid"
	"margay.dev/node/internal/server"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

// MemberConfig has the fields of [margay.dev/node.Cluster], which documents them.
type MemberConfig struct {
	Name          string
	ControlPlanes []string
	Certs         string
	Rack          string
	PeerListen    string
	PeerAdvertise string
	PeerTLS       bool
	PeerQUIC      bool
	TokenGrace    time.Duration
	CopyRate      int64
	Faults        string
	Dialer        peernet.Dialer
	Boot          func() time.Duration
}

// PeerAddress returns the address for other brokers, given that for clients.
func (c *MemberConfig) PeerAddress(listen string) string {
	return cmp.Or(c.PeerListen, peernet.DefaultAddress(listen))
}

// PeerTransport returns the transport between brokers for a node with the given settings.
func (c *MemberConfig) PeerTransport(n *server.Config) peernet.Transport {
	switch {
	case c.PeerTLS:
		return peernet.TLS
	case c.PeerQUIC || n.NoTCP:
		return peernet.QUIC
	case peernet.SharesPort(c.PeerAddress(n.Listen), n.TCPAddresses):
		// Binding does not always fail: some systems let one host's socket take a wildcard's connections.
		return peernet.QUIC
	}
	return peernet.Default
}

// Member is the role of a cluster's broker.
type Member struct {
	// MemberConfig may be changed until Open is called.
	MemberConfig
	// Cert is the broker's node certificate. Identify loads it.
	Cert *identity.Node

	node    *server.Node
	leaf    *x509.Certificate // the broker's certificate, as loaded at the start
	reset   [32]byte          // the key for stateless resets, derived from the certificate's private key
	cluster server.Cluster
	stale   sustained // how long the control plane has had a later catalog than the broker

	onRealDisk bool // the logs are on the operating system's file system, and not on a simulated one

	// These verifiers compare the keys of instances and of brokers with the catalog's. They are nil
	// unless an instance of the control plane runs in this process.
	verifyInstances, verifyBrokers *peernet.Verifier
}

var _ server.Role = (*Member)(nil)

// NewMember returns the role for one run of n.
func NewMember(n *server.Node, cfg MemberConfig) *Member {
	return &Member{MemberConfig: cfg, node: n, cluster: server.Cluster{TokenGrace: cfg.TokenGrace}}
}

// newMemberWithInstance returns the role of a broker that shares its process with an instance of the control
// plane. The broker connects only to the instances that verifyInstances accepts.
func newMemberWithInstance(n *server.Node, cfg MemberConfig, verifyInstances *peernet.Verifier) *Member {
	m := NewMember(n, cfg)
	m.verifyInstances = verifyInstances
	m.verifyBrokers = new(peernet.Verifier)
	return m
}

// Identify loads the certificate, which names the cluster, and applies [MemberConfig.Faults].
func (m *Member) Identify(storage.Identity) (id storage.Identity, err error) {
	if err := m.loadCertificate(); err != nil {
		return id, fmt.Errorf("%w: %w", keypair.ErrUnusable, err)
	}
	m.onRealDisk = m.node.Config.FS == vfs.OS()
	if m.Faults != "" {
		table, err := faults.Open(m.Faults)
		if err != nil {
			return id, err
		}
		m.Dialer = table
		m.node.Config.FS = table.FS(m.node.Config.FS)
		m.node.Config.Wall = table.Now
	}
	m.cluster.Peers = peernet.Network{Cert: m.Cert, Dialer: m.Dialer, Verify: m.verifyBrokers}
	return storage.Identity{Node: m.Name, Cluster: m.Cert.Cluster()}, nil
}

// loadCertificate reads the node certificate and checks that clients will accept it.
func (m *Member) loadCertificate() (err error) {
	if m.Cert, err = identity.LoadNode(m.Certs, m.Name); err != nil {
		return err
	}
	cert, err := m.Cert.ServerTLS().GetCertificate(&tls.ClientHelloInfo{})
	if err != nil {
		return err
	}
	private, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	if err != nil {
		return err
	}
	m.leaf = cert.Leaf
	m.reset = sha256.Sum256(append([]byte("margay stateless reset"), private...))
	cfg := &m.node.Config
	if cfg.Advertise == "" && !hostport.IsWildcard(cfg.Listen) {
		cfg.Advertise = hostport.Host(cfg.Listen) // a name stays a name
	}
	m.Cert.SetDialedHosts(m.Name) // peers verify the name
	switch host := cmp.Or(hostport.Host(cfg.Advertise), m.WildcardHost()); {
	case host == "":
		return fmt.Errorf("it names no host to advertise for the wildcard address %s", cfg.Listen)
	case cfg.TLS.Cert == "":
		m.Cert.SetDialedHosts(m.Name, host)
		return m.leaf.VerifyHostname(host)
	}
	return nil
}

// NewResetKey is derived from the private key, so that it survives the loss of the data directory.
// Otherwise clients would keep using their dead connections until the idle timeout.
func (m *Member) NewResetKey() [32]byte { return m.reset }

// WildcardHost returns the first host that the operator added to the certificate, or "".
func (m *Member) WildcardHost() string {
	for _, name := range m.leaf.DNSNames {
		if name != m.Name && name != "localhost" && hostport.IsName(name) {
			return name
		}
	}
	for _, ip := range m.leaf.IPAddresses {
		if !ip.IsLoopback() {
			return ip.String()
		}
	}
	return ""
}

// CheckCluster implements [server.Role].
func (m *Member) CheckCluster(ctx context.Context) error {
	return agent.CheckCluster(ctx, m.agentConfig(m.ControlPlanes, m.instanceTLS()))
}

// CheckMembers is [Member.CheckCluster] for a joined node, given the URLs of the other members' instances.
func (m *Member) CheckMembers(ctx context.Context, urls []string) error {
	if len(urls) == 0 {
		return nil
	}
	// The members' keys are in the catalog, which is not open yet. Every member's certificate has this name.
	return agent.CheckCluster(ctx, m.agentConfig(urls, m.Cert.ClientTLS("localhost")))
}

// agentConfig returns the part of the agent's configuration that is known before the data directory is open.
func (m *Member) agentConfig(urls []string, client *tls.Config) agent.Config {
	n := m.node
	cfg := agent.Config{
		URLs:          urls,
		TLS:           client,
		Cluster:       n.ID.Cluster,
		Dir:           n.Config.Dir,
		Logger:        n.Config.Logger,
		HostsInstance: m.verifyInstances != nil,
		Formats:       n.Formats(),
	}
	if m.Dialer != nil {
		cfg.Dial = m.Dialer.DialContext
	}
	return cfg
}

// Open listens for other brokers, and registers the broker with the control plane.
func (m *Member) Open(ctx context.Context, cfg *broker.Config, resetKey *[32]byte) error {
	n := m.node
	peers := &m.cluster.Peers
	incarnation, err := host.NewIncarnation(n.Dir, randomid.Hex(8))
	if err != nil {
		return err
	}
	peers.Transport = m.PeerTransport(&n.Config)
	err = peers.Listen(ctx, peernet.ListenConfig{
		Address:      m.PeerAddress(n.Config.Listen),
		Sockets:      n.Config.Sockets,
		ResetKey:     resetKey,
		OperatorCert: n.OperatorCert,
		Logger:       n.Config.Logger,
		Registry:     n.Registry,
	})
	if err != nil {
		return fmt.Errorf("listen for other brokers (--peer-listen): %w", err)
	}
	a, err := agent.Start(ctx, m.registration(brokerapi.Node{
		ID:          m.Name,
		Address:     n.Address,
		Rack:        m.Rack,
		PeerAddress: hostport.Advertised(m.PeerAdvertise, peers.Listeners[0].Addr().String(), hostport.Host(n.Address)),
		Incarnation: incarnation,
	}))
	if err != nil {
		return err
	}
	m.cluster.Agent = a
	if m.verifyBrokers != nil {
		m.verifyBrokers.Set(peernet.VerifyBroker(a.NodeKey))
	}
	n.Registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "margay_broker_certificate_expiry_timestamp_seconds",
		Help: "When the broker's node certificate expires.",
	}, func() float64 { return float64(m.Cert.Expires().Unix()) }))
	cfg.ControlPlane = a
	cfg.Peers = &broker.Peers{
		Incarnation:    incarnation,
		Listener:       peers.Listeners[0],
		MoreListeners:  peers.Listeners[1:],
		Dial:           peers.DialPeer,
		DialClient:     peers.DialClient,
		Stalled:        peers.AvoidTLS,
		CatalogCurrent: a.CatalogCurrent,
		CatalogVouched: a.CatalogVouched,
		Outage:         a.Outage,
		TokenGrace:     m.TokenGrace,
		Boot:           m.Boot,
		CopyRate:       m.CopyRate,
	}
	return nil
}

// registration returns the configuration of the broker's agent.
func (m *Member) registration(self brokerapi.Node) agent.Config {
	n := m.node
	cfg := m.agentConfig(m.ControlPlanes, m.instanceTLS())
	cfg.Node = self
	cfg.Status = n.Status
	cfg.Stored = n.StoredShards
	cfg.Wall = n.Config.Wall
	cfg.RecordedFormat = n.RecordedFormat
	cfg.NewDirectory = n.Fresh
	cfg.Spool = func() agent.Spool { return n.Audit }
	if m.onRealDisk {
		cfg.Volume = datadir.Volume(n.Config.Dir)
	}
	for _, l := range n.Listeners {
		l.Register(&cfg)
	}
	if pruner := n.Tier.Pruner(); pruner != nil {
		cfg.Tier = pruner
		cfg.StoreJobs = n.Tier.StoreJob
	}
	return cfg
}

// API serves this broker's own status. The control plane reports on the whole cluster.
func (m *Member) API() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET "+control.StatusPath, m.node.Guard.Operators(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(m.node.Status()) // fails only if the caller has gone
	})))
	mux.Handle("GET /readyz/replicas", m.ReplicaProbe(nil))
	return mux
}

// Run follows the catalog and sends heartbeats, until ctx ends.
func (m *Member) Run(ctx context.Context) error { return m.cluster.Agent.Run(ctx, m.node.Broker) }

// ServerTLS presents the node certificate.
func (m *Member) ServerTLS() *tls.Config { return m.Cert.ServerTLS() }

// ReloadCertificate implements [server.Role].
func (m *Member) ReloadCertificate() (bool, error) { return m.Cert.Reload() }

// CertificateExpiry implements [server.Role].
func (m *Member) CertificateExpiry() time.Time { return m.Cert.Expires() }

// Describe adds nothing: a cluster's broker has no API key, and issues no tokens.
func (*Member) Describe(*server.Info) {}

// Cluster implements [server.Role].
func (m *Member) Cluster() *server.Cluster { return &m.cluster }

// Close closes the port for other brokers.
func (m *Member) Close() error { return m.cluster.Peers.Close() }

// ControlPlane implements [server.Role].
func (m *Member) ControlPlane() server.ControlPlane {
	rest := control.ClientConfig{Address: strings.Join(m.ControlPlanes, ","), TLS: m.instanceTLS()}
	if m.Dialer != nil {
		rest.Dial = m.Dialer.DialContext
	}
	agent := m.cluster.Agent
	return server.ControlPlane{
		Client: rest, Kafka: agent, CreateSchemas: agent.CreateSchemas,
		RecordAudit: agent.RecordAudit,
	}
}

// AdminKey derives the key from the control plane's secret, which only a local cluster has in Certs.
func (m *Member) AdminKey() (string, error) {
	key, err := identity.AdminKey(m.Certs)
	if err != nil {
		return "", fmt.Errorf("%w: kafka.dev on a broker works only in a local cluster: %w", keypair.ErrUnusable, err)
	}
	return key, nil
}

// instanceTLS returns the configuration for connections to the control plane. The CAs of a joined node
// change in a rotation, whereas a [tls.Config] has fixed ones, so such a node verifies the chain itself.
func (m *Member) instanceTLS() *tls.Config {
	c := m.verifyInstances.AddTo(m.Cert.ClientTLS(""))
	if m.verifyInstances == nil {
		return c
	}
	checkKey := c.VerifyConnection
	c.InsecureSkipVerify = true // VerifyConnection does it, with the current CAs
	c.VerifyConnection = func(s tls.ConnectionState) (err error) {
		// ServerName is empty for an IP address. The key identifies the member in either case.
		options := x509.VerifyOptions{Roots: m.Cert.ClientTLS("").RootCAs, DNSName: s.ServerName}
		if s.VerifiedChains, err = s.PeerCertificates[0].Verify(options); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
		}
		return checkKey(s)
	}
	return c
}
