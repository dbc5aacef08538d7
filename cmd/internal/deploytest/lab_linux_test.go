// SPDX-License-Identifier: Apache-2.0

package deploytest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

const repository = "../../../"

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func read(path string) string { return string(must(os.ReadFile(path))) }

func write(path, text string, mode os.FileMode) string {
	check(os.MkdirAll(filepath.Dir(path), 0o755))
	check(os.WriteFile(path, []byte(text), mode))
	return path
}

// output runs cmd and returns its standard output. An error includes its standard error.
func output(cmd *exec.Cmd) (string, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%v: %w\n%s%s", cmd.Args, err, out, &stderr)
	}
	return string(out), err
}

// binary returns the margay binary under test, or skips the test.
func binary(t *testing.T) string {
	path := os.Getenv("MARGAY_TEST_DEPLOY")
	if path == "" {
		t.Skip("needs helm, docker-compose and prometheus: run ./task test-deploy")
	}
	return path
}

// lab is a private network of hosts. Its processes and mounts end with the test.
type lab struct {
	*testing.T
	dir   string
	hosts int
	names map[string]string // to IP addresses
	// outside is the network from which requests are sent, or nil for that of this process.
	outside *host
}

// labDir returns the lab's directory if this process runs in one, and otherwise "".
func labDir() string {
	if os.Getpid() != 1 {
		return ""
	}
	return os.Getenv("MARGAY_TEST_LAB")
}

// isolated calls f in a lab, as part of `./task test-deploy`.
func isolated(t *testing.T, f func(*lab)) {
	binary(t)
	runInLab(t, f, "-test.run=^"+t.Name()+"$", "-test.timeout=8m")
}

// runInLab runs the test binary again with flags that select the calling test, in new network, mount
// and PID namespaces, and calls f there. It returns that run's output.
func runInLab(t *testing.T, f func(*lab), flags ...string) string {
	if dir := labDir(); dir != "" {
		syscall.Umask(0o022)
		l := &lab{T: t, dir: dir, names: map[string]string{}}
		check(ip("link add lab address 02:00:00:00:00:01 up type bridge", "address add 192.0.2.254/24 dev lab"))
		l.resolve("localhost", "127.0.0.1")
		f(l)
		return ""
	}
	if os.Geteuid() != 0 {
		t.Fatal("creating namespaces and switching users needs root")
	}
	t.Parallel()
	dir := t.TempDir() // removed here, where none of the lab's mounts are visible
	check(os.Chmod(filepath.Dir(dir), 0o711))
	check(os.Chmod(dir, 0o711))
	cmd := exec.Command(os.Args[0], flags...)
	cmd.Env = append(os.Environ(), "MARGAY_TEST_LAB="+dir)
	// With Unshareflags, os/exec also makes all mounts private.
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:   unix.CLONE_NEWPID | unix.CLONE_NEWNET | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS,
		Unshareflags: unix.CLONE_NEWNS,
	}
	out, err := output(cmd)
	if err == nil {
		return out
	}
	t.Error(err)
	for _, path := range must(filepath.Glob(dir + "/*.log")) {
		log := read(path)
		t.Logf("%s ends with:\n%s", filepath.Base(path), log[max(0, len(log)-1000):])
	}
	return ""
}

func ip(commands ...string) error {
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	_, err := output(cmd)
	return err
}

// host is a network namespace with one address. A dedicated thread stays in it.
type host struct {
	ip    string
	calls chan func()
}

func (l *lab) newHost() *host {
	l.hosts++
	h, link := &host{ip: fmt.Sprint("192.0.2.", l.hosts), calls: make(chan func())}, fmt.Sprint("host", l.hosts)
	l.Cleanup(func() { close(h.calls) })
	go serveOffMainThread(h.calls)
	check(h.do(func() error {
		check(unix.Unshare(unix.CLONE_NEWNET))
		return ip("link set lo up", "link add eth0 type veth peer name "+link+" netns 1", "address add "+h.ip+"/24 dev eth0", "link set eth0 up")
	}))
	check(ip("link set " + link + " master lab up"))
	return h
}

// serveOffMainThread runs calls on one thread. The main thread must keep the lab's own network,
// because "netns 1" refers to it.
func serveOffMainThread(calls chan func()) {
	runtime.LockOSThread()
	if unix.Gettid() == os.Getpid() {
		go serveOffMainThread(calls)
		return // the runtime parks a main thread that is still locked
	}
	for call := range calls {
		call()
	}
}

// do calls f in the host's network, which the processes that f starts inherit.
func (h *host) do(f func() error) error {
	result := make(chan error)
	h.calls <- func() { result <- f() }
	return <-result
}

// resolve points a name at an address. Go programs cache the file for 5 s, much like a DNS cache.
func (l *lab) resolve(name, address string) {
	l.names[name] = address
	var text strings.Builder
	for name, address := range l.names {
		fmt.Fprintln(&text, address, name)
	}
	write(l.dir+"/hosts", text.String(), 0o644)
}

// await repeats try until it succeeds.
func (l *lab) await(what string, try func() error) {
	l.Helper()
	await.Poll{Every: 200 * time.Millisecond}.NoError(l, what, try)
}

// get returns the body of a response with status 200.
func get(url, key string, trust *tls.Config) (string, error) {
	return new(lab).get(url, key, trust)
}

func (l *lab) get(url, key string, trust *tls.Config) (string, error) {
	return l.request(must(http.NewRequest(http.MethodGet, url, nil)), key, trust)
}

// dial connects from the lab's outside. A name would be resolved on other threads, so give an IP address.
func (l *lab) dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	connect := func() error {
		conn, err = new(net.Dialer).DialContext(ctx, network, address)
		return err
	}
	if l.outside == nil {
		err = connect()
	} else {
		err = l.outside.do(connect)
	}
	return conn, err
}

// request returns the body of a response with status 200.
func (l *lab) request(req *http.Request, key string, trust *tls.Config) (string, error) {
	if key != "" {
		req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(key))
	}
	web := http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{DialContext: l.dial, TLSClientConfig: trust, DisableKeepAlives: true}}
	res, err := web.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", req.URL, res.Status, body)
	}
	return string(body), err
}

// awaitRecord waits until a gateway serves a record of the stream "orders".
func (l *lab) awaitRecord(gateway, key string, trust *tls.Config, value string) {
	l.Helper()
	l.await("a record from the gateway", func() error {
		body, err := l.get(gateway+"/v1/tenants/default/namespaces/default/streams/orders/records", key, trust)
		if err == nil && !strings.Contains(body, value) {
			err = fmt.Errorf("%s lacks %q", body, value)
		}
		return err
	})
}

// readThroughNamedGateway reads a record as the Python and TypeScript clients do: from the gateway
// that the context's control plane names, with the context's CA. It returns the gateway's URL.
func (l *lab) readThroughNamedGateway(app *control.Context, value string) string {
	l.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(app.CA))
	locate := func(url string) (string, *tls.Config) {
		name, port, _ := net.SplitHostPort(strings.TrimPrefix(url, "https://"))
		return "https://" + l.names[name] + ":" + port, &tls.Config{RootCAs: roots, ServerName: name}
	}
	plane, trust := locate(strings.Split(app.HTTP, ",")[0])
	web := http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{TLSClientConfig: trust, DisableKeepAlives: true}}
	res, err := web.Get(plane + "/v1/tenants/default/namespaces/default/streams/orders/records")
	check(err)
	res.Body.Close()
	named := res.Header.Get(control.GatewaysHeader)
	if named == "" {
		l.Fatalf("the control plane responds with %s, and names no gateway", res.Status)
	}
	gateway, trust := locate(named)
	l.awaitRecord(gateway, app.APIKey, trust, value)
	return named
}
