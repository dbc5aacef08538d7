// SPDX-License-Identifier: Apache-2.0

package deploytest

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"margay.dev/wire/await"
)

var (
	checkout = must(filepath.Abs(repository))
	// containersDir keeps the private engine's images and build cache between runs.
	containersDir = checkout + "/bin/containers"
	// ownPrefix begins the name of everything that the tests create in an engine. It differs between
	// checkouts, and is the same in each run, so that a run removes what an interrupted one has left.
	ownPrefix = fmt.Sprintf("margay-test-%.4x", sha256.Sum256([]byte(checkout)))
)

// needContainers returns the margay binary for the host's commands, or skips the test.
func needContainers(t *testing.T) string {
	path := os.Getenv("MARGAY_TEST_CONTAINERS")
	if path == "" {
		t.Skip("needs a container engine: run ./task test-containers")
	}
	return path
}

// engine is the Docker engine that the tests of one run share.
type engine struct {
	// host is the network in which ports are published. It is the machine's, unless the engine is private.
	*host
	client  string    // path of the docker program
	env     []string  // for the client
	lock    *os.File  // excludes other runs in this checkout
	daemon  *exec.Cmd // nil for the machine's own engine
	scratch string    // the private engine's temporary directory

	building sync.Mutex
	built    map[string]bool // by image name
}

var shared struct {
	sync.Mutex
	engine *engine
}

func TestMain(m *testing.M) {
	m.Run()
	if shared.engine != nil {
		shared.engine.close()
	}
}

// dockerEngine returns the machine's own engine, if it has the Go image or can pull it. Otherwise it
// starts a private one. So a stand-in never takes the name of a public image in the machine's engine.
func dockerEngine(t *testing.T) *engine {
	needContainers(t)
	shared.Lock()
	defer shared.Unlock()
	if shared.engine != nil {
		return shared.engine
	}

	e := &engine{host: &host{ip: "127.0.0.1", calls: make(chan func())}, client: dockerClient(), built: map[string]bool{}}
	go serveOffMainThread(e.calls)
	check(os.MkdirAll(containersDir, 0o755))
	e.lock = must(os.Create(containersDir + "/lock"))
	if err := unix.Flock(int(e.lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		t.Fatalf("another run uses %s: %v", containersDir, err)
	}
	e.env = append(os.Environ(), "DOCKER_BUILDKIT=1")
	if err := e.obtain(goImage()); err != nil {
		t.Logf("starting a private engine: %v", err)
		e.startPrivate(t)
	}
	e.removeOwn()
	shared.engine = e
	return e
}

// dockerClient returns a client that can use BuildKit. Debian 12's has it built in, and newer ones
// need the buildx plugin.
func dockerClient() string {
	const debian = "/usr/bin/docker"
	if _, err := os.Stat(debian); err == nil && exec.Command("docker", "buildx", "version").Run() != nil {
		return debian
	}
	return "docker"
}

// startPrivate starts dockerd in namespaces of its own, so that the machine's routes and firewall
// stay untouched. No route leads out of its network.
func (e *engine) startPrivate(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Fatal("a private Docker engine needs root")
	}
	check(e.do(func() error {
		check(unix.Unshare(unix.CLONE_NEWNET))
		return ip("link set lo up")
	}))

	e.scratch = must(os.MkdirTemp("", ownPrefix)) //nolint:usetesting // the engine outlives this test
	socket := "unix://" + e.scratch + "/socket"   // limited to 108 bytes, which a path in the checkout may exceed
	e.env = append(e.env, "DOCKER_HOST="+socket, "DOCKER_CONTEXT=", "DOCKER_CONFIG="+containersDir+"/client")
	plugin := containersDir + "/client/cli-plugins/docker-compose"
	check(os.RemoveAll(filepath.Dir(plugin)))
	check(os.MkdirAll(filepath.Dir(plugin), 0o755))
	check(os.Symlink(must(exec.LookPath("docker-compose")), plugin))

	const script = `mount -t proc proc /proc
		mount -t tmpfs tmpfs /run
		if [ -d /etc/docker ]; then mount -t tmpfs tmpfs /etc/docker; fi
		PATH=$PATH:/usr/sbin exec dockerd "$@"`
	e.daemon = exec.Command("tini", "--", "sh", "-ec", script, "dockerd",
		"--host", socket, "--data-root", containersDir+"/docker", "--cgroup-parent", "/"+ownPrefix)
	log := must(os.Create(containersDir + "/dockerd.log"))
	defer log.Close()
	e.daemon.Stdout, e.daemon.Stderr = log, log
	// The end of tini, the first process of the PID namespace, ends every container.
	e.daemon.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:   unix.CLONE_NEWPID | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS,
		Unshareflags: unix.CLONE_NEWNS,
		Pdeathsig:    syscall.SIGKILL,
	}
	check(e.do(e.daemon.Start))
	await.Poll{Every: 200 * time.Millisecond}.NoError(t, "dockerd, which logs to "+log.Name(), func() error {
		_, err := e.docker("version")
		return err
	})
}

// docker runs the client, and returns its standard output.
func (e *engine) docker(args ...string) (string, error) { return output(e.command(args...)) }

func (e *engine) command(args ...string) *exec.Cmd {
	cmd := exec.Command(e.client, args...)
	cmd.Env = slices.Clone(e.env)
	return cmd
}

func (e *engine) has(image string) bool {
	_, err := e.docker("image", "inspect", image)
	return err == nil
}

// obtain pulls a public image, unless the engine has it.
func (e *engine) obtain(image string) error {
	if e.has(image) {
		return nil
	}
	if e.daemon != nil {
		return errors.New("a private engine cannot pull")
	}
	_, err := e.docker("pull", image)
	return err
}

// remove removes the containers, networks and volumes whose names begin with a prefix.
func (e *engine) remove(prefix string) {
	for _, kind := range []struct{ list, remove string }{
		{"container ls --all --format {{.Names}}", "container rm --force --volumes"},
		{"network ls --format {{.Name}}", "network rm"},
		{"volume ls --format {{.Name}}", "volume rm"},
	} {
		names := strings.Fields(must(e.docker(strings.Fields(kind.list)...)))
		names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, prefix) })
		if len(names) > 0 {
			must(e.docker(append(strings.Fields(kind.remove), names...)...))
		}
	}
}

func (e *engine) removeOwn() { e.remove(ownPrefix) }

func (e *engine) close() {
	defer e.lock.Close()
	e.removeOwn()
	if e.daemon == nil {
		for name := range e.built {
			e.docker("image", "rm", name)
		}
		return
	}
	e.docker("image", "prune", "--force")
	e.daemon.Process.Signal(syscall.SIGTERM)
	defer time.AfterFunc(30*time.Second, func() { e.daemon.Process.Kill() }).Stop()
	e.daemon.Wait()
	check(os.RemoveAll(e.scratch))
	// The engine leaves its empty parent groups behind. The patterns are for cgroup v1 and v2.
	for _, pattern := range []string{"*/" + ownPrefix + "/*", "*/" + ownPrefix, ownPrefix + "/*", ownPrefix} {
		for _, path := range must(filepath.Glob("/sys/fs/cgroup/" + pattern)) {
			unix.Rmdir(path)
		}
	}
}
