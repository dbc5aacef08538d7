// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"strings"
	"sync"

	"margay.dev/bench/internal/linkrows"
	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

// credential is what a new client starts with.
type credential int

const (
	withToken credential = iota
	withKey
)

// margayClient implements [linkrows.Client].
type margayClient struct {
	*client.Client
	api     *control.Client
	cluster *local.Cluster // nil for a single node

	mu         sync.Mutex
	publishers map[string]*client.Publisher
	caches     map[string]*client.Cache
}

// bypass returns an address that does not cross the TUN device.
func bypass(address string) string { return strings.Replace(address, farAddress, "127.0.0.1", 1) }

func measureMargay(ctx context.Context, row string, k control.Context, transport string, auth credential) (string, error) {
	cfg := k.Client()
	cfg.Address = bypass(cfg.Address)
	api, err := control.NewClient(cfg)
	if err != nil {
		return "", err
	}
	defer api.Close()
	token, err := api.Exchange(ctx)
	if err != nil {
		return "", err
	}
	return linkrows.Measure(ctx, row, func(ctx context.Context, far bool) (linkrows.Client, error) {
		address, opts := k.Addresses[0], []client.Option{client.WithContext(k)}
		if !far {
			address = bypass(address)
		}
		if auth == withToken {
			opts = []client.Option{client.WithCA([]byte(k.CA)), client.WithToken(token.Token)}
		}
		return connectMargay(ctx, api, transport, address, opts...)
	})
}

func connectMargay(ctx context.Context, api *control.Client, transport, address string, opts ...client.Option) (*margayClient, error) {
	if transport == "tls" {
		address = "margay+tls://" + address
	}
	c, err := client.Internal.Connect(ctx, address, opts...)
	return &margayClient{Client: c, api: api, publishers: map[string]*client.Publisher{}, caches: map[string]*client.Cache{}}, err
}

func (c *margayClient) Create(ctx context.Context, kind linkrows.Kind, log string) (leader string, err error) {
	preset, spec := control.PresetStream, control.LogSpec{Name: log, Shards: new(1)}
	switch kind {
	case linkrows.Stream:
	case linkrows.Replicated:
		spec.Replicas = new(3)
	case linkrows.Queue:
		preset = control.PresetQueue
	case linkrows.Cache:
		preset, spec.Shards = control.PresetCache, new(32)
	}
	_, err = c.api.Logs(preset).Create(ctx, control.DefaultTenant, control.DefaultNamespace, spec)
	if err != nil || kind != linkrows.Replicated {
		return "", err
	}
	shards, err := c.cluster.Await(ctx, log, local.Online)
	if err != nil {
		return "", err
	}
	return shards[0].Leader, nil
}

func (c *margayClient) publisher(log string) *client.Publisher {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.publishers[log] == nil {
		c.publishers[log] = c.Publisher(log)
	}
	return c.publishers[log]
}

func (c *margayClient) Write(ctx context.Context, log, key string, value []byte) error {
	rec := client.Record{Value: value}
	if key != "" {
		rec.Key = []byte(key)
	}
	_, err := c.publisher(log).Publish(ctx, rec)
	return err
}

func (c *margayClient) cache(log string) *client.Cache {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.caches[log] == nil {
		c.caches[log] = c.Cache(log)
	}
	return c.caches[log]
}

func (c *margayClient) Get(ctx context.Context, log, key string) ([]byte, error) {
	e, err := c.cache(log).Get(ctx, key)
	return e.Value, err
}

func (c *margayClient) Work(ctx context.Context, log string, handle func([]byte)) error {
	consumer, err := c.Queue(log).Consume(ctx, "workers")
	if err != nil {
		return err
	}
	return consumer.Handle(ctx, 1, func(_ context.Context, m *client.Message) error {
		handle(m.Value)
		return nil
	})
}

func (c *margayClient) Mirror(ctx context.Context, log string) (int, error) {
	m, err := c.Cache(log).Mirror(ctx) // it ends with the client
	if err != nil {
		return 0, err
	}
	return m.Len(), nil
}
