// SPDX-License-Identifier: Apache-2.0

package local

import (
	"context"
	"maps"
	"slices"
	"strings"

	"margay.dev/internal/ports"
)

// gatewaySettings are the keys below "gateway." that `margay gateway` has as flags.
var gatewaySettings = []string{"origins", "max_clients", "max_readers", "trusted_proxies", "registry", "registry_ca", "registry_tenant"}

// splitSettings divides the settings into those of the brokers and flags of the gateway. A misspelt
// key stays with the brokers, which refuse it.
func (c Config) splitSettings() (brokers, gateway []string) {
	flags := map[string]string{} // the last value of a key counts, while a repeated flag would add to a list
	for _, setting := range c.Settings {
		key, value, hasValue := strings.Cut(setting, "=")
		name, ok := strings.CutPrefix(key, "gateway.")
		if c.Gateway && ok && hasValue && slices.Contains(gatewaySettings, name) {
			flags["--"+strings.ReplaceAll(name, "_", "-")] = value
		} else {
			brokers = append(brokers, setting)
		}
	}
	for _, flag := range slices.Sorted(maps.Keys(flags)) {
		gateway = append(gateway, flag+"="+flags[flag])
	}
	return brokers, gateway
}

func (c *Cluster) startGateway(ctx context.Context) error {
	if !c.cfg.Gateway {
		return nil
	}
	free, err := ports.Free(1)
	if err != nil {
		return err
	}
	p, address := c.newProcess(Gateway, Gateway, free[0]), ports.Address(free[0])
	_, flags := c.cfg.splitSettings()
	p.argv = append([]string{c.cfg.Binary, Gateway, "--context", c.ContextFile(), "--listen", c.listenAddress(free[0]), "--output", "json"}, flags...)
	p.http, c.gateways = "http://"+address, []*process{p}
	return c.Start(ctx, Gateway)
}

// Gateway returns the base URL of the gateway, or "" without [Config.Gateway].
func (c *Cluster) Gateway() string {
	if len(c.gateways) == 0 {
		return ""
	}
	return c.gateways[0].http
}
