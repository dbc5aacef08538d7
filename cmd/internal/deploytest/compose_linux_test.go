// SPDX-License-Identifier: Apache-2.0

package deploytest

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"margay.dev/wire/control"
)

type service struct {
	Image, User         string
	Entrypoint, Command []string
	Environment         map[string]string
	ReadOnly            bool                                  `json:"read_only"`
	DependsOn           map[string]struct{ Condition string } `json:"depends_on"`
	Healthcheck         struct{ Test []string }
	Ports               []port
	Volumes             []struct {
		Type, Source, Target string
		ReadOnly             bool `json:"read_only"`
	}
}

type port struct {
	HostIP              string `json:"host_ip"`
	Published, Protocol string
	Target              json.Number
}

// project runs the services that Compose has loaded.
type project struct {
	*lab
	Services map[string]service
	running  map[string]*container
}

func loadCompose(env ...string) (string, error) {
	cmd := exec.Command("docker-compose", "--env-file", os.DevNull, "-f", repository+"deploy/compose/compose.yaml", "config", "--format", "json")
	cmd.Env = slices.Concat(os.Environ(), []string{"POSTGRES_PASSWORD=@/:" + rand.Text(), "GRAFANA_PASSWORD=" + rand.Text()}, env)
	return output(cmd)
}

// up starts a service after its dependencies, unless it is running.
func (p *project) up(name string) *container {
	if c := p.running[name]; c != nil {
		return c
	}
	needs := p.Services[name].DependsOn
	for other := range needs {
		p.up(other)
	}
	for other, need := range needs {
		if need.Condition == "service_healthy" {
			p.awaitHealthy(other)
		} else {
			p.running[other].wait()
		}
	}
	c := p.create(name)
	p.running[name] = c
	p.resolve(name, c.ip)
	c.start()
	return c
}

func (p *project) awaitHealthy(name string) {
	p.await(name, func() error {
		_, err := p.up(name).exec(p.Services[name].Healthcheck.Test[1:]...)
		return err
	})
}

func (p *project) create(name string) (c *container) {
	s := p.Services[name]
	switch image, _, _ := strings.Cut(s.Image, ":"); image {
	case "postgres":
		c, s.Volumes = p.postgresContainer(p.newHost()), nil
	case "prom/prometheus":
		c = p.prometheusContainer(p.newHost())
	default:
		c = p.margayContainer(name, p.newHost())
	}
	if c.args = s.Command; s.Entrypoint != nil {
		c.entrypoint = s.Entrypoint
	}
	if s.User != "" {
		c.user = parseUser(s.User)
	}
	for key, value := range s.Environment {
		c.env = append(c.env, key+"="+value)
	}
	for _, v := range s.Volumes {
		if v.Type == "bind" {
			c.mount(write(filepath.Join(p.dir, "files", v.Target), hasten(read(v.Source)), 0o644), v.Target, v.ReadOnly)
			continue
		}
		// A new volume belongs to the owner of its mount point in the image, or else to root.
		volume := filepath.Join(p.dir, "volumes", v.Source)
		if _, err := os.Stat(volume); err != nil {
			var point syscall.Stat_t
			syscall.Stat(c.root+v.Target, &point)
			directory(volume, point.Uid, point.Gid, 0o755)
		}
		c.mount(volume, v.Target, v.ReadOnly)
	}
	if s.ReadOnly {
		c.protect("/")
	}
	return c
}

// checkPublished requires that clients on the host can use the advertised addresses.
func (p *project) checkPublished(protocol string, addresses []string) {
	for _, address := range addresses {
		name, number, _ := net.SplitHostPort(strings.TrimPrefix(address, "https://"))
		if !slices.Contains(p.Services[name].Ports, port{"127.0.0.1", number, protocol, json.Number(number)}) {
			p.Errorf("%s is not published for %s", address, protocol)
		}
	}
}

func TestComposeIsSafeByDefault(t *testing.T) {
	binary(t)
	for _, name := range []string{"POSTGRES_PASSWORD", "GRAFANA_PASSWORD"} {
		if _, err := loadCompose(name + "="); !strings.Contains(fmt.Sprint(err), name) {
			t.Errorf("without %s: %v", name, err)
		}
	}
	var p project
	check(json.Unmarshal([]byte(must(loadCompose())), &p))
	for name, s := range p.Services {
		if slices.ContainsFunc(s.Ports, func(p port) bool { return p.HostIP != "127.0.0.1" }) {
			t.Errorf("%s is published beyond loopback", name)
		}
		for _, v := range s.Volumes {
			if _, err := os.Stat(v.Source); v.Type == "bind" && err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

// Dependabot updates only the first project.
func TestComposeProjectsHaveTheSameImages(t *testing.T) {
	for _, name := range []string{"prom/prometheus", "grafana/grafana"} {
		if image := composeImage(name); !strings.Contains(read(repository+"deploy/joined/monitoring.yaml"), "image: "+image+"\n") {
			t.Errorf("deploy/joined/monitoring.yaml lacks the image %s", image)
		}
	}
}

func TestComposeCluster(t *testing.T) {
	isolated(t, func(l *lab) {
		p := &project{lab: l, running: map[string]*container{}}
		check(json.Unmarshal([]byte(must(loadCompose())), p))
		p.awaitHealthy("gateway")
		p.awaitHealthy("gateway-tls")
		monitor, cli := prometheus{l, p.up("prometheus").ip}, p.up("cp1")
		for _, args := range []string{
			"stream create orders --shards 3", "pub orders first", "cache create prices", "put prices tea 3", "get prices tea",
			"queue create jobs", "push jobs one", "consume jobs --group workers --ack --count 1",
		} {
			cli.margay(args)
		}
		app := must(control.LoadContext(write(l.dir+"/app.yaml", cli.margay("key create app --grant *:* --context-out -"), 0o600)))
		p.checkPublished("udp", app.Addresses)
		p.checkPublished("tcp", append(strings.Split(app.HTTP, ","), app.Addresses...))
		readFirst := func() { l.awaitRecord("http://"+p.up("gateway").ip+":7424", app.APIKey, nil, "first") }
		readFirst()
		p.checkPublished("tcp", []string{l.readThroughNamedGateway(app, "first")})

		monitor.awaitData("sum(up) == 7")
		monitor.checkDashboard(func() { cli.margay("pub orders more") })
		monitor.checkRuleSelectors()
		monitor.awaitData(noAlerts)
		p.up("b1").stop(syscall.SIGKILL)
		monitor.awaitAlerts("ShardsUnderReplicated", "BrokerDown", "TargetDown")
		p.up("b2").stop(syscall.SIGKILL)
		p.up("postgres").stop(syscall.SIGINT)
		monitor.awaitAlerts("ShardsUnavailable", "FailoverImpossible")

		// New containers on the same volumes keep the records, the CA and the keys.
		for name, c := range p.running {
			if name != "prometheus" {
				c.stop(syscall.SIGKILL)
				delete(p.running, name)
			}
		}
		p.up("metrics-key").wait()
		p.awaitHealthy("gateway-tls")
		readFirst()
		monitor.awaitData(noAlerts)
	})
}
