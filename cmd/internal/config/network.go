// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"net"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"margay.dev/controlplane/leaderrack"
	"margay.dev/wire/control"
)

// TLS selects the certificate that clients see.
type TLS struct {
	Names Hosts  `yaml:"names" unset:"none" doc:"Additional host names and IP addresses for the certificate that serve generates"`
	Cert  string `yaml:"cert" unset:"none" doc:"PEM file with your own certificate chain. It must cover the advertised host. SIGHUP reloads it"`
	Key   string `yaml:"key" unset:"none" doc:"PEM file with the private key of tls.cert"`
	CA    string `yaml:"ca" unset:"system roots" doc:"PEM file with the authority that issued tls.cert"`
}

// Cluster holds the settings of a broker, and of a node that has joined others.
type Cluster struct {
	Name          string   `yaml:"name" flag:"name" unset:"none" doc:"Name of this broker, as in its certificate, or of a new node"`
	ControlPlanes URLs     `yaml:"controlplanes" flag:"controlplane" unset:"none" doc:"HTTPS URLs of the control plane's instances"`
	Certs         string   `yaml:"certs" flag:"certs" unset:"none" doc:"Directory with ca.crt, NAME.crt and NAME.key"`
	Rack          string   `yaml:"rack" flag:"rack" unset:"none" doc:"Failure domain. The replicas of a shard are spread over racks"`
	PeerListen    Address  `yaml:"peer_listen" flag:"peer-listen" unset:"listen, port + 2" doc:"Address for other brokers"`
	PeerAdvertise Endpoint `yaml:"peer_advertise" unset:"cluster.peer_listen" doc:"HOST or HOST:PORT that other brokers dial. A wildcard listener defaults to the host of advertise"`
	PeerTransport string   `yaml:"peer_transport" unset:"TLS, or else QUIC" one:"quic,tls" doc:"Transport between brokers. By default a link uses TLS over TCP if that connects, and otherwise QUIC. With quic, this broker uses no TCP. With tls, it needs its TCP port, and warns of links that use QUIC"`
	CopyRate      Size     `yaml:"copy_rate" live:"true" default:"128MiB" min:"64KiB" doc:"Bytes per second that this broker sends to replicas that are being moved, rebuilt or caught up, in addition to twice their shards' write rate"`
	TokenGrace    Duration `yaml:"token_grace" default:"1h" min:"0s" max:"7d" doc:"How long after its expiry a token is still accepted while the control plane is unreachable; 0s disables this"`

	Peers            Peers       `yaml:"peers" flag:"peers" unset:"none" doc:"All nodes that form a cluster with the secret, each as HOST or HOST:PORT of its control port. A node's name is its host's first label; write NAME=HOST for another"`
	SecretFile       string      `yaml:"secret_file" flag:"secret-file" unset:"none" doc:"File with the secret that cluster.peers share, of at least 32 characters. If it does not exist, it is created with a random one"`
	Seeds            Endpoints   `yaml:"seeds" flag:"seeds" unset:"none" doc:"HOST or HOST:PORT of other joined nodes, for a node that knows none of their current addresses. The default port is that of cluster.control_listen"`
	ControlListen    Address     `yaml:"control_listen" unset:"listen, port + 3" doc:"TCP address of a joined node's control plane, for clients and other nodes"`
	ControlAdvertise Endpoint    `yaml:"control_advertise" unset:"host of advertise" doc:"HOST or HOST:PORT at which others reach cluster.control_listen"`
	HealAfter        Duration    `yaml:"heal_after" default:"5m" min:"0s" max:"3650d" doc:"How long a joined node may be down or full before its replicas are rebuilt on others; 0s means never. Set it on every node"`
	RebalanceAfter   Duration    `yaml:"rebalance_after" default:"30s" min:"0s" max:"3650d" doc:"How long all joined nodes must have been up before an automatic rebalance; 0s means never. Set it on every node"`
	MaxMoves         int         `yaml:"max_moves" default:"8" min:"1" max:"1024" doc:"Moves that one joined node takes part in at a time. Set it on every node"`
	MaxFill          int         `yaml:"max_fill" default:"85" min:"20" max:"100" doc:"Percentage of a joined node's disk that automatic moves may fill. Set it on every node"`
	LeaderRack       LeaderRacks `yaml:"leader_rack" unset:"none" doc:"Rack that should lead all logs, or those that match a pattern, each as RACK or PATTERN=RACK. Set it on every node"`
}

type (
	// Endpoint is HOST or HOST:PORT for others to dial.
	Endpoint string
	// Endpoints is a list of [Endpoint] values.
	Endpoints []string
	// Hosts is a list of host names and IP addresses.
	Hosts []string
	// URLs is a list of HTTPS base URLs.
	URLs []string
	// LeaderRacks is a list of rules for [leaderrack.Parse].
	LeaderRacks []string
)

// hostName has no bound on the length, because compiling that would slow the start of every command.
var hostName = regexp.MustCompile(`^[\w.-]+$`)

func checkHost(host string) error {
	ip := net.ParseIP(host)
	switch {
	case ip.IsUnspecified():
		return fmt.Errorf("%q is a wildcard: want a host that others can dial", host)
	case ip == nil && (len(host) > 253 || !hostName.MatchString(host)):
		return fmt.Errorf("%.100q: want a host name or an IP address", host)
	}
	return nil
}

// UnmarshalText refuses an address that cannot be dialed.
func (e *Endpoint) UnmarshalText(b []byte) error {
	if *e = Endpoint(b); *e == "" {
		return nil
	}
	host, port, err := net.SplitHostPort(string(b))
	if err != nil {
		return checkHost(strings.Trim(string(b), "[]"))
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("%.100q: want HOST or HOST:PORT with a port from 1 to 65535", b)
	}
	return checkHost(host)
}

// parseList splits text at commas and spaces, and checks each item.
func parseList(text []byte, check func(string) error) (items []string, err error) {
	for item := range strings.FieldsSeq(strings.ReplaceAll(string(text), ",", " ")) {
		if err := check(item); err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

func (e Endpoints) String() string { return strings.Join(e, ",") }

// UnmarshalText reads a comma-separated list.
func (e *Endpoints) UnmarshalText(b []byte) (err error) {
	*e, err = parseList(b, func(item string) error { return new(Endpoint).UnmarshalText([]byte(item)) })
	return err
}

func (h Hosts) String() string { return strings.Join(h, ",") }

// UnmarshalText reads a comma-separated list.
func (h *Hosts) UnmarshalText(b []byte) (err error) {
	*h, err = parseList(b, checkHost)
	return err
}

func (u URLs) String() string { return strings.Join(u, ",") }

// UnmarshalText reads a comma-separated list.
func (u *URLs) UnmarshalText(b []byte) (err error) {
	*u, err = parseList(b, func(item string) error {
		if parsed, err := url.Parse(item); err != nil || parsed.Scheme != "https" || parsed.Host == "" {
			return fmt.Errorf("%.100q: want https://HOST:PORT", item)
		}
		return nil
	})
	return err
}

func (r LeaderRacks) String() string { return strings.Join(r, ",") }

// UnmarshalText reads a comma-separated list.
func (r *LeaderRacks) UnmarshalText(b []byte) (err error) {
	if *r, err = parseList(b, func(string) error { return nil }); err != nil {
		return err
	}
	_, err = leaderrack.Parse(*r)
	return err
}

func (c *Config) checkNetwork(fault func(format string, args []any, paths ...string)) {
	switch t := c.TLS; {
	case (t.Cert == "") != (t.Key == ""):
		fault("tls.cert and tls.key must be set together", nil, "tls.cert", "tls.key")
	case t.Cert == "" && t.CA != "":
		fault("tls.ca needs tls.cert", nil, "tls.ca")
	case t.Cert != "" && len(t.Names) > 0:
		fault("tls.names cannot add names to your own certificate", nil, "tls.names", "tls.cert")
	}
	if (len(c.Cluster.Peers) == 0) != (c.Cluster.SecretFile == "") {
		fault("cluster.peers and cluster.secret_file must be set together", nil, "cluster.peers", "cluster.secret_file")
	}
	if name := c.Cluster.Name; name != "" && !control.ValidName(name) {
		fault("a broker's name must be %s", []any{control.NameRule}, "cluster.name")
	}
}
