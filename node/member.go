// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker"
	"margay.dev/broker/host"
	"margay.dev/controlplane/identity"
	"margay.dev/node/faults"
	"margay.dev/node/internal/agent"
	"margay.dev/storage"
	"margay.dev/wire/control"
)

// ErrRejected is wrapped by the error of a broker that the control plane does not accept.
var ErrRejected = agent.ErrRejected

// Cluster makes a node one broker of a cluster. Name, ControlPlanes and Certs are required.
type Cluster struct {
	// Name identifies the broker. It must match the certificate and the data directory.
	Name string
	// ControlPlanes are the base URLs of all instances of the control plane.
	ControlPlanes []string
	// Certs is a directory with ca.crt, NAME.crt and NAME.key, as `margay cert` writes them.
	Certs string
	// Rack is the broker's failure domain. It is optional.
	Rack string
	// PeerListen is the address for other brokers. The default is [Config.Listen] with the port plus
	// two, or a free port if that port is 0.
	PeerListen string
	// PeerAdvertise is the HOST or HOST:PORT that other brokers dial. The default is PeerListen, with
	// the host advertised to clients in place of a wildcard.
	PeerAdvertise string
	// PeerTLS selects TLS over TCP instead of QUIC for the links to brokers that also have it.
	PeerTLS bool
	// TokenGrace is how long after its expiry a token is still accepted while the control
	// plane is unreachable. Zero disables the grace.
	TokenGrace time.Duration
	// CopyRate limits the bytes per second sent to replicas that are catching up. The default is 128 MiB.
	CopyRate int64
	// Faults is the file through which a local cluster injects faults. Leave it empty otherwise.
	Faults string
	// Dialer and Boot replace the operating system's network and lease clock in simulations.
	Dialer Dialer
	Boot   func() time.Duration
}

// member is the role of a cluster's broker.
type member struct {
	Cluster
	node  *node
	cert  *identity.Node
	leaf  *x509.Certificate // the broker's certificate, as loaded at the start
	reset [32]byte
	peers peerNetwork
	agent *agent.Agent
	stale sustained // the control plane has a later catalog

	hostsInstance bool // see [joined]
	// These are nil unless the node has joined.
	verifyInstances, verifyBrokers *verifier
}

// member returns the part of the role that is a cluster's broker. A single node has none.
func (n *node) member() (*member, bool) {
	if j, ok := n.role.(*joined); ok {
		return j.member, true
	}
	m, ok := n.role.(*member)
	return m, ok
}

func (m *member) identify(storage.Identity) (id storage.Identity, err error) {
	if err := m.loadCertificate(); err != nil {
		return id, fmt.Errorf("%w: %w", ErrCertificate, err)
	}
	if m.Faults != "" {
		table, err := faults.Open(m.Faults)
		if err != nil {
			return id, err
		}
		m.Dialer, m.node.cfg.FS, m.node.cfg.Wall = table, table.FS(m.node.cfg.FS), table.Now
	}
	m.peers = peerNetwork{cert: m.cert, tcp: m.PeerTLS, dialer: m.Dialer, verify: m.verifyBrokers}
	return storage.Identity{Node: m.Name, Cluster: m.cert.Cluster()}, nil
}

// loadCertificate reads the node certificate and checks that clients will accept it.
func (m *member) loadCertificate() (err error) {
	if m.cert, err = identity.LoadNode(m.Certs, m.Name); err != nil {
		return err
	}
	cert, err := m.cert.ServerTLS().GetCertificate(&tls.ClientHelloInfo{})
	if err != nil {
		return err
	}
	private, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	if err != nil {
		return err
	}
	m.leaf, m.reset = cert.Leaf, sha256.Sum256(append([]byte("margay stateless reset"), private...))
	cfg := &m.node.cfg
	if cfg.Advertise == "" && !isWildcard(cfg.Listen) {
		cfg.Advertise = hostOf(cfg.Listen) // a name stays a name
	}
	m.cert.SetDialedHosts(m.Name) // peers verify the name
	switch host := cmp.Or(hostOf(cfg.Advertise), m.wildcardHost()); {
	case host == "":
		return fmt.Errorf("it names no host to advertise for the wildcard address %s", cfg.Listen)
	case cfg.TLS.Cert == "":
		m.cert.SetDialedHosts(m.Name, host)
		return m.leaf.VerifyHostname(host)
	}
	return nil
}

// newResetKey is derived from the private key, so that it survives the loss of the data directory.
// Otherwise clients would keep using their dead connections until the idle timeout.
func (m *member) newResetKey() [32]byte { return m.reset }

// wildcardHost returns the first host that the operator added to the certificate, or "".
func (m *member) wildcardHost() string {
	for _, name := range m.leaf.DNSNames {
		if name != m.Name && name != "localhost" && hostName.MatchString(name) {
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

func (m *member) open(ctx context.Context, cfg *broker.Config, resetKey *[32]byte) (err error) {
	n := m.node
	incarnation, err := host.NewIncarnation(n.dir, n.formats().StartIDPrefix(n.recordedFormat())+randomHex(8))
	if err != nil {
		return err
	}
	if err := m.peers.listen(ctx, n, cmp.Or(m.PeerListen, defaultPeerAddress(n.cfg.Listen)), resetKey); err != nil {
		return fmt.Errorf("listen for other brokers (--peer-listen): %w", err)
	}
	self := control.Node{
		ID: m.Name, Address: n.address, Rack: m.Rack,
		PeerAddress: advertised(m.PeerAdvertise, m.peers.listeners[0].Addr().String(), hostOf(n.address)),
		Incarnation: incarnation,
	}
	registration := agent.Config{
		URLs: m.ControlPlanes, TLS: m.instanceTLS(), Cluster: n.id.Cluster, Node: self, Dir: n.cfg.Dir,
		Status: n.status, Stored: n.storedShards, Logger: n.cfg.Logger, Wall: n.cfg.Wall, HostsInstance: m.hostsInstance,
		Formats: n.formats(), RecordedFormat: n.recordedFormat,
	}
	for _, l := range n.listeners {
		l.register(&registration)
	}
	if n.tier.checker != nil {
		registration.Tier = n.tier.pruner
		registration.StoreJobs = n.storeJob
	}
	if m.Dialer != nil {
		registration.Dial = m.Dialer.DialContext
	}
	if m.agent, err = agent.Start(ctx, registration); err != nil {
		return err
	}
	if m.verifyBrokers != nil {
		m.verifyBrokers.set(verifyBroker(m.agent.NodeKey))
	}
	n.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "margay_broker_certificate_expiry_timestamp_seconds", Help: "When the broker's node certificate expires.",
	}, func() float64 { return float64(m.cert.Expires().Unix()) }))
	cfg.ControlPlane = m.agent
	cfg.Peers = &broker.Peers{
		Incarnation: self.Incarnation, Listener: m.peers.listeners[0], MoreListeners: m.peers.listeners[1:],
		Dial:       m.peers.dialPeer,
		DialClient: m.peers.dialClient, CatalogCurrent: m.agent.CatalogCurrent, TokenGrace: m.TokenGrace, Boot: m.Boot,
		CatalogVouched: m.agent.CatalogVouched,
		CopyRate:       m.CopyRate, Outage: m.agent.Outage,
	}
	return nil
}

// api serves this broker's own status. The control plane reports on the whole cluster.
func (m *member) api() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET "+control.StatusPath, m.node.authenticated(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(m.node.status()) // fails only if the caller has gone
	})))
	mux.Handle("GET /readyz/replicas", &replicaProbe{member: m})
	return mux
}

// checks only advise: a broker keeps serving without the control plane, so it must stay ready.
func (m *member) checks() []control.StatusCheck {
	contact := control.StatusCheck{Name: "control_plane", OK: m.agent.InContact(), Advisory: true}
	switch {
	case contact.OK:
	case m.agent.Rejected():
		contact.Reason = "the control plane rejects this broker; the broker's log gives the reason"
	default:
		contact.Reason = "the control plane is unreachable: shards keep serving and failing over, but lost copies are not rebuilt"
	}
	stale := m.stale.observe(contact.OK && !m.agent.CatalogCurrent(), time.Now()) > maxCatalogLag
	current := control.StatusCheck{Name: "catalog_current", OK: !stale, Advisory: true}
	if stale {
		current.Reason = "the broker receives no catalog changes, so it may refuse new tokens and logs; see its log"
	}
	return []control.StatusCheck{contact, current}
}

func (m *member) run(ctx context.Context) error    { return m.agent.Run(ctx, m.node.broker) }
func (m *member) serverTLS() *tls.Config           { return m.cert.ServerTLS() }
func (m *member) reloadCertificate() (bool, error) { return m.cert.Reload() }
func (m *member) certificateExpiry() time.Time     { return m.cert.Expires() }
func (*member) describe(*Info)                     {}
func (m *member) close() error                     { return m.peers.close() }
