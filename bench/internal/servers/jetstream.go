// SPDX-License-Identifier: Apache-2.0

package servers

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"

	"margay.dev/bench/internal/launch"
	"margay.dev/internal/ports"
)

// jetStream is one NATS server, or a cluster. See bench/peers/nats/herd.go.
type jetStream struct{ programs }

func openJetStream(ctx context.Context, cfg Config) (System, error) {
	nats := filepath.Join(cfg.Binaries, "nats")
	addresses, err := ports.Addresses(2 * cfg.Servers)
	if err != nil {
		return nil, err
	}
	clients := strings.Join(addresses[:cfg.Servers], ",")
	routes := strings.Join(addresses[cfg.Servers:], ",")
	j := new(jetStream)
	j.command = []string{nats, "herd", "crowd", cfg.Dir, clients, cfg.Role}
	for i := range cfg.Servers {
		j.members = append(j.members, launch.Command{Argv: []string{nats, "herd", "serve", cfg.Dir, clients, routes, strconv.Itoa(i)}})
	}
	err = j.Start(ctx)
	if err == nil {
		_, err = launch.Run(ctx, launch.Command{Argv: []string{nats, "herd", "create", cfg.Dir, clients, cfg.Role}})
	}
	if err != nil {
		return nil, errors.Join(err, j.Close())
	}
	return j, nil
}

func (j *jetStream) Held(ctx context.Context) (sum int64, _ error) {
	for _, base := range j.urls() {
		n, err := getNumber(ctx, base)
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

func getNumber(ctx context.Context, url string) (n int64, _ error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return 0, err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	defer res.Body.Close()
	err = json.NewDecoder(res.Body).Decode(&n)
	return n, err
}
