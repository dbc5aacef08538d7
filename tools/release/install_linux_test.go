// SPDX-License-Identifier: Apache-2.0

package main

import (
	"archive/zip"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const anyPorts = " --listen 127.0.0.1:0 --http 127.0.0.1:0"

// TestInstall builds a release and installs Margay in each documented way.
func TestInstall(t *testing.T) {
	t.Parallel()
	src, dist := must(readSource(t.Context(), checkout)), t.TempDir()
	check(t, release(t.Context(), src, []target{host}, dist))
	must(command(t.Context(), dist, nil, "sha256sum", "--strict", "-c", checksumFile))
	released := "margay " + src.version + " " + src.commit + " "
	files := map[string]string{} // includes uncommitted changes, unlike a clone of the checkout
	for name, f := range src.files {
		files[name] = string(f.Data)
	}
	url := "file://" + repository(t, files)

	t.Run("clients", func(t *testing.T) {
		t.Parallel()
		installClients(t, dist, url)
	})

	t.Run("proxy", func(t *testing.T) {
		t.Parallel()
		u := newUser(t, "DIST="+dist)
		// Go compiles Margay again for its new version, which is faster without optimization.
		u.env = append(u.env, "GOFLAGS="+u.run(`printf %s "$GOFLAGS"`)+" '-gcflags=margay.dev/...=-N -l -dwarf=false'")
		u.createModule()
		u.follow("The client from the module proxy")
		if testing.Short() {
			// -n resolves the server's modules and packages, but skips a minute of compiling.
			u.run("go install -n margay.dev/cmd/margay@latest")
			u.run(`mkdir -p ~/.local/bin; tar -xzf "$DIST"/*.tar.gz -C ~/.local/bin --strip-components 1`)
			u.runExample()
			return
		}
		u.run("go install margay.dev/cmd/margay@latest")
		contains(t, u.run("margay version"), released)
		u.runExample()
		u.run("rm ~/go/bin/margay; go get margay.dev/cluster; go work init .")
		u.runHarness("")
		contains(t, read(u.dir, "go.mod"), "margay.dev/wire v"+src.version)
		u.run("rm go.work; go get -tool margay.dev/cmd/margay; go mod tidy; go mod vendor")
		u.runHarness("GOPROXY=off")
	})

	t.Run("git", func(t *testing.T) {
		t.Parallel()
		u := newUser(t, "URL="+url, "GOMODCACHE="+goEnv(t, "GOMODCACHE"))
		u.follow("The binary from git")
		commit := strings.TrimSpace(u.run("git -C margay rev-parse HEAD; rm -rf margay"))
		contains(t, u.run("margay version"), "margay "+strings.TrimSpace(files[versionFile])+" "+commit+" ")
		if !testing.Short() { // the archive's binary runs it in any case
			u.run("margay demo --cluster")
		}
		u.createModule()
		u.follow("The client from git")
		u.runExample()
		if !testing.Short() {
			u.runHarness("")
		}
	})

	// The next two run before the parallel ones, so that no compiler competes with them.
	t.Run("archive", func(t *testing.T) {
		u := newUser(t, "DIST="+dist)
		u.follow("From an archive")
		u.checkNotices("margay_*/margay", "margay_*")
		contains(t, u.run("margay_*/margay version; rm -r margay_*"), released)
		u.run("margay demo --cluster")
	})

	t.Run("deb", func(t *testing.T) {
		u := newUser(t, "DIST="+dist)
		u.run(`dpkg-deb --raw-extract "$DIST"/*.deb .`)
		contains(t, u.run("margay version"), released)
		u.checkNotices("usr/bin/margay", "usr/share/doc/margay")
		if !testing.Short() {
			u.run("mkdir empty; cd empty; margay demo --cluster")
		}
		contains(t, read(u.dir, "DEBIAN/control"), "Version: "+strings.Replace(src.version, "-", "~", 1))
		contains(t, read(u.dir, "DEBIAN/conffiles"), "/etc/margay/broker.yaml", "/etc/margay/gateway.env")
		contains(t, u.run("stat -c %a etc/margay/controlplane.env"), "600")
		contains(t, u.run(`bash -c '. usr/share/bash-completion/completions/margay; complete -p'`), "margay")
		u.run(`for script in postinst prerm postrm; do sh -n DEBIAN/$script; done`)
		u.runUnits()
	})

	t.Run("three hosts", func(t *testing.T) { joinUnits(t, dist) })
}

// checkNotices compares the notices in dir with the modules that Go reports for the binary.
func (u *user) checkNotices(binary, dir string) {
	u.t.Helper()
	notices := u.run("cat " + dir + "/" + noticesFile)
	want := []string{
		"\nGo standard library go1.", "--- src/vendor/golang.org/x/net/LICENSE ---",
		"--- zstd/internal/xxhash/LICENSE.txt ---", "The fiat-crypto Authors",
		"== preact ", "SIL OPEN FONT LICENSE", "Federal Aviation",
		"go mod download -json github.com/hashicorp/raft@v",
	}
	modules := u.run("go version -m " + binary + ` | awk '$1 == "dep" && $3 != "(devel)" { print $2 "@" $3 }'`)
	contains(u.t, modules, "github.com/quic-go/quic-go@")
	// The user's own module cache may be empty.
	list := append([]string{"go", "list", "-m", "-f", "{{.Path}} {{.Version}} {{.Dir}}"}, strings.Fields(modules)...)
	for line := range strings.Lines(must(command(u.t.Context(), checkout, host.env(), list...))) {
		fields := strings.SplitN(strings.TrimSpace(line), " ", 3)
		path, version, root := fields[0], fields[1], fields[2]
		want = append(want, "\n"+path+" "+version+"\n")
		for _, name := range append(must(filepath.Glob(root+"/LICENSE*")), must(filepath.Glob(root+"/NOTICE*"))...) {
			text := strings.TrimSpace(strings.ReplaceAll(read(name), "\r\n", "\n"))
			want = append(want, text)
			if strings.Contains(text, "Mozilla Public License") {
				want = append(want, "go mod download -json "+path+"@"+version+"\n")
			}
		}
	}
	for _, part := range want {
		if !strings.Contains(notices, part) {
			u.t.Errorf("%s/%s lacks %.200q", dir, noticesFile, part)
		}
	}
}

// createModule writes a module that holds the README's example.
func (u *user) createModule() {
	u.run("go mod init example.com/app")
	check(u.t, writeFile(filepath.Join(u.dir, "main.go"), []byte(read(checkout, "examples/orders/main.go"))))
}

func (u *user) runExample() {
	u.start("exec margay serve" + anyPorts)
	contains(u.t, u.run("margay stream create orders; go run ."), "order-42 shipped")
}

func (u *user) runHarness(env string) {
	check(u.t, writeFile(filepath.Join(u.dir, "failover_test.go"), []byte(read("testdata/failover_test.go"))))
	contains(u.t, u.run(env+" go test -count=1 -v"), "--- PASS: TestFailover")
}

func TestEveryTargetBuildsReproducibly(t *testing.T) {
	if testing.Short() {
		t.Skip("cross-compiles for several minutes")
	}
	src, dist, again := must(readSource(t.Context(), checkout)), t.TempDir(), t.TempDir()
	check(t, release(t.Context(), src, allTargets, dist))
	u := newUser(t, "DIST="+dist)
	for _, target := range allTargets {
		top := fmt.Sprintf("margay_%s_%s_%s", src.version, target.os, target.arch)
		if target.os == "windows" {
			archive := must(zip.OpenReader(filepath.Join(dist, top+".zip")))
			check(t, os.CopyFS(u.dir, archive))
			archive.Close()
		} else {
			u.run(`tar -xzf "$DIST"/` + top + ".tar.gz")
		}
		built := u.run("go version -m " + top + "/margay*")
		contains(t, built, "GOOS="+target.os+"\n", "GOARCH="+target.arch+"\n", "CGO_ENABLED=0")
		u.checkNotices(top+"/margay*", top)
		if target.hasDeb() {
			contains(t, u.run(`dpkg-deb --field "$DIST"/*_`+target.arch+".deb"), "Architecture: "+target.arch)
		}
	}
	check(t, release(t.Context(), src, []target{host, {"windows", "amd64"}}, again))
	contains(t, read(dist, checksumFile), strings.Split(read(again, checksumFile), "\n")...)
}
