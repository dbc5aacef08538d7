// SPDX-License-Identifier: Apache-2.0

package config

import (
	"margay.dev/node"
)

// SchemaRegistry holds the settings of the schema registry.
type SchemaRegistry struct {
	Enabled   bool     `yaml:"enabled" flag:"schema-registry" default:"false" doc:"Serve a schema registry with Confluent's REST API"`
	Listen    Address  `yaml:"listen" unset:"port 8081 on the host of listen; 127.0.0.1:8081 with kafka.dev" doc:"TCP address of the registry, which also turns it on. It serves TLS, and on a loopback address also plain HTTP"`
	Advertise Endpoint `yaml:"advertise" unset:"host of advertise" doc:"HOST or HOST:PORT in the registry's URL; the certificate must cover the host"`
	Plaintext bool     `yaml:"plaintext" default:"false" doc:"Serve the registry without TLS on any address, which exposes API keys to the network. kafka.dev with kafka.plaintext implies it"`
}

func (r *SchemaRegistry) enabled() bool { return r.Enabled || r.Listen != "" }

func (c *Config) checkSchemaRegistry(fault func(format string, args []any, paths ...string)) {
	r := &c.SchemaRegistry
	switch {
	case !r.enabled() && (r.Advertise != "" || r.Plaintext):
		fault("schema_registry.advertise and schema_registry.plaintext need schema_registry.enabled", nil, "schema_registry.advertise", "schema_registry.plaintext")
	// Otherwise the registry would be open to the network, although the Kafka listener is not.
	case r.Plaintext && c.Kafka.Dev && !c.Kafka.Plaintext:
		fault("schema_registry.plaintext with kafka.dev admits everyone without a login, so it also needs kafka.plaintext", nil, "schema_registry.plaintext", "kafka.dev")
	}
}

// schemaRegistry returns nil if the registry is off.
func (c *Config) schemaRegistry() *node.SchemaRegistry {
	r := &c.SchemaRegistry
	if !r.enabled() {
		return nil
	}
	return &node.SchemaRegistry{
		Listen:    string(r.Listen),
		Advertise: string(r.Advertise),
		Dev:       c.Kafka.Dev,
		Plaintext: r.Plaintext || (c.Kafka.Dev && c.Kafka.Plaintext),
	}
}
