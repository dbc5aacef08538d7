// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// user runs shell commands in an empty directory with a fresh home and module cache.
type user struct {
	t   *testing.T
	dir string
	env []string
}

func goEnv(t *testing.T, name string) string {
	return strings.TrimSpace(must(command(t.Context(), "", nil, "go", "env", name)))
}

func newUser(t *testing.T, env ...string) *user {
	// Go's telemetry would keep writing to the home directory while the test removes it.
	home := t.TempDir()
	check(t, writeFile(filepath.Join(home, ".config/go/telemetry/mode"), []byte("off")))
	u := &user{t: t, dir: filepath.Join(home, "app")}
	check(t, os.Mkdir(u.dir, 0o755))

	// Other projects' modules come from this machine's cache if possible, and never from their
	// origin, so a module that is missing from the release cannot be found elsewhere.
	proxy := "file://" + goEnv(t, "GOMODCACHE") + "/cache/download," + strings.TrimSuffix(goEnv(t, "GOPROXY"), ",direct")
	inherited := slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "GO") || strings.HasPrefix(v, "XDG_") || strings.HasPrefix(v, "MARGAY_")
	})
	path := []string{home + "/go/bin", home + "/.local/bin", u.dir + "/usr/bin", goEnv(t, "GOROOT") + "/bin", os.Getenv("PATH")}
	u.env = slices.Concat(inherited, env, []string{
		"HOME=" + home, "PATH=" + strings.Join(path, ":"), "GOPROXY=" + proxy, "GOSUMDB=off",
		// These settings reuse the packages that the release compiled.
		"GOCACHE=" + goEnv(t, "GOCACHE"), "CGO_ENABLED=0", "GOGC=400",
		"GOFLAGS=" + goEnv(t, "GOFLAGS") + " -trimpath -modcacherw -vet=off -ldflags=-w",
	})
	return u
}

func (u *user) shell(script string) *exec.Cmd {
	cmd := exec.CommandContext(u.t.Context(), "sh", "-ec", script)
	cmd.Dir, cmd.Env, cmd.WaitDelay = u.dir, u.env, time.Minute
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

func (u *user) run(script string) string {
	u.t.Helper()
	began := time.Now()
	out, err := u.shell(script).CombinedOutput()
	if err != nil {
		u.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	u.t.Logf("%.1fs %.70q", time.Since(began).Seconds(), script)
	return string(out)
}

// commandsBelow returns the first commands below a heading of the pages on installing.
func (u *user) commandsBelow(heading string) string {
	u.t.Helper()
	pages := read(checkout, "docs/guide/start.md") + read(checkout, "docs/reference/install.md")
	_, section, _ := strings.Cut(pages, "# "+heading+"\n")
	_, block, _ := strings.Cut(section, "```sh\n")
	script, _, ok := strings.Cut(block, "```")
	if !ok {
		u.t.Fatalf("the pages on installing have no commands below %q", heading)
	}
	return script
}

// follow runs the first commands of a section of the pages on installing, and keeps what they export.
func (u *user) follow(heading string) {
	u.t.Helper()
	script := u.commandsBelow(heading)
	_, env, _ := strings.Cut(u.run(strings.ReplaceAll(script, "amd64", host.arch)+`printf '\0'; env -0`), "\x00")
	u.env = strings.Split(strings.TrimSuffix(env, "\x00"), "\x00")
}

// server is what a server prints when it is ready.
type server struct{ Address, HTTP string }

// start runs a script that ends by executing a margay server, and waits until the server is ready.
// The server must survive a SIGHUP, and exit cleanly on a SIGTERM at the end of the test.
func (u *user) start(script string) server {
	u.t.Helper()
	return u.spawn(script)()
}

// spawn is start without the wait, which it returns.
func (u *user) spawn(script string) (ready func() server) {
	u.t.Helper()
	var log strings.Builder
	cmd := u.shell(script + " --output json")
	cmd.Stderr, cmd.Cancel = &log, func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	out := must(cmd.StdoutPipe())
	check(u.t, cmd.Start())
	u.t.Cleanup(func() {
		if cmd.Wait(); !cmd.ProcessState.Success() || u.t.Failed() {
			u.t.Errorf("%s: %v\n%s", script, cmd.ProcessState, &log)
		}
	})
	return func() (s server) {
		defer time.AfterFunc(2*time.Minute, func() { cmd.Process.Kill() }).Stop()
		check(u.t, json.NewDecoder(out).Decode(&s))
		check(u.t, cmd.Process.Signal(syscall.SIGHUP))
		return s
	}
}
