// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/local"
	"margay.dev/wire/token"
)

// The logs.
const (
	telemetry = "telemetry" // stream: device/ID/reading
	commands  = "commands"  // stream: device/ID/command and device/ID/receipt
	registry  = "registry"  // cache: device/ID/info, device/ID/session/BOOT and broker/NAME
	trips     = "trips"     // stream: ID
	accounts  = "accounts"  // cache with the processor's state: ID
	revenue   = "revenue"   // cache of counters: CITY
	invoices  = "invoices"  // queue: ID
)

// roles lists the grants of each role. {id} stands for the name of the caller's API key.
var roles = map[string][]string{
	"device": {
		"publish:default/telemetry:device/{id}/reading",
		"publish:default/registry:device/{id}/session/+",
		"publish:default/commands:device/{id}/receipt",
		"subscribe:default/commands:device/{id}/command",
	},
	"billing": {
		"subscribe:default/trips",
		"read,write:default/accounts",
		"read,write:default/revenue",
		"publish:default/invoices",
	},
	"dashboard": {
		"subscribe:default/*",
		"publish:default/commands:device/+/command",
	},
}

var cities = []string{"Lisbon", "Nairobi", "Osaka", "Quito", "Tromsø"}

// The values of records.
type (
	info struct {
		City string `json:"city"`
	}
	reading struct {
		Seq     int     `json:"seq"`
		Celsius float64 `json:"celsius"`
		Target  int64   `json:"target"`
	}
	command struct {
		Target int64 `json:"target"`
	}
	// A receipt acknowledges the command at an offset. The stream has one shard.
	receipt struct {
		Command uint64 `json:"command"`
		Error   string `json:"error,omitempty"`
	}
)

func topic(id, kind string) string { return "device/" + id + "/" + kind }

func record(key string, value any) client.Record {
	encoded, _ := json.Marshal(value) // cannot fail for the types above
	return client.Record{Key: []byte(key), Value: encoded}
}

// provision creates the logs, roles and devices, and serves the page. The devices are off.
func provision(ctx context.Context, cfg config, cluster *local.Cluster, page net.Listener, out *log.Logger) (_ *fleet, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	operator := cluster.Context()
	a, err := admin.FromContext(operator)
	if err != nil {
		return nil, err
	}
	defer a.Close()
	if err := createSchema(ctx, a, operator.Tenant); err != nil {
		return nil, err
	}
	c, err := client.Connect(ctx, "", client.WithContext(operator))
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			c.Close()
		}
	}()
	f := &fleet{cfg: cfg, out: out, cluster: cluster, client: c, commands: c.Publisher(commands), due: books{}}
	keys := a.Keys(operator.Tenant)
	var entries []client.Record
	for i := range cfg.devices {
		d := &device{id: deviceID(i), neighbor: deviceID((i + 1) % cfg.devices), cfg: cfg, ledger: &f.ledger}
		key, err := keys.Create(ctx, admin.APIKeySpec{Name: d.id, Roles: []string{"device"}})
		if err != nil {
			return nil, err
		}
		d.access = operator
		d.access.APIKey = key.Secret
		d.city = cities[i*len(cities)/cfg.devices]
		d.celsius = randomTarget()
		d.target.Store(int64(d.celsius))
		f.devices = append(f.devices, d)
		entries = append(entries, record(topic(d.id, "info"), info{d.city}))
	}
	if _, err := c.Publisher(registry).PublishBatch(ctx, entries...); err != nil {
		return nil, err
	}
	billing, err := keys.Create(ctx, admin.APIKeySpec{Name: "billing", Roles: []string{"billing"}})
	if err != nil {
		return nil, err
	}
	for i := range f.billers {
		f.billers[i] = &biller{access: operator}
		f.billers[i].access.APIKey = billing.Secret
	}
	key, err := keys.Create(ctx, admin.APIKeySpec{Name: "dashboard", Roles: []string{"dashboard"}})
	if err != nil {
		return nil, err
	}
	if f.site, err = serve(page, cluster.Gateway(), key.Secret); err != nil {
		return nil, err
	}
	return f, nil
}

func deviceID(i int) string { return fmt.Sprintf("fridge-%03d", i+1) }

func createSchema(ctx context.Context, a *admin.Client, tenant string) error {
	for _, spec := range []admin.StreamSpec{{Name: telemetry, Shards: new(3)}, {Name: commands}, {Name: trips, Shards: new(2)}} {
		if _, err := a.CreateStream(ctx, spec); err != nil {
			return err
		}
	}
	for _, name := range []string{registry, accounts, revenue} {
		if _, err := a.CreateCache(ctx, admin.CacheSpec{Name: name}); err != nil {
			return err
		}
	}
	if _, err := a.CreateQueue(ctx, admin.QueueSpec{Name: invoices}); err != nil {
		return err
	}
	for name, grants := range roles {
		role := admin.RoleSpec{Name: name}
		for _, text := range grants {
			grant, err := token.ParseGrant(text)
			if err != nil {
				return err
			}
			role.Grants = append(role.Grants, grant)
		}
		if _, err := a.Roles(tenant).Create(ctx, role); err != nil {
			return err
		}
	}
	return nil
}
