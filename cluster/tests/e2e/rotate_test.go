// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"margay.dev/broker"
	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/controlplane/identity"
	"margay.dev/internal/brokerapi"
	"margay.dev/internal/ports"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/session/sessiontest"
)

// rotatingNode is a joined node with a Kafka listener, whose ports survive a restart.
type rotatingNode struct {
	*process.Process
	name, peer, instance, kafka string
}

func startRotating(t *testing.T, name string, args ...string) rotatingNode {
	free, err := ports.Free(3)
	if err != nil {
		t.Fatal(err)
	}
	n := rotatingNode{name: name, peer: ports.Address(free[0]), instance: ports.Address(free[1]), kafka: ports.Address(free[2])}
	// While shards move under load, any command can take longer than its default timeout.
	env := []string{"MARGAY_TIMEOUT=30s"}
	n.Process = process.Start(t, process.Config{Env: env, Args: append([]string{
		"--name", name, "--set", "cluster.peer_listen=" + n.peer, "--set", "cluster.control_listen=" + n.instance,
		"--set", "kafka.listen=" + n.kafka,
	}, args...)})
	return n
}

// startThreeVoters starts a cluster that can rotate its CA. b and c keep an invitation on their command lines.
func startThreeVoters(t *testing.T) (a, b, c rotatingNode) {
	a = startRotating(t, "a")
	token := invitation(a.Process, "--count", "2")
	b, c = startRotating(t, "b", "--join", token), startRotating(t, "c", "--join", token)
	awaitVoters(t, a.Process, "a", "b", "c")
	await.True(t, "a context with all nodes", func() bool { return strings.Count(a.Context().HTTP, "https://") == 3 })
	return a, b, c
}

func rootsOf(pem string) *x509.CertPool {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(pem))
	return roots
}

// storedContext is a context in a user's configuration directory.
type storedContext struct {
	t    *testing.T
	home string
}

func storeContext(t *testing.T, c control.Context) storedContext {
	s := storedContext{t, t.TempDir()}
	c.Name = "prod"
	if err := control.SaveContext(s.file(), &c); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s storedContext) file() string { return filepath.Join(s.home, "margay", "contexts", "prod.yaml") }

// run runs a command that must succeed, and returns the CAs that the context has afterwards.
func (s storedContext) run(args ...string) string {
	s.t.Helper()
	cmd := exec.CommandContext(within(s.t), process.Binary(s.t), append(args, "--context", "prod", "--timeout", "30s")...)
	cmd.Env = []string{"XDG_CONFIG_HOME=" + s.home}
	if out, err := cmd.CombinedOutput(); err != nil {
		s.t.Fatalf("margay %q with a stored context: %v: %s", args, err, out)
	}
	c, err := control.LoadContext(s.file())
	if err != nil {
		s.t.Fatal(err)
	}
	return c.CA
}

// kafkaLoad produces one record after another, with a trust store that the test replaces by hand.
type kafkaLoad struct {
	t       *testing.T
	roots   atomic.Pointer[x509.CertPool]
	acked   atomic.Int64
	failure atomic.Pointer[error]
}

func (k *kafkaLoad) connect(key string, opts ...kgo.Opt) *kgo.Client {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		return (&tls.Dialer{Config: &tls.Config{RootCAs: k.roots.Load()}}).DialContext(ctx, network, address)
	}
	c, err := kgo.NewClient(append(opts, kgo.Dialer(dial), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.SASL(plain.Auth{User: "default/default", Pass: key}.AsMechanism()))...)
	if err != nil {
		k.t.Fatal(err)
	}
	k.t.Cleanup(c.Close)
	return c
}

func startKafkaLoad(t *testing.T, cc control.Context, topic string, seeds ...string) *kafkaLoad {
	k := &kafkaLoad{t: t}
	k.roots.Store(rootsOf(cc.CA))
	c := k.connect(cc.APIKey, kgo.SeedBrokers(seeds...))
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for ctx := t.Context(); ctx.Err() == nil; time.Sleep(loadPause) {
			// A record that is in flight ignores its context, so this must not wait for its outcome.
			done := make(chan error, 1)
			c.Produce(ctx, &kgo.Record{Topic: topic, Value: []byte("v")}, func(_ *kgo.Record, err error) { done <- err })
			select {
			case <-ctx.Done():
			case err := <-done:
				if err != nil {
					k.failure.Store(&err)
					return
				}
				k.acked.Add(1)
			}
		}
	})
	return k
}

// progress waits for further acknowledgements, and requires that no record has failed.
func (k *kafkaLoad) progress(when string) {
	k.t.Helper()
	want := k.acked.Load() + 5
	await.True(k.t, "Kafka records "+when, func() bool { return k.acked.Load() >= want || k.failure.Load() != nil })
	if err := k.failure.Load(); err != nil {
		k.t.Fatalf("a Kafka record failed %s: %v", when, *err)
	}
}

// request sends one HTTP request on a connection of its own, and returns the status and the body.
func request(t *testing.T, trust *tls.Config, method, url, credential, body string) (int, string, error) {
	req, err := http.NewRequestWithContext(within(t), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+credential)
	req.Header.Set("Content-Type", "application/json")
	res, err := (&http.Transport{TLSClientConfig: trust, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return 0, "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return res.StatusCode, string(text), err
}

func signingKeyIDs(p *process.Process) (ids []string) {
	for line := range strings.Lines(p.Must(nil, "signing-key", "list", "-o", "raw")) {
		ids = append(ids, strings.Fields(line)[0])
	}
	return ids
}

// loot is what a removed node's directory yields.
type loot struct {
	apiKey, token string
	certificates  map[string]*tls.Config // each presents one, as a server or as a client
}

// lootOf takes the node's own certificate, and one that its CA issues for a present member's name and id.
func lootOf(t *testing.T, stolen, member rotatingNode) loot {
	certs := func(n rotatingNode) string { return filepath.Join(n.Data(), "member", "certs") }
	load := func(name string) tls.Certificate {
		c, err := tls.LoadX509KeyPair(filepath.Join(certs(stolen), name+".crt"), filepath.Join(certs(stolen), name+".key"))
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	public, err := os.ReadFile(filepath.Join(certs(member), member.name+".crt"))
	if err != nil {
		t.Fatal(err)
	}
	succeeds(t)(identity.RenewMember(certs(stolen), member.name, identity.MemberID(control.ParseCAs(public)[0]), nil, time.Now()))
	// A token of a key that stays valid stands for one that the thief signs.
	login, err := member.Control().Exchange(within(t))
	if err != nil {
		t.Fatal(err)
	}
	l := loot{apiKey: stolen.Context().APIKey, token: login.Token, certificates: map[string]*tls.Config{}}
	for _, name := range []string{stolen.name, member.name} {
		c := load(name)
		l.certificates[name] = &tls.Config{
			Certificates: []tls.Certificate{c}, InsecureSkipVerify: true,
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c, nil },
		}
	}
	return l
}

// passesForServer reports whether a client with these CAs accepts any of the certificates.
func (l loot) passesForServer(ca string) bool {
	for _, c := range l.certificates {
		if _, err := c.Certificates[0].Leaf.Verify(x509.VerifyOptions{Roots: rootsOf(ca), DNSName: "127.0.0.1"}); err == nil {
			return true
		}
	}
	return false
}

// opensNothing tries each credential on each port of a node.
func (l loot) opensNothing(t *testing.T, n rotatingNode, k *kafkaLoad) {
	ca := n.Context().CA
	for _, base := range []string{n.HTTP(), "https://" + n.instance} {
		for _, credential := range []string{l.apiKey, l.token} {
			status, body, err := request(t, &tls.Config{RootCAs: rootsOf(ca)}, http.MethodGet, base+"/v1/nodes", credential, "")
			if status != http.StatusUnauthorized {
				t.Errorf("REST at %s: %d, %v: %s", base, status, err, body)
			}
		}
	}
	for _, address := range []string{"margay://" + n.Address(), "margay+tls://" + n.Address()} {
		c, err := client.Connect(within(t), address, client.WithCA([]byte(ca)), client.WithToken(l.token))
		if err == nil {
			c.Close()
		}
		if !errors.Is(err, code.Unauthenticated) {
			t.Errorf("the old signing key at %s: %v", address, err)
		}
	}
	if err := k.connect(l.apiKey, kgo.SeedBrokers(n.kafka), kgo.RequestRetries(0)).Ping(within(t)); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("the Kafka port of %s: %v", n.name, err)
	}
	for name, own := range l.certificates {
		if status, _, err := request(t, own, http.MethodGet, "https://"+n.instance+"/livez", "", ""); err == nil {
			t.Errorf("the control port of %s accepted the certificate for %s: %d", n.name, name, status)
		}
		unverified := own.Clone()
		unverified.ServerName = "authority.margay.invalid"
		status, _, err := request(t, unverified, http.MethodGet, "https://"+n.instance+"/internal/authority/v1", "", "")
		if status != http.StatusForbidden {
			t.Errorf("asking %s for the new CA as %s: %d, %v", n.name, name, status, err)
		}
		status, _, err = request(t, unverified, http.MethodPost, "https://"+n.instance+brokerapi.RegisterPath, "", "{}")
		if status != http.StatusForbidden {
			t.Errorf("registering at %s as %s: %d, %v", n.name, name, status, err)
		}
		// In TLS 1.3, a client's handshake ends before the server has judged its certificate.
		conn, err := session.DialQUIC(within(t), nil, n.peer, own, broker.PeerSession())
		if err == nil {
			_, err = conn.AcceptLane(within(t))
			_ = conn.Close(0, "")
		}
		if err == nil || !strings.Contains(err.Error(), "unknown certificate authority") {
			t.Errorf("the replication port of %s, as %s: %v", n.name, name, err)
		}
	}
}

func TestRotationUnderLoadLocksOutARemovedNode(t *testing.T) {
	t.Parallel()
	a, b, c := startThreeVoters(t)
	for _, log := range []string{"events", "kafka", "other"} {
		a.Must(nil, "stream", "create", log, "--shards", "3")
	}
	first := a.Context()
	first.Addresses = []string{a.URL(), b.URL(), c.URL()}
	stored := storeContext(t, first)
	var unaware atomic.Int64 // the running clients that have yet to learn the new CA
	connect := func(opts ...client.Option) *client.Client {
		unaware.Add(1)
		learned := sync.OnceFunc(func() { unaware.Add(-1) })
		return a.Connect(append(opts, client.WithCAObserver(func([]byte) { learned() }))...)
	}
	stream, err := workload.StartStream(within(t), workload.Config{Log: "events", Connect: connect, Pause: loadPause})
	closeWithTest(t, stream, err)
	connect() // an idle client must learn it too
	kafka := startKafkaLoad(t, first, "kafka", a.kafka, b.kafka)
	progress := func(when string) {
		t.Helper()
		awaitProgress(t, stream, when, 50)
		kafka.progress(when)
	}
	progress("at the start")

	// The thief takes c, and d replaces it.
	d := startRotating(t, "d", "--join", invitation(a.Process))
	c.Kill()
	await.True(t, "the removal of c", func() bool {
		r := a.Command(nil, "node", "remove", "c")
		return r.Code == 0 || r.Code == notThere // an attempt that timed out may have removed it
	})
	awaitVoters(t, a.Process, "a", "b", "d")
	stolen, oldSigners, open := lootOf(t, c, b), signingKeyIDs(a.Process), invitation(a.Process)
	if !stolen.passesForServer(first.CA) {
		t.Fatal("the stolen certificates are useless even before the rotation")
	}
	progress("after the removal")

	if r := a.Command(nil, "ca", "rotate"); r.Code != 0 || !strings.Contains(r.Stderr, "Kafka clients") {
		t.Fatalf("the start of the rotation: %+v", r)
	}
	both := a.Must(nil, "ca", "status", "-o", "raw")
	if got := stored.run("pub", "other", "first"); len(control.ParseCAs([]byte(got))) != 2 || got != both {
		t.Errorf("the stored context has\n%s\nwant\n%s", got, both)
	}
	if signers := signingKeyIDs(a.Process); len(signers) != 1 || slices.Contains(oldSigners, signers[0]) {
		t.Errorf("the signing keys went from %v to %v", oldSigners, signers)
	}
	refusedStart(t, newMember(t, "e", "--join", open), "was revoked")
	await.True(t, "the running clients to learn the new CA", func() bool { return unaware.Load() == 0 })
	progress("with both CAs") // the Kafka client still has only the old one
	kafka.roots.Store(rootsOf(both))

	a.Must(nil, "ca", "finish")
	last := a.Must(nil, "ca", "status", "-o", "raw")
	kafka.roots.Store(rootsOf(last))
	progress("after the rotation")
	// This makes the clients and the other nodes open new connections.
	shows(t, a.Process, "shard list events", func(out string) bool { return strings.Count(out, "online") == 3 })
	b.Stop()
	b.Start()
	progress("after a restart")
	traffic{stream, t}.check()

	if got := stored.run("stream", "list"); got != last || stolen.passesForServer(got) {
		t.Errorf("the stored context has\n%s\nwant\n%s", got, last)
	}
	for _, n := range []rotatingNode{a, b, d} {
		await.True(t, "the new CA in the context of "+n.name, func() bool { return n.Context().CA == last })
		stolen.opensNothing(t, n, kafka)
		// The gateway and the REST API reach the brokers as clients.
		trust, base := &tls.Config{RootCAs: rootsOf(last)}, "https://"+n.instance+"/v1/tenants/default/namespaces/default"
		if status, body, err := request(t, trust, http.MethodPost, base+"/streams/other/records", first.APIKey, `{"records":[{"value":"v"}]}`); status != http.StatusOK {
			t.Errorf("a publish through the gateway of %s: %d, %v: %s", n.name, status, err, body)
		}
		if status, body, err := request(t, trust, http.MethodGet, base+"/logs/other/cursors", first.APIKey, ""); status != http.StatusOK {
			t.Errorf("the cursors through %s: %d, %v: %s", n.name, status, err, body)
		}
	}
}

func caStatus(t *testing.T, p *process.Process, command string) (s control.CAStatus) {
	t.Helper()
	if err := json.Unmarshal([]byte(p.Must(nil, "ca", command, "-o", "json", "--timeout", "30s")), &s); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestRotationSurvivesCrashesAndAMemberThatIsAway(t *testing.T) {
	t.Parallel()
	a, b, c := startThreeVoters(t)
	a.Must(nil, "stream", "create", "orders")
	if r := a.Command(nil, "ca", "finish"); r.Code != refused || !strings.Contains(r.Stderr, "no rotation") {
		t.Errorf("finishing before the start: %+v", r)
	}
	c.Stop()
	awaitPhase := func(phase string) {
		t.Helper()
		shows(t, a.Process, "ca status", func(out string) bool { return strings.Contains(out, phase) && !strings.Contains(out, "pending") })
	}
	// The calls return at the first commit of a phase, which the crash then interrupts.
	crashAfter := func(begin func(*control.Client, context.Context) (control.CAStatus, error)) {
		t.Helper()
		shows(t, a.Process, "ca status", func(string) bool { return true })
		cc := a.Context()
		cfg := cc.Client()
		cfg.Timeout = patience
		plane, err := control.NewClient(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer plane.Close()
		succeeds(t)(begin(plane, within(t)))
		a.Kill()
		b.Kill()
		a.Spawn()
		b.Start()
	}
	crashAfter((*control.Client).RotateCA)
	awaitPhase(control.CAWaiting)
	if r := a.Command(nil, "ca", "rotate"); r.Code != refused || !strings.Contains(r.Stderr, "in progress") {
		t.Errorf("a second rotation: %+v", r)
	}
	await.True(t, "both CAs in the context", func() bool { return len(control.ParseCAs([]byte(a.Context().CA))) == 2 })
	crashAfter((*control.Client).FinishCARotation)
	awaitPhase(control.CAStable)
	s := caStatus(t, a.Process, "status")
	if len(s.Authorities) != 1 || !slices.Equal(s.Away, []string{"c"}) {
		t.Fatalf("the state after the rotation: %+v", s)
	}

	c.Start() // with the old CA, and an invitation from it
	await.True(t, "the new CA in the context of c", func() bool { return c.Context().CA == s.PEM })
	shows(t, a.Process, "ca status", func(out string) bool { return !strings.Contains(out, "pending") && !strings.Contains(out, "down") })
	shows(t, a.Process, "shard list orders", func(out string) bool { return strings.Contains(out, "online") })
	a.Stop() // the catalog and the stream now need c
	shows(t, c.Process, "stream create later --replicas 1", func(string) bool { return true })
	c.Must(nil, "pub", "orders", "first", "--timeout", "30s")
	startRotating(t, "d", "--join", invitation(c.Process))
}

func TestMemberThatMissedARotationAndAMoveFollowsItsSeed(t *testing.T) {
	t.Parallel()
	first, second, third := startThreeVoters(t)
	third.Stop()
	caStatus(t, first.Process, "rotate")
	s := caStatus(t, first.Process, "finish")
	moved := newSites(t)
	seeds := "--seeds=" + moved[0].control
	a, b, c := relocate(t, first.Process, moved[0]), relocate(t, second.Process, moved[1], seeds), relocate(t, third.Process, moved[2], seeds)
	a.Start()
	b.Start()
	c.Start()
	await.True(t, "the new CA in the context of c", func() bool { return c.Context().CA == s.PEM })
	await.True(t, "c to be ready", func() bool { return replicasReady(t, c) })
}

func TestCatalogRecoveredFromBeforeARotationGetsTheNewCA(t *testing.T) {
	if testing.Short() {
		t.Skip("restarts a cluster")
	}
	t.Parallel()
	a, b, c := startThreeVoters(t)
	oldSigners := signingKeyIDs(a.Process)
	c.Stop()
	caStatus(t, a.Process, "rotate")
	s := caStatus(t, a.Process, "finish")
	a.Stop()
	b.Stop()
	c.Must(nil, "node", "recover", "--data", c.Data(), "--force")
	c.Start()
	awaitVoters(t, c.Process, "c")
	b.Start()
	shows(t, c.Process, "ca status -o raw", func(out string) bool { return out == s.PEM })
	shows(t, c.Process, "signing-key list", func(out string) bool { return !strings.Contains(out, oldSigners[0]) })
}

func TestRotationIsRefusedWithItsCause(t *testing.T) {
	t.Parallel()
	a := newMember(t, "a")
	a.Start()
	signers := signingKeyIDs(a)
	if r := a.Command(nil, "ca", "rotate"); r.Code != refused || !strings.Contains(r.Stderr, "only joined nodes") {
		t.Errorf("got %+v", r)
	}
	if now := signingKeyIDs(a); !slices.Equal(now, signers) {
		t.Errorf("the refusal changed the signing keys from %v to %v", signers, now)
	}
}

// TestSeparateControlPlaneRotatesItsCA follows the steps that `margay cert --rotate` prints.
func TestSeparateControlPlaneRotatesItsCA(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, cluster.Config{ControlPlanes: 2, Store: local.Postgres})
	c.Create(control.PresetStream, control.LogSpec{Name: "events", Shards: new(3)})
	cc, names := c.Context(), slices.Concat(c.ControlPlanes(), c.Brokers())
	for i, address := range cc.Addresses {
		cc.Addresses[i] = sessiontest.URL(address)
	}
	stored, old := storeContext(t, cc), t.TempDir()
	succeeds(t)(nil, os.CopyFS(old, os.DirFS(c.Certs())))
	if out := operator.Run(t, cc, 0, "cert", "--dir", c.Certs(), "--rotate"); !strings.Contains(out, "Kafka clients") {
		t.Errorf("the command lists no steps:\n%s", out)
	}
	operator.Run(t, cc, refused, "cert", "--dir", c.Certs(), "--rotate")
	readCA := func() string {
		text, err := os.ReadFile(filepath.Join(c.Certs(), "ca.crt"))
		succeeds(t)(nil, err)
		return string(text)
	}
	cc.CA = readCA()
	connect := func(opts ...client.Option) *client.Client {
		return c.Connect(append(opts, client.WithCA([]byte(cc.CA)))...)
	}
	stream, err := workload.StartStream(within(t), workload.Config{Log: "events", Connect: connect, Pause: loadPause})
	closeWithTest(t, stream, err)
	restartAll := func() {
		for _, name := range names {
			c.Stop(name)
			c.Start(name)
			succeeds(t)(c.Control().Exchange(within(t))) // the rig's client follows like any other
			c.Await("events", local.Online)
		}
		awaitProgress(t, stream, "after the restarts", 50)
	}
	restartAll()
	if got := stored.run("stream", "list"); got != cc.CA {
		t.Errorf("the stored context has\n%s\nwant\n%s", got, cc.CA)
	}

	operator.Run(t, cc, 0, append([]string{"cert", "--dir", c.Certs()}, names...)...)
	newest := control.ParseCAs([]byte(cc.CA))[0]
	for i, name := range c.Brokers() {
		succeeds(t)(nil, syscall.Kill(c.Process(name).PID, syscall.SIGHUP))
		awaitIssuer(t, c.Context().Addresses[i], newest)
	}
	instances := strings.Split(cc.HTTP, ",")
	for _, url := range instances {
		awaitIssuer(t, strings.TrimPrefix(url, "https://"), newest)
	}
	signer, _, _ := strings.Cut(operator.Run(t, cc, 0, "signing-key", "list", "-o", "raw"), "\t")
	operator.Run(t, cc, 0, "signing-key", "rotate", "--delay", "0")
	operator.Run(t, cc, 0, "signing-key", "revoke", signer)
	operator.Run(t, cc, 0, "cert", "--dir", c.Certs(), "--finish-rotation")
	restartAll()
	traffic{stream, t}.check()

	if got := stored.run("stream", "list"); got != readCA() || len(control.ParseCAs([]byte(got))) != 1 {
		t.Errorf("the stored context has\n%s\nwant\n%s", got, readCA())
	}
	stolen, err := tls.LoadX509KeyPair(filepath.Join(old, "b1.crt"), filepath.Join(old, "b1.key"))
	succeeds(t)(nil, err)
	trust := &tls.Config{
		RootCAs:              rootsOf(readCA()),
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &stolen, nil },
	}
	for _, url := range instances {
		if status, _, err := request(t, trust, http.MethodGet, url+"/livez", "", ""); err == nil {
			t.Errorf("%s accepted a certificate from the old CA: %d", url, status)
		}
	}
	// A host's own directory takes the files of the new CA.
	operator.Run(t, cc, 0, "cert", "--dir", c.Certs(), "--out", old, "b1")
}

func TestLocalClusterGrowsAfterARotation(t *testing.T) {
	if testing.Short() {
		t.Skip("rotates the CA of four processes")
	}
	t.Parallel()
	c := cluster.Start(t, cluster.Config{Store: local.Joined})
	stored := storeContext(t, c.Context())
	stored.run("ca", "rotate")
	stored.run("stream", "list")
	stored.run("ca", "finish")
	want := stored.run("stream", "list")
	c.Control().Close() // its open connections predate the rotation
	c.Add()
	saved, err := control.LoadContext(c.ContextFile()) // the gateway starts with this file
	succeeds(t)(nil, err)
	if !strings.Contains(saved.CA, want) {
		t.Errorf("the cluster's context has\n%s\nwant\n%s", saved.CA, want)
	}
}

// awaitIssuer waits until the server at a TCP address presents a certificate from a CA.
func awaitIssuer(t *testing.T, address string, ca *x509.Certificate) {
	t.Helper()
	roots := x509.NewCertPool()
	roots.AddCert(ca)
	dialer := tls.Dialer{Config: &tls.Config{RootCAs: roots}}
	await.Poll{Every: 50 * time.Millisecond}.NoError(t, "the new certificate at "+address, func() error {
		conn, err := dialer.DialContext(within(t), "tcp", address)
		if err == nil {
			_ = conn.Close() // the server may have closed it first
		}
		return err
	})
}

func TestRestoreWithNewTrustKeepsNoCredential(t *testing.T) {
	t.Parallel()
	a := newMember(t, "a")
	a.Start()
	a.Must(nil, "stream", "create", "orders")
	a.Must(nil, "pub", "orders", "first")
	open := invitation(a)
	key := strings.TrimSpace(a.Must(nil, "key", "create", "app", "--grant", "subscribe:default/orders", "-o", "raw"))
	a.Must(nil, "role", "create", "reader", "--grant", "subscribe:default/*")
	a.Must(nil, "provider", "create", "sso", "--issuer", "https://login.invalid", "--audience", "margay", "--map", "groups=all:reader")
	login, err := a.Control().Exchange(within(t))
	succeeds(t)(nil, err)
	backup, restored := filepath.Join(t.TempDir(), "backup"), newMember(t, "a")
	a.Must(nil, "backup", backup)
	a.Stop()

	a.Must(nil, "restore", backup, "--data", restored.Data(), "--new-trust")
	restored.Start()
	invitation(restored)
	if got := restored.Must(nil, "sub", "orders", "--from", "earliest", "--end", "-o", "raw"); got != "first\n" {
		t.Errorf("the restored stream has %q", got)
	}
	if restored.Context().CA == a.Context().CA {
		t.Error("the restored node has the old CA")
	}
	for name, credential := range map[string]string{"node's key": a.Context().APIKey, "application's key": key, "token": login.Token} {
		if status, body, err := request(t, nil, http.MethodGet, restored.HTTP()+"/v1/nodes", credential, ""); status != http.StatusUnauthorized {
			t.Errorf("the old %s: %d, %v: %s", name, status, err, body)
		}
	}
	if out := restored.Must(nil, "export"); strings.Contains(out, "login.invalid") || !strings.Contains(out, "reader") {
		t.Errorf("want the role but not the provider in:\n%s", out)
	}
	if out := restored.Must(nil, "node", "invite", "list", "-o", "raw"); strings.Count(out, "\n") != 1 {
		t.Errorf("want only the new invitation in:\n%s", out)
	}
	restored.Stop()
	refusedStart(t, newMember(t, "a", "--data", restored.Data(), "--join", open), "another cluster")

	// For separate brokers, the CA comes from --certs.
	args := []string{"restore", backup, "--new-trust", "--brokers", "b1", "--catalog", "--data", filepath.Join(t.TempDir(), "catalog"), "--certs"}
	if r := a.Command(nil, append(args, filepath.Join(a.Data(), "member", "certs"))...); r.Code != refused || !strings.Contains(r.Stderr, "CA of the backup") {
		t.Errorf("a restore with the old certificates: %+v", r)
	}
	fresh := t.TempDir()
	a.Must(nil, "cert", "--dir", fresh)
	a.Must(nil, append(args, fresh)...)
}
