// SPDX-License-Identifier: Apache-2.0

package deploytest

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

const (
	deployGuide     = "docs/guide/deploy.md"
	deployReference = "docs/reference/deploy.md"
)

// terminal is a user's shell on the Docker engine's host. It runs the commands of the guides in a copy
// of deploy/, with names of the test's own. Those commands publish fixed ports, so its tests take turns.
type terminal struct {
	*lab
	engine *engine
	name   string // name of the container, the volume or the Compose project
	cwd    string
	env    []string
	began  time.Time
}

func newTerminal(t *testing.T, name string) *terminal {
	e := dockerEngine(t)
	currentImage.build(t)
	dir := t.TempDir()
	s := &terminal{lab: &lab{T: t, dir: dir, outside: e.host}, engine: e, name: ownPrefix + "-" + name, cwd: dir, began: time.Now()}

	check(os.Mkdir(dir+"/bin", 0o755))
	check(os.Symlink(must(exec.LookPath(e.client)), dir+"/bin/docker"))
	check(os.Symlink(needContainers(t), dir+"/bin/margay"))
	// The user's own settings could direct a command to another cluster or project.
	s.env = slices.DeleteFunc(slices.Clone(e.env), func(variable string) bool {
		return strings.HasPrefix(variable, "MARGAY_") || strings.HasPrefix(variable, "COMPOSE_")
	})
	s.env = append(s.env, "PATH="+dir+"/bin:"+os.Getenv("PATH"), "XDG_CONFIG_HOME="+dir, "XDG_DATA_HOME="+dir,
		"COMPOSE_PROJECT_NAME="+s.name, "PYTHONPATH="+checkout+"/sdk/python/src")

	t.Cleanup(func() {
		if t.Failed() {
			s.showLogs()
		}
		e.remove(s.name)
	})
	return s
}

// enterProject copies the Compose projects, and changes to the directory of one. The copies use the
// image that the test has built, and have short alert delays.
func (s *terminal) enterProject(name string) {
	edits := []string{"margay:dev", currentImage.name(), "pull_policy: build", "pull_policy: never"}
	// An interval below the default timeout would also shorten that.
	edits = append(edits, "scrape_interval: 1s", "scrape_interval: 10s")
	if grafana := composeImage("grafana/grafana"); s.engine.obtain(grafana) != nil {
		s.Logf("leaving out %s, which cannot be pulled", grafana)
		edits = append(edits, "image: "+grafana, "profiles: [absent]\n    image: "+grafana)
	}
	tree := os.DirFS(checkout)
	for _, pattern := range []string{"deploy/" + name + "/*.yaml", "deploy/compose/grafana-*", "deploy/monitoring/*"} {
		for _, path := range must(fs.Glob(tree, pattern)) {
			write(filepath.Join(s.dir, path), strings.NewReplacer(edits...).Replace(hasten(read(repository+path))), 0o644)
		}
	}
	s.cwd = filepath.Join(s.dir, "deploy", name)
}

// documented returns the one sh block of a page that contains a text.
func documented(page, text string) string {
	var found []string
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(read(repository+page), -1) {
		if strings.Contains(block[1], text) {
			found = append(found, block[1])
		}
	}
	if len(found) != 1 {
		panic(fmt.Sprintf("%s has %d sh blocks with %q", page, len(found), text))
	}
	return found[0]
}

// follow runs a documented block.
func (s *terminal) follow(page, text string) {
	s.Helper()
	s.run(s.adapt(page, text))
}

// adapt returns a documented block with the test's names, and without its build and change of directory.
func (s *terminal) adapt(page, text string) string {
	script := regexp.MustCompile(`(?m)^(docker build|cd) .*\n`).ReplaceAllString(documented(page, text), "")
	return strings.NewReplacer(
		"margay:dev", currentImage.name(), "--name margay", "--name "+s.name, "docker exec margay", "docker exec "+s.name,
		"margay:/var", s.name+":/var", "~/", s.dir+"/", "sudo ", "",
	).Replace(script)
}

// start starts a script in the host's network. The result waits for it, and returns its standard output.
func (s *terminal) start(script string) (wait func() (string, error), stop func()) {
	var stdout, stderr strings.Builder
	cmd := exec.Command("bash", "-eo", "pipefail", "-c", script)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = s.cwd, s.env, &stdout, &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	check(s.engine.do(cmd.Start))
	stop = func() { syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	deadline := time.AfterFunc(3*await.Patience, stop)
	return func() (string, error) {
		defer deadline.Stop()
		if err := cmd.Wait(); err != nil {
			return "", fmt.Errorf("%s: %w\n%s%s", script, err, &stdout, &stderr)
		}
		return stdout.String(), nil
	}, stop
}

func (s *terminal) try(script string) (string, error) {
	wait, _ := s.start(script)
	return wait()
}

// run runs a script that must succeed at once.
func (s *terminal) run(script string) string {
	s.Helper()
	out, err := s.try(script)
	if err != nil {
		s.Fatal(err)
	}
	return strings.TrimSpace(out)
}

// expect repeats a script until it succeeds, and its output contains every wanted text.
func (s *terminal) expect(script string, wanted ...string) {
	s.Helper()
	await.Poll{Every: time.Second}.NoError(s, script, func() error {
		out, err := s.try(script)
		for _, text := range wanted {
			if err == nil && !strings.Contains(out, text) {
				err = fmt.Errorf("the output lacks %q:\n%s", text, out)
			}
		}
		return err
	})
}

func (s *terminal) step(what string) {
	s.Helper()
	s.Logf("%3.0f s: %s", time.Since(s.began).Seconds(), what)
}

func (s *terminal) showLogs() {
	names, _ := s.engine.docker("container", "ls", "--all", "--filter", "name="+s.name, "--format", "{{.Names}}")
	for name := range strings.FieldsSeq(names) {
		log, _ := s.engine.command("logs", "--tail=20", name).CombinedOutput()
		s.Logf("%s ends with:\n%s", name, log)
	}
}

// storedContext returns a context that a command has added on the host.
func (s *terminal) storedContext(name string) *control.Context {
	return must(control.LoadContext(s.dir + "/margay/contexts/" + name + ".yaml"))
}

func trustOf(c *control.Context) *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(c.CA))
	return &tls.Config{RootCAs: roots}
}

// runSDKs lets the Python and TypeScript clients publish their languages' names to the stream "orders".
func (s *terminal) runSDKs() {
	s.Helper()
	apps := checkout + "/cmd/internal/deploytest/testdata/app"
	interpreter := cmp.Or(os.Getenv("MARGAY_TEST_PYTHON"), checkout+"/bin/python/bin/python")
	s.run(fmt.Sprintf("%q %q python", interpreter, apps+"/app.py"))
	s.run(fmt.Sprintf("node %q typescript", apps+"/app.mjs"))
}

// signIn does what a browser does with the link that a command prints.
func (s *terminal) signIn(command string, trust *tls.Config) {
	s.Helper()
	link := s.run(command + " -o raw")
	base, code, _ := strings.Cut(link, "/#/signin/")
	if !strings.Contains(base, "://127.0.0.1:") {
		s.Fatalf("the host cannot open %s", link)
	}
	if page, err := s.get(base, "", trust); err != nil || !strings.Contains(page, "<title>") {
		s.Fatalf("the console's page: %q, %v", page, err)
	}
	req := must(http.NewRequest(http.MethodPost, base+"/console/session", strings.NewReader(`{"code":"`+code+`"}`)))
	req.Header.Set("Origin", base)
	if _, err := s.request(req, "", trust); err != nil {
		s.Fatal(err)
	}
}
