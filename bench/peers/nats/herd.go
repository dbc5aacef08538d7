// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"margay.dev/bench/internal/crowd"
	"margay.dev/bench/peers/peer"
)

// herdCluster is the servers of bench/herd and bench/fleet. Clients publish to one stream on each.
type herdCluster struct {
	dir       string
	addresses []string // for clients
	role      string   // crowd.Publisher or crowd.Ordinary
}

// herd runs one of the processes of bench/herd or bench/fleet.
func herd(args []string) error {
	if len(args) < 3 {
		return errors.New("want serve, create or crowd, and then DIR ADDRESSES")
	}
	c := herdCluster{dir: args[1], addresses: strings.Split(args[2], ",")}
	switch {
	case args[0] == "create" && len(args) == 4:
		c.role = args[3]
		return c.create(context.Background())
	case args[0] == "crowd" && len(args) == 4:
		c.role = args[3]
		return crowd.Serve(context.Background(), os.Stdin, os.Stdout, c.client)
	case args[0] == "serve" && len(args) == 5:
		index, err := strconv.Atoi(args[4])
		if err != nil {
			return err
		}
		return c.serve(strings.Split(args[3], ","), index)
	}
	return errors.New("want create or crowd with DIR ADDRESSES ROLE, or serve DIR ADDRESSES ROUTES INDEX")
}

func (c herdCluster) certificate() string { return filepath.Join(c.dir, "certificate.pem") }

// serverTLS returns the same certificate for all servers and restarts.
func (c herdCluster) serverTLS() (*tls.Config, error) {
	keyFile := filepath.Join(c.dir, "key.pem")
	if pair, err := tls.LoadX509KeyPair(c.certificate(), keyFile); err == nil {
		return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair}}, nil
	}
	conf, err := peer.ServerTLS(c.certificate())
	if err != nil {
		return nil, err
	}
	key, err := x509.MarshalPKCS8PrivateKey(conf.Certificates[0].PrivateKey)
	if err != nil {
		return nil, err
	}
	return conf, os.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600)
}

// serve runs one server until it is killed.
func (c herdCluster) serve(routes []string, index int) error {
	name := strconv.Itoa(index)
	opts, err := options(peer.ServeOptions{Dir: filepath.Join(c.dir, name), Mode: modeDefault, Addr: c.addresses[index]})
	if err != nil {
		return err
	}
	opts.ServerName, opts.TLS, opts.TLSTimeout = name, true, 30
	if opts.TLSConfig, err = c.serverTLS(); err != nil {
		return err
	}
	if len(routes) > 1 {
		_, port, _ := net.SplitHostPort(routes[index]) // Atoi reports a missing port
		opts.Routes = server.RoutesFromStr("nats://" + strings.Join(routes, ",nats://"))
		opts.Cluster = server.ClusterOpts{Name: "bench", Host: opts.Host}
		if opts.Cluster.Port, err = strconv.Atoi(port); err != nil {
			return err
		}
	}
	s, err := server.NewServer(opts)
	if err != nil {
		return fmt.Errorf("configure: %w", err)
	}
	s.Start()
	held, err := serveHeld()
	if err != nil {
		return err
	}
	fmt.Printf("{\"addr\":%q,\"http\":%q}\n", c.addresses[index], held)
	s.WaitForShutdown()
	return nil
}

// connect uses the default options, but never stops reconnecting.
func (c herdCluster) connect() (jetstream.JetStream, error) {
	conf, err := peer.ClientTLS(c.certificate())
	if err != nil {
		return nil, err
	}
	nc, err := nats.Connect(strings.Join(c.addresses, ","), nats.Secure(conf), nats.MaxReconnects(-1))
	if err != nil {
		return nil, err
	}
	return jetstream.New(nc)
}

func (c herdCluster) stream(number int) string { return fmt.Sprint("herd", number%len(c.addresses)) }

func (c herdCluster) create(ctx context.Context) error {
	return retry(ctx, 2*time.Second, func(ctx context.Context) error { // a cluster may have no leader yet
		js, err := c.connect()
		if err != nil {
			return err
		}
		defer js.Conn().Close()
		for i := range c.addresses {
			cfg := jetstream.StreamConfig{Name: c.stream(i), Replicas: min(len(c.addresses), replicas)}
			if _, err := js.CreateStream(ctx, cfg); err != nil {
				return err
			}
		}
		if c.role == crowd.Ordinary {
			return createRead(ctx, js, min(len(c.addresses), replicas))
		}
		return nil
	})
}

func (c herdCluster) client(ctx context.Context, number int) (crowd.Publish, error) {
	js, err := c.connect()
	if err != nil {
		return nil, err
	}
	if c.role == crowd.Ordinary {
		if err := startReading(ctx, js, strconv.Itoa(number)); err != nil {
			js.Conn().Close()
			return nil, err
		}
	}
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, js.Options().DefaultTimeout) // it applies only without a deadline
		defer cancel()
		_, err := js.Publish(ctx, c.stream(number), []byte("back"))
		return err
	}, nil
}
