// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/coder/websocket"

	"margay.dev/client"
	"margay.dev/wire/control"
)

const inNamespace = "/v1/tenants/default/namespaces/default"

func (h *home) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// gateway starts a gateway for the current context, and returns its URL.
func (h *home) gateway(args ...string) (*process, string) {
	h.t.Helper()
	p := h.start(append([]string{"gateway", "--listen", "127.0.0.1:0", "-o", "raw"}, args...)...)
	p.await(p.out, "\n")
	return p, strings.TrimSpace(p.out.String())
}

// webCaller sends requests with an API key.
type webCaller struct {
	*home
	http      *http.Client
	base, key string
}

func (c webCaller) send(method, path, body string, headers ...string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(c.t.Context(), method, c.base+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+c.key)
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	return c.http.Do(req)
}

// status returns 0 if there is no response.
func (c webCaller) status(method, path, body string, headers ...string) int {
	resp, err := c.send(method, path, body, headers...)
	if err != nil {
		c.t.Logf("%s %s: %v", method, path, err)
		return 0
	}
	defer resp.Body.Close()
	return resp.StatusCode
}

func (c webCaller) awaitStatus(path string, want int) {
	c.t.Helper()
	for end := time.Now().Add(patience); c.status("GET", path, "") != want; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			c.t.Fatalf("%s never returned %d", path, want)
		}
	}
}

// firstEventID opens a tail and returns its first id.
func (c webCaller) firstEventID(path string, headers ...string) string {
	c.t.Helper()
	resp, err := c.send("GET", path, "", append(headers, "Accept", "text/event-stream")...)
	c.must(err)
	defer resp.Body.Close()
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if id, ok := strings.CutPrefix(lines.Text(), "id: "); ok {
			return id
		}
	}
	c.t.Fatalf("no event from %s: %s", path, resp.Status)
	return ""
}

func (h *home) localContext() *control.Context {
	h.t.Helper()
	k, err := control.LoadContext(h.path(".local/share/margay/context.yaml"))
	h.must(err)
	return k
}

// nginx runs the reference's example in front of a gateway, and returns its address.
func (h *home) nginx(program, gateway string) string {
	h.t.Helper()
	guide, err := os.ReadFile("../../docs/reference/gateway.md")
	h.must(err)
	_, example, _ := strings.Cut(string(guide), "```nginx\n")
	example, _, _ = strings.Cut(example, "```")
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	h.must(err)
	h.must(l.Close())
	example = strings.NewReplacer("listen 443", "listen "+l.Addr().String(), "127.0.0.1:7424", gateway, "/etc/margay", h.dir).Replace(example)
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		example += kind + "_temp_path " + h.path("tmp") + ";\n"
	}
	main := "daemon off; master_process off; pid nginx.pid; error_log stderr; events {} http { access_log off;\n"
	h.must(os.WriteFile(h.path("nginx.conf"), []byte(main+example+"}"), 0o600))
	cmd, log := exec.CommandContext(h.t.Context(), program, "-e", "stderr", "-p", h.dir, "-c", h.path("nginx.conf")), newRecord()
	cmd.Stderr = log
	h.must(cmd.Start())
	h.t.Cleanup(func() {
		if _ = cmd.Wait(); h.t.Failed() {
			h.t.Logf("nginx: %s", log)
		}
	})
	return l.Addr().String()
}

func TestNginxExample(t *testing.T) {
	program, err := exec.LookPath("nginx")
	if err != nil {
		program, err = exec.LookPath("/usr/sbin/nginx")
	}
	if err != nil && os.Getenv("CI") != "true" {
		t.Skip("nginx is not installed")
	}
	h := newHome(t)
	h.must(err)
	h.env = append(h.env, "MARGAY_TIMEOUT=1m", "MARGAY_CONTEXT="+h.path("admin.yaml"))
	h.ok("cert", "--host", "gateway.internal", "cp1", "b1", "gw", "web")
	plane := h.start("controlplane", "--listen", "127.0.0.1:0", "--data", "catalog", "--write-context", "admin.yaml", "--trusted-proxies", "127.0.0.1")
	plane.await(plane.out, "is ready")
	k, err := control.LoadContext(h.path("admin.yaml"))
	h.must(err)
	b := h.start("broker", "--name", "b1", "--certs", "certs", "--controlplane", k.HTTP, "--data", "b1", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0")
	b.await(b.err, "msg=ready")
	seed := objects[control.NodeDocument](t, h.ok("node", "list", "-o", "json"))[0].Address
	_, url := h.gateway("--brokers", seed, "--controlplane", k.HTTP, "--ca", "certs/ca.crt",
		"--tls-cert", "certs/gw.crt", "--tls-key", "certs/gw.key", "--trusted-proxies", "127.0.0.1")

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(k.CA))
	transport := &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots},
		DialContext:     (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 9)}}).DialContext,
	}
	defer transport.CloseIdleConnections()
	c := webCaller{h, &http.Client{Transport: transport, Timeout: patience}, "https://" + h.nginx(program, strings.TrimPrefix(url, "https://")), k.APIKey}

	c.awaitStatus("/livez", http.StatusOK)
	api, err := control.NewClient(k.Client())
	h.must(err)
	defer api.Close()
	token, err := api.Token(t.Context())
	h.must(err)
	direct := webCaller{h, c.http, url, token.Token}
	for name, via := range map[string]string{"proxied": c.base, "direct": url} {
		direct.base = via
		if got := direct.status("POST", inNamespace+"/caches", `{"name":"`+name+`"}`, "Content-Type", "application/json", "X-Forwarded-For", "192.0.2.1"); got != 201 {
			t.Fatalf("create %s: status %d", name, got)
		}
	}
	if audit := h.ok("audit", "list"); strings.Count(audit, "127.0.0.9") != 2 || strings.Contains(audit, "192.0.2.1") {
		t.Errorf("the audit log lacks the caller's address:\n%s", audit)
	}

	if got := c.status("PUT", inNamespace+"/caches/proxied/keys/a//b", strings.Repeat("v", 2<<20)); got != 204 {
		t.Errorf("a large put: status %d", got)
	}
	if got := c.status("GET", inNamespace+"/caches/proxied/key?key=a//b", ""); got != 200 {
		t.Errorf("the key was normalized: status %d", got)
	}
	const records = inNamespace + "/streams/proxied/records"
	c.firstEventID(records, "Last-Event-ID", c.firstEventID(records), "X-Long", strings.Repeat("x", 20<<10))

	// Browsers need HTTP/2 for more than six tails.
	multiplexed := transport.Clone()
	multiplexed.ForceAttemptHTTP2 = true
	defer multiplexed.CloseIdleConnections()
	browser := webCaller{h, &http.Client{Transport: multiplexed, Timeout: patience}, c.base, k.APIKey}
	probe, err := http.NewRequestWithContext(t.Context(), http.MethodGet, c.base+"/livez", nil)
	h.must(err)
	resp, err := browser.http.Do(probe)
	h.must(err)
	h.must(resp.Body.Close())
	if resp.ProtoMajor != 2 {
		t.Errorf("the protocol is %s, want HTTP/2", resp.Proto)
	}
	browser.firstEventID(records)
	if got := browser.status("PUT", inNamespace+"/caches/proxied/key?key=h2", "v"); got != 204 {
		t.Errorf("a put over HTTP/2: status %d", got)
	}
	largest := "?key=" + strings.Repeat("%ff", 4<<10) + "&header=h:" + strings.Repeat("%ff", 16000)
	if got := c.status("POST", records+largest, "v"); got != 200 {
		t.Errorf("a record with the largest key and header: status %d", got)
	}

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	ws, _, err := websocket.Dial(ctx, c.base+records+"?access_token="+token.Token, //nolint:bodyclose // the library closes it
		&websocket.DialOptions{HTTPClient: &http.Client{Transport: transport}, HTTPHeader: http.Header{"Origin": {c.base}}})
	h.must(err)
	defer ws.CloseNow()
	if _, event, err := ws.Read(ctx); !strings.Contains(string(event), "ready") {
		t.Errorf("WebSocket: %s, %v", event, err)
	}
}

func TestGatewayServesDuringShutdownDelay(t *testing.T) {
	h := newHome(t)
	h.env = append(h.env, "MARGAY_TIMEOUT=1m", "MARGAY_SHUTDOWN_DELAY=1h")
	h.serve()
	h.ok("stream", "create", "s")
	p, url := h.gateway()
	c := webCaller{h, &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, url, h.localContext().APIKey}
	p.signal(syscall.SIGTERM)
	c.awaitStatus("/readyz", http.StatusServiceUnavailable)
	if got := c.status("POST", inNamespace+"/streams/s/records", "x"); got != 200 {
		t.Errorf("a publish after SIGTERM: status %d", got)
	}
}

func TestSlowReadersStayWithinTheMemoryLimit(t *testing.T) {
	if testing.Short() {
		t.Skip("replays several hundred megabytes")
	}
	if build, ok := debug.ReadBuildInfo(); ok && slices.Contains(build.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("the race detector's own memory exceeds the limit")
	}
	const readers, limit = 280, 256 << 20
	h := newHome(t)
	h.env = append(h.env, "MARGAY_TIMEOUT=1m")
	h.serve()
	h.ok("stream", "create", "s")
	k := h.localContext()
	native, err := client.Connect(t.Context(), "", client.WithContext(*k))
	h.must(err)
	defer native.Close()
	pub, value := native.Publisher("s"), []byte(strings.Repeat(rand.Text(), 40))
	for range 20_000 {
		pub.PublishAsync(t.Context(), client.Record{Value: value})
	}
	h.must(pub.Flush(t.Context()))

	p, url := h.gateway("--memory", strconv.Itoa(limit))
	c := webCaller{h, &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, url, k.APIKey}
	var all sync.WaitGroup
	for range readers {
		all.Go(func() {
			resp, err := c.send("GET", inNamespace+"/streams/s/records?from=earliest", "", "Accept", "text/event-stream")
			if err != nil {
				return
			}
			defer resp.Body.Close()
			for i := 0; i < 40 && err == nil; i++ { // the pauses make the reader slow
				_, err = io.CopyN(io.Discard, resp.Body, 16<<10)
				time.Sleep(250 * time.Millisecond)
			}
		})
	}
	all.Wait()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
	h.must(err)
	peak, _ := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]))
	if t.Logf("peak of %d MiB", peak>>10); peak<<10 > limit {
		t.Errorf("the gateway exceeded its limit of %d MiB", limit>>20)
	}
	c.awaitStatus(inNamespace+"/streams/s/records?limit=1", http.StatusOK)
}

// The units do not restart after exit code 2, which the Go runtime uses by default for a crash.
func TestCrashUnderSystemdIsNotAUsageError(t *testing.T) {
	units, err := filepath.Glob("../../deploy/packaging/systemd/*.service")
	h := newHome(t)
	h.must(err)
	const setting = "GOTRACEBACK=crash"
	for _, unit := range units {
		if text, _ := os.ReadFile(unit); !strings.Contains(string(text), "\nEnvironment="+setting+"\nLimitCORE=0\n") {
			t.Errorf("%s lacks %s", unit, setting)
		}
	}
	h.must(syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{}))
	h.env = append(h.env, setting)
	p := h.serve()
	if p.signal(syscall.SIGABRT); p.exit(patience) != -1 || len(units) == 0 {
		t.Errorf("%d units; the process ended with %v", len(units), p.cmd.ProcessState)
	}
}
