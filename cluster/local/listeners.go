// SPDX-License-Identifier: Apache-2.0

package local

import (
	"errors"
	"fmt"

	"margay.dev/internal/ports"
)

// The values of [Config.Kafka].
const (
	KafkaDev = "dev" // plaintext without a login; topics are created on use
	KafkaTLS = "tls" // TLS and an API key, as in production
)

func (c Config) validateKafka() error {
	switch {
	case c.Kafka != "" && c.Kafka != KafkaDev && c.Kafka != KafkaTLS:
		return fmt.Errorf("the Kafka mode %q must be dev or tls", c.Kafka)
	case c.KafkaPort < 0 || c.KafkaPort > 65535-maxProcesses:
		return errors.New("the first Kafka port is out of range")
	}
	return nil
}

// planKafka gives the broker with index i its Kafka listener, if the cluster has them.
func (c *Cluster) planKafka(p *process, i int) error {
	if c.cfg.Kafka == "" {
		return nil
	}
	port := c.cfg.KafkaPort + i
	if c.cfg.KafkaPort == 0 {
		free, err := ports.Free(1)
		if err != nil {
			return err
		}
		port = free[0]
	}
	p.kafka = ports.Address(port)
	if c.network != nil {
		p.argv = append(p.argv, "--set", "kafka.advertise="+p.kafka)
	}
	if p.argv = append(p.argv, "--set", "kafka.listen="+c.listenAddress(port)); c.cfg.Kafka == KafkaDev {
		p.argv = append(p.argv, "--kafka-dev")
	}
	return nil
}

// KafkaBrokers returns the addresses for Kafka clients, or nil without [Config.Kafka].
func (c *Cluster) KafkaBrokers() (addresses []string) {
	for _, p := range c.brokers() {
		if p.kafka != "" {
			addresses = append(addresses, p.kafka)
		}
	}
	return addresses
}

func (c Config) validateSchemaRegistry() error {
	if c.SchemaRegistryPort < 0 || c.SchemaRegistryPort > 65535-maxProcesses {
		return errors.New("the first port of the schema registry is out of range")
	}
	return nil
}

// planSchemaRegistry gives the broker with index i its schema registry, if the cluster has one.
func (c *Cluster) planSchemaRegistry(p *process, i int) error {
	if !c.cfg.SchemaRegistry {
		return nil
	}
	port := c.cfg.SchemaRegistryPort + i
	if c.cfg.SchemaRegistryPort == 0 {
		free, err := ports.Free(1)
		if err != nil {
			return err
		}
		port = free[0]
	}
	p.registry = ports.Address(port)
	if c.network != nil {
		p.argv = append(p.argv, "--set", "schema_registry.advertise="+p.registry)
	}
	p.argv = append(p.argv, "--set", "schema_registry.listen="+c.listenAddress(port))
	return nil
}

func (p *process) registryURL() string {
	if p.registry == "" {
		return ""
	}
	return "http://" + p.registry
}

// SchemaRegistries returns the base URL of each broker's schema registry, or nil without [Config.SchemaRegistry].
func (c *Cluster) SchemaRegistries() (urls []string) {
	for _, p := range c.brokers() {
		if p.registry != "" {
			urls = append(urls, p.registryURL())
		}
	}
	return urls
}
