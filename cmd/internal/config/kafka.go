// SPDX-License-Identifier: Apache-2.0

package config

import (
	"net"
	"strings"
	"time"

	"margay.dev/node"
	"margay.dev/wire/control"
)

// Kafka holds the settings of the listener for Kafka clients.
type Kafka struct {
	Listen    Address  `yaml:"listen" unset:"off; 127.0.0.1:9092 with kafka.dev; port 9092 on the host of listen with kafka.plaintext" doc:"TCP address for Kafka clients, which by default need TLS and an API key"`
	Advertise Endpoint `yaml:"advertise" unset:"host of advertise" doc:"HOST or HOST:PORT that Kafka clients dial; the certificate must cover the host"`
	Dev       bool     `yaml:"dev" flag:"kafka-dev" default:"false" doc:"Serve Kafka clients on a loopback address without TLS or login, with full access to default/default, and create topics on use"`
	Plaintext bool     `yaml:"plaintext" default:"false" doc:"Serve Kafka clients without TLS on any address, which exposes their API keys and records to the network. With kafka.dev, everyone who reaches the address has full access to default/default without a login"`

	Mechanisms Mechanisms `yaml:"mechanisms" unset:"PLAIN" doc:"SASL mechanisms that clients may use: any of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER, or none to admit only client certificates"`
	ClientCA   string     `yaml:"client_ca" unset:"none" doc:"PEM file with the CAs of client certificates, which log in as the API key that has their subject. It is read at the start"`

	CreateTopics      bool     `yaml:"create_topics" default:"false" doc:"Create a missing topic on its first use by an API key that may manage it, if the client allows that; kafka.dev implies it"`
	DefaultPartitions int      `yaml:"default_partitions" default:"1" min:"1" max:"1024" doc:"Partitions of a topic that is created on use, or by a request that gives no number"`
	DefaultRetention  Duration `yaml:"default_retention" default:"0s" min:"0s" max:"3650d" doc:"retention.ms of a new topic that does not set it: at least 1s, or 0s for no limit. Existing topics keep theirs"`

	SessionTimeout Duration `yaml:"session_timeout" default:"45s" min:"3s" max:"30m" doc:"How long a group member with group.protocol=consumer keeps its partitions without a heartbeat, and one of a share group stays. Classic members choose their own"`

	InitialRebalanceDelay Duration `yaml:"initial_rebalance_delay" default:"3s" min:"0s" max:"5m" doc:"How long an empty classic group waits for more members after each new one, as Kafka's group.initial.rebalance.delay.ms. With kafka.dev the default is 0s"`

	MaxTransactionTimeout Duration `yaml:"max_transaction_timeout" default:"24h" min:"1s" max:"24h" doc:"Longest transaction.timeout.ms that a producer may ask for. A running producer keeps its timeout"`
}

func (k *Kafka) check(fault func(format string, args []any, paths ...string)) {
	host, _, err := net.SplitHostPort(string(k.Listen))
	if k.Dev && !k.Plaintext && err == nil && host != "localhost" && !net.ParseIP(host).IsLoopback() {
		fault("kafka.dev needs a loopback address in kafka.listen, because it admits every client; kafka.plaintext allows any address", nil, "kafka.listen", "kafka.dev")
	}
	if k.DefaultRetention > 0 && time.Duration(k.DefaultRetention) < control.MinMaxAge {
		fault("kafka.default_retention must be at least 1s, or 0s for no limit", nil, "kafka.default_retention")
	}
	if k.Advertise != "" && !k.enabled() {
		fault("kafka.advertise needs kafka.listen", nil, "kafka.advertise")
	}
	k.checkLogins(fault)
}

// Mechanisms is a list of SASL mechanisms.
type Mechanisms []string

func (m Mechanisms) String() string { return strings.Join(m, ",") }

// UnmarshalText reads a comma-separated list. Whether it is valid depends on other settings.
func (m *Mechanisms) UnmarshalText(b []byte) (err error) {
	*m, err = parseList(b, func(string) error { return nil })
	return err
}

func (k *Kafka) checkLogins(fault func(format string, args []any, paths ...string)) {
	switch {
	case len(k.Mechanisms) == 0 && k.ClientCA == "":
	case !k.enabled():
		fault("kafka.mechanisms and kafka.client_ca need kafka.listen", nil, "kafka.mechanisms", "kafka.client_ca")
	case k.Dev:
		fault("kafka.dev has no logins, so it excludes kafka.mechanisms and kafka.client_ca", nil, "kafka.dev", "kafka.mechanisms", "kafka.client_ca")
	case k.Plaintext && k.ClientCA != "":
		fault("kafka.client_ca needs TLS, which kafka.plaintext turns off", nil, "kafka.client_ca", "kafka.plaintext")
	default:
		if err := k.node().CheckMechanisms(); err != nil {
			fault("kafka.mechanisms: %v", []any{err}, "kafka.mechanisms")
		}
	}
}

// kafkaDevDefaults applies the defaults that differ with kafka.dev.
func (l *loader) kafkaDevDefaults(k *Kafka) {
	if k.Dev && l.named("kafka.initial_rebalance_delay").origin == Default {
		k.InitialRebalanceDelay = 0
	}
}

func (k *Kafka) enabled() bool { return k.Listen != "" || k.Dev || k.Plaintext }

// node returns nil if the listener is off.
func (k *Kafka) node() *node.Kafka {
	if !k.enabled() {
		return nil
	}
	return &node.Kafka{
		Listen: string(k.Listen), Advertise: string(k.Advertise), Dev: k.Dev, Plaintext: k.Plaintext,
		Mechanisms: k.Mechanisms.String(), ClientCA: k.ClientCA,
		CreateTopics: k.CreateTopics, DefaultPartitions: k.DefaultPartitions, DefaultRetention: time.Duration(k.DefaultRetention),
		SessionTimeout: time.Duration(k.SessionTimeout), MaxTransactionTimeout: time.Duration(k.MaxTransactionTimeout),
		InitialRebalanceDelay: new(time.Duration(k.InitialRebalanceDelay)),
	}
}
