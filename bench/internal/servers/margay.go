// SPDX-License-Identifier: Apache-2.0

package servers

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"

	"margay.dev/bench/internal/crowd"
	"margay.dev/bench/internal/launch"
	"margay.dev/bench/internal/node"
	"margay.dev/cluster/local"
	"margay.dev/internal/ports"
	"margay.dev/wire/control"
)

// margayProcesses are the processes of a single node, or of joined nodes.
type margayProcesses interface {
	Start(context.Context) error
	Kill(context.Context) error
	Close() error
	PIDs() []int
	// urls returns the base URLs of the brokers' metrics and profiles.
	urls() []string
}

// margay is a [System].
type margay struct {
	margayProcesses
	node    *node.Node
	command []string // for the clients
}

// openMargay starts the servers. clients is the path of the program that calls [ServeCrowd].
func openMargay(ctx context.Context, cfg Config, clients string) (System, error) {
	settings, err := settingsFor(cfg.System)
	if err != nil {
		return nil, err
	}
	start := startCluster
	if cfg.Servers == 1 {
		start = startNode
	}
	processes, contextFile, err := start(ctx, cfg, settings)
	if err != nil {
		return nil, err
	}
	m := &margay{margayProcesses: processes}
	if m.command, err = prepare(ctx, cfg, clients, contextFile); err != nil {
		return nil, errors.Join(err, processes.Close())
	}
	if m.node, err = node.Open(contextFile); err != nil {
		return nil, errors.Join(err, processes.Close())
	}
	return m, nil
}

// settingsFor raises the share of the descriptors that TLS clients get, an eighth by default.
func settingsFor(transport string) ([]string, error) {
	if transport != TLS {
		return nil, nil
	}
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return nil, err
	}
	return []string{fmt.Sprint("limits.tls_sockets=", min(files.Max, 1<<16)*9/10)}, nil
}

// startNode starts a single node. Its clients need fewer connections than those of a cluster of one.
func startNode(ctx context.Context, cfg Config, settings []string) (_ margayProcesses, contextFile string, _ error) {
	addresses, err := ports.Addresses(2)
	if err != nil {
		return nil, "", err
	}
	data := filepath.Join(cfg.Dir, "data")
	argv := []string{
		filepath.Join(cfg.Binaries, "margay"), "serve", "--data", data, "--listen", addresses[0], "--http", addresses[1], "--output", "json",
	}
	for _, setting := range settings {
		argv = append(argv, "--set", setting)
	}
	env := []string{"HOME=" + cfg.Dir, "XDG_CONFIG_HOME=" + filepath.Join(cfg.Dir, "config")}
	p := &programs{members: []launch.Command{{Argv: argv, Env: env}}}
	return p, filepath.Join(data, "context.yaml"), p.Start(ctx)
}

func startCluster(ctx context.Context, cfg Config, settings []string) (_ margayProcesses, contextFile string, _ error) {
	c, err := local.Up(ctx, local.Config{
		Binary: filepath.Join(cfg.Binaries, "margay"), Dir: cfg.Dir, Brokers: cfg.Servers,
		Store: local.Joined, ProcessFaultsOnly: true, Settings: settings,
	})
	if err != nil {
		return nil, "", err
	}
	return joined{c}, c.ContextFile(), nil
}

// prepare creates the logs, and returns the command line of the clients.
func prepare(ctx context.Context, cfg Config, clients, contextFile string) ([]string, error) {
	k, err := control.LoadContext(contextFile)
	if err != nil {
		return nil, err
	}
	api, err := control.NewClient(k.Client())
	if err != nil {
		return nil, err
	}
	defer api.Close()
	presets := map[string]string{publishedStream: control.PresetStream}
	if cfg.Role == crowd.Ordinary {
		presets[subscribedStream] = control.PresetStream
		presets[cache] = control.PresetCache
		presets[queue] = control.PresetQueue
	}
	for name, preset := range presets {
		spec := control.LogSpec{Name: name, Shards: &cfg.Shards}
		if _, err := api.Logs(preset).Create(ctx, k.Tenant, k.Namespace, spec); err != nil {
			return nil, err
		}
	}
	scheme := "margay://"
	if cfg.System == TLS {
		scheme = "margay+tls://"
	}
	command := []string{clients, "crowd", cfg.Role, scheme + strings.Join(k.Addresses, ","), contextFile}
	if !cfg.SharedToken {
		return command, nil
	}
	issued, err := api.Token(ctx)
	return append(command, issued.Token), err
}

func (m *margay) Crowd() []string { return m.command }

func (m *margay) Close() error {
	m.node.Close()
	return m.margayProcesses.Close()
}

func (m *margay) Held(ctx context.Context) (sum int64, _ error) {
	for _, base := range m.urls() {
		held, err := m.node.HeldAt(ctx, base)
		if err != nil {
			return 0, err
		}
		sum += held
	}
	return sum, nil
}

// joined is several joined nodes.
type joined struct{ c *local.Cluster }

func (j joined) Start(ctx context.Context) error { return j.c.Start(ctx, j.c.Brokers()...) }
func (j joined) Kill(ctx context.Context) error  { return j.c.Kill(ctx, j.c.Brokers()...) }
func (j joined) Close() error                    { return j.c.Down() }

func (j joined) PIDs() (pids []int) {
	for _, p := range j.c.Processes() {
		if p.State == local.Running && p.PID > 0 {
			pids = append(pids, p.PID)
		}
	}
	return pids
}

func (j joined) urls() (urls []string) {
	for _, p := range j.c.Processes() {
		if p.HTTP != "" {
			urls = append(urls, p.HTTP)
		}
	}
	return urls
}
