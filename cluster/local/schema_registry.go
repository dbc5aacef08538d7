// SPDX-License-Identifier: Apache-2.0

package local

import (
	"errors"

	"margay.dev/internal/ports"
)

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
