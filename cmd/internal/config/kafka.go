// SPDX-License-Identifier: Apache-2.0

package config

import (
	"net"

	"margay.dev/node"
)

// Kafka holds the settings of the listener for Kafka clients.
type Kafka struct {
	Listen    Address  `yaml:"listen" unset:"off; 127.0.0.1:9092 with kafka.dev" doc:"TCP address for Kafka clients, which need TLS and an API key"`
	Advertise Endpoint `yaml:"advertise" unset:"host of advertise" doc:"HOST or HOST:PORT that Kafka clients dial; the certificate must cover the host"`
	Dev       bool     `yaml:"dev" flag:"kafka-dev" default:"false" doc:"Serve Kafka clients on a loopback address without TLS or login, with full access to default/default, and create topics on use"`
}

func (k *Kafka) check(fault func(format string, args []any, paths ...string)) {
	host, _, err := net.SplitHostPort(string(k.Listen))
	if k.Dev && err == nil && host != "localhost" && !net.ParseIP(host).IsLoopback() {
		fault("kafka.dev needs a loopback address in kafka.listen, because it admits every client", nil, "kafka.listen", "kafka.dev")
	}
	if k.Advertise != "" && k.Listen == "" && !k.Dev {
		fault("kafka.advertise needs kafka.listen", nil, "kafka.advertise")
	}
}

// node returns nil if the listener is off.
func (k *Kafka) node() *node.Kafka {
	if k.Listen == "" && !k.Dev {
		return nil
	}
	return &node.Kafka{Listen: string(k.Listen), Advertise: string(k.Advertise), Dev: k.Dev}
}
