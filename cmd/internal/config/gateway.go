// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"regexp"
	"strings"

	"margay.dev/internal/httpserver"
	"margay.dev/schemas/rest"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Gateway holds the settings of the HTTP gateway in `margay serve`.
type Gateway struct {
	Origins    Origins `yaml:"origins" unset:"none" doc:"Other web origins whose pages may call the gateway, such as https://app.example.com, or * for all"`
	MaxClients int     `yaml:"max_clients" default:"1024" min:"1" max:"1000000" doc:"Maximum number of credentials that the gateway keeps connected; at most 1/16 of the file descriptor limit"`
	MaxReaders int     `yaml:"max_readers" default:"4096" min:"1" max:"1000000" doc:"Maximum number of open tails, watches, pages and receives; at most 3/32 of the file descriptor limit"`

	TrustedProxies httpserver.Proxies `yaml:"trusted_proxies" unset:"none" doc:"Addresses or networks of the proxies whose X-Forwarded-For header names the caller"`

	Registry       string `yaml:"registry" unset:"the node's own" secret:"true" doc:"External schema registry with which the console decodes records, as http(s)://[USER:PASSWORD@]HOST:PORT"`
	RegistryCA     string `yaml:"registry_ca" unset:"the system's" doc:"PEM file with the CAs of gateway.registry. It is read at the start"`
	RegistryTenant string `yaml:"registry_tenant" default:"default" doc:"Tenant whose users may read the schemas of gateway.registry, or * for all"`
}

func (g *Gateway) check(fault func(format string, args []any, paths ...string)) {
	if g.Registry != "" {
		if _, err := rest.New(rest.Config{URL: g.Registry}); err != nil {
			fault("gateway.registry: %s", []any{code.From(err).Message}, "gateway.registry")
		}
	} else if g.RegistryCA != "" {
		fault("gateway.registry_ca needs gateway.registry", nil, "gateway.registry_ca")
	}
	if g.RegistryTenant != "*" && !control.ValidName(g.RegistryTenant) {
		fault("gateway.registry_tenant must be a tenant's name or *", nil, "gateway.registry_tenant")
	}
}

// Origins is a list of web origins in the form that browsers send.
type Origins []string

var originForm = regexp.MustCompile(`^(\*|[a-z][a-z0-9+.-]*://([\w.-]+|\[[0-9a-f:.]+\])(:\d{1,5})?/?)$`)

func (o Origins) String() string { return strings.Join(o, ",") }

// UnmarshalText reads a comma-separated list, and removes trailing slashes and default ports.
func (o *Origins) UnmarshalText(b []byte) (err error) {
	*o, err = parseList([]byte(strings.ToLower(string(b))), func(item string) error {
		if !originForm.MatchString(item) {
			return fmt.Errorf("%.100q: want SCHEME://HOST[:PORT] without a path, or *", item)
		}
		return nil
	})
	defaultPorts := map[string]string{"http": ":80", "https": ":443"}
	for i, origin := range *o {
		scheme, _, _ := strings.Cut(origin, ":")
		(*o)[i] = strings.TrimSuffix(strings.TrimSuffix(origin, "/"), defaultPorts[scheme])
	}
	return err
}
