// SPDX-License-Identifier: Apache-2.0

package deploytest

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"margay.dev/controlplane/postgrestest"
)

const publicRoots = "/etc/ssl/certs/ca-certificates.crt"

// standIn replaces a public image in the private engine, which cannot pull. It consists of busybox
// and files of this machine.
type standIn struct {
	name    string
	paths   []string          // copied to the same place, following symbolic links
	scripts map[string]string // executable files, by path
	config  []string          // Dockerfile instructions
}

// load imports the stand-in, unless the engine has one with the same description.
func (s standIn) load(t *testing.T, e *engine) {
	digest := fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, s)))
	have, _ := e.docker("image", "inspect", "--format", `{{index .Config.Labels "stand-in"}}`, s.name)
	if strings.TrimSpace(have) == digest {
		return
	}

	root := t.TempDir()
	check(os.Chmod(root, 0o755))
	busybox := write(root+"/bin/busybox", read(must(exec.LookPath("busybox"))), 0o755)
	for applet := range strings.FieldsSeq(must(output(exec.Command(busybox, "--list")))) {
		if applet != "busybox" {
			check(os.Symlink("busybox", root+"/bin/"+applet))
		}
	}
	directory(root+"/tmp", 0, 0, os.ModeSticky|0o777)
	for path, text := range s.scripts {
		write(root+path, text, 0o755)
	}
	archive := containersDir + "/stand-in.tar"
	defer os.Remove(archive)
	must(output(exec.Command("tar", "-cf", archive, "-C", root, ".")))
	add := exec.Command("tar", "-rf", archive, "--dereference", "--hard-dereference", "--files-from=-")
	add.Stdin = strings.NewReader(strings.Join(s.paths, "\n"))
	must(output(add))

	args := []string{"import", "--change", "LABEL stand-in=" + digest}
	for _, instruction := range s.config {
		args = append(args, "--change", instruction)
	}
	must(e.docker(append(args, archive, s.name)...))
}

// importGo loads a stand-in for the Go image. Its module proxy is a copy of those parts of the
// machine's module cache that the two trees need.
func (e *engine) importGo(t *testing.T) {
	goCommand := func(dir string, args ...string) string {
		cmd := exec.Command("go", args...)
		cmd.Dir = dir
		return strings.TrimSpace(must(output(cmd)))
	}
	root, cache := goCommand(checkout, "env", "GOROOT"), goCommand(checkout, "env", "GOMODCACHE")
	proxy := cache + "/cache/download"

	var paths []string
	for _, tree := range []string{checkout, releasedTree()} {
		goCommand(tree, "list", "-deps", "./cmd/margay") // downloads what the build needs
		paths = append(paths, cachedModules(proxy, read(tree+"/go.work.sum"))...)
		// The build reads the requirements of every module in the workspace, also of nested ones.
		for dir := range strings.SplitSeq(goCommand(tree, "list", "-m", "-f", "{{.Dir}}"), "\n") {
			if sums, err := os.ReadFile(dir + "/go.sum"); err == nil { // a module without requirements has none
				paths = append(paths, cachedModules(proxy, string(sums))...)
			}
		}
	}
	slices.Sort(paths)

	standIn{
		name:  goImage(),
		paths: append(slices.Compact(paths), root, publicRoots),
		config: []string{
			"ENV PATH=" + root + "/bin:/bin HOME=/root GOPATH=/go GOPROXY=file://" + proxy + " GOSUMDB=off",
			"LABEL go=" + goCommand(checkout, "env", "GOVERSION"),
		},
	}.load(t, e)
}

// cachedModules returns those files of a module cache's download directory that a go.sum lists.
func cachedModules(dir, sums string) (paths []string) {
	capital := regexp.MustCompile(`[A-Z]`)
	for line := range strings.Lines(sums) {
		fields := strings.Fields(strings.ToLower(capital.ReplaceAllString(line, "!$0")))
		name := fields[1] + ".zip"
		if version, ok := strings.CutSuffix(fields[1], "/go.mod"); ok {
			name = version + ".mod"
		}
		path := filepath.Join(dir, fields[0], "@v", name)
		if _, err := os.Stat(path); err == nil {
			paths = append(paths, path)
		}
	}
	return paths
}

// composeImage returns the name and tag under which the Compose projects use a public image.
func composeImage(name string) string {
	return regexp.MustCompile(`image: (` + name + `:\S+)`).FindStringSubmatch(read(repository + "deploy/compose/compose.yaml"))[1]
}

// providePrometheus loads a stand-in into a private engine. Another engine pulls the image.
func (e *engine) providePrometheus(t *testing.T) {
	if e.daemon == nil {
		return
	}
	static := must(exec.LookPath("prometheus"))
	standIn{
		name: composeImage("prom/prometheus"), paths: []string{static},
		config: []string{"ENV PATH=/bin", fmt.Sprintf("ENTRYPOINT [%q]", static)},
	}.load(t, e)
}

// providePostgres loads a stand-in with Debian's server into a private engine. Another engine pulls
// the image.
func (e *engine) providePostgres(t *testing.T) {
	if e.daemon == nil {
		return
	}
	bin := must(postgrestest.BinDir())
	home := filepath.Dir(bin)
	paths := []string{bin, home + "/lib/plpgsql.so", home + "/lib/dict_snowball.so", strings.Replace(home, "/lib/", "/share/", 1)}
	paths = append(paths, "/usr/share/zoneinfo/UTC")
	libraries := must(output(exec.Command("ldd", bin+"/postgres", bin+"/initdb", bin+"/pg_isready")))
	for _, match := range regexp.MustCompile(`(/\S+) \(0x`).FindAllStringSubmatch(libraries, -1) {
		paths = append(paths, match[1])
	}
	slices.Sort(paths)
	standIn{
		name: composeImage("postgres"), paths: slices.Compact(paths),
		scripts: map[string]string{
			"/etc/passwd": "root:x:0:0::/:/bin/sh\npostgres:x:999:999::/var/lib/postgresql:/bin/sh\n",
			"/etc/group":  "root:x:0:\npostgres:x:999:\n",
			"/entry":      "#!/bin/sh -e\nchown -R postgres /var/lib/postgresql\nexec su postgres -c /serve\n",
			"/serve":      "#!/bin/sh -e\nPATH=" + bin + ":/bin\n" + servePostgres,
		},
		config: []string{"ENV PATH=" + bin + ":/bin PGDATA=data", `ENTRYPOINT ["/entry"]`},
	}.load(t, e)
}
